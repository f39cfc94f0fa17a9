# One pod for each node of the topology `single`. The scheduler puts an evicted pod back on its cordoned node.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tolerant-master1
  labels: {app: tolerant}
spec:
  selector:
    matchLabels: {app: tolerant-master1}
  template:
    metadata:
      labels: {app: tolerant-master1}
    spec:
      nodeSelector: {kubernetes.io/hostname: master1}
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 1
      volumes: [{name: scratch, emptyDir: {}}]
      containers:
        - name: sleep
          image: kindling.test/tools:1
          imagePullPolicy: Never
          command: [sleep, "9999"]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tolerant-node1
  labels: {app: tolerant}
spec:
  selector:
    matchLabels: {app: tolerant-node1}
  template:
    metadata:
      labels: {app: tolerant-node1}
    spec:
      nodeSelector: {kubernetes.io/hostname: node1}
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 1
      volumes: [{name: scratch, emptyDir: {}}]
      containers:
        - name: sleep
          image: kindling.test/tools:1
          imagePullPolicy: Never
          command: [sleep, "9999"]
