# A pod that a budget protects, and that needs 35 s and cluster DNS to stop. It logs to /var/mnt/shutdown/log on its node.
apiVersion: v1
kind: Namespace
metadata:
  name: slow
  labels: {pod-security.kubernetes.io/enforce: privileged, pod-security.kubernetes.io/warn: privileged}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: slow, namespace: slow}
spec:
  minAvailable: 1
  selector:
    matchLabels: {app: slow}
---
apiVersion: v1
kind: Pod
metadata:
  name: slow
  namespace: slow
  labels: {app: slow}
spec:
  nodeName: node1
  terminationGracePeriodSeconds: 90
  volumes:
    - name: out
      hostPath: {path: /var/mnt/shutdown, type: DirectoryOrCreate}
  containers:
    - name: slow
      image: kindling.test/tools:1
      imagePullPolicy: Never
      volumeMounts: [{name: out, mountPath: /out}]
      lifecycle:
        preStop:
          exec: {command: [sh, -c, "echo 'hook' >>/out/log"]}
      command:
        - sh
        - -c
        - |
          exec >>/out/log
          trap 'echo stopping; sleep 35; nslookup kubernetes.default.svc.cluster.local >/dev/null && echo resolved; exit' TERM
          echo started
          sleep 86400 & wait
