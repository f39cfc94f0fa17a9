# A pod from which a test enters the namespaces of w1, to inject a fault or to observe.
apiVersion: v1
kind: Pod
metadata: {name: on-vm, namespace: kube-system}
spec:
  nodeName: w1
  hostPID: true
  hostNetwork: true
  priorityClassName: system-node-critical
  terminationGracePeriodSeconds: 1
  tolerations: [{operator: Exists}]
  containers:
    - name: shell
      image: kindling.test/tools:1
      imagePullPolicy: Never
      command: [sleep, "86400"]
      securityContext: {privileged: true}
