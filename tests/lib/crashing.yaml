# A DaemonSet that is broken before any upgrade starts.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: crashing
spec:
  selector:
    matchLabels: {app: crashing}
  template:
    metadata:
      labels: {app: crashing}
    spec:
      tolerations: [{operator: Exists}]
      containers:
        - name: exit
          image: kindling.test/tools:1
          imagePullPolicy: Never
          command: [sh, -c, exit 1]
          readinessProbe: {exec: {command: [sh, -c, exit 1]}}
