# Looks up CNI plugins as Multus does: in a container that mounts /opt/cni/bin and nothing else of the node.
apiVersion: v1
kind: Pod
metadata:
  name: cni-plugins
  # Pod Security forbids host paths elsewhere.
  namespace: kube-system
spec:
  restartPolicy: Never
  tolerations: [{operator: Exists}]
  containers:
    - name: check
      image: kindling.test/tools:1
      imagePullPolicy: Never
      command: [sh, -ec, 'for plugin in bridge flannel host-local loopback portmap; do test -x /plugins/$plugin; done']
      volumeMounts: [{name: plugins, mountPath: /plugins, readOnly: true}]
  volumes:
    - name: plugins
      hostPath: {path: /opt/cni/bin, type: Directory}
