# flannel, the pod network unless the cluster file names another: a VXLAN between the nodes or routes, one /24 of the pods'
# network on each. The agent puts the cluster's pod network in before it applies this.
# Object names and the pods' label are flannel's own, so that its newer manifests can be applied over these.
#   https://github.com/flannel-io/flannel/blob/v0.28.10/Documentation/kubernetes.md       what a deployment consists of
#   https://github.com/flannel-io/flannel/blob/v0.28.10/Documentation/configuration.md    net-conf.json and the flags
#   https://github.com/flannel-io/cni-plugin/blob/main/README.md                         cni-conf.json

# Its pods need the host's network, folders of the host and NET_ADMIN, which every stricter level refuses.
# https://kubernetes.io/docs/concepts/security/pod-security-admission/
apiVersion: v1
kind: Namespace
metadata:
  name: kube-flannel
  labels:
    k8s-app: flannel
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: flannel
  namespace: kube-flannel
  labels: { k8s-app: flannel }
---
# With --kube-subnet-mgr the Nodes are flannel's database: it reads every node's pod network and writes its own
# address and VXLAN MAC to its Node as annotations.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flannel
  labels: { k8s-app: flannel }
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [nodes/status]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flannel
  labels: { k8s-app: flannel }
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: flannel
subjects:
  - kind: ServiceAccount
    name: flannel
    namespace: kube-flannel
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: kube-flannel-cfg
  namespace: kube-flannel
  labels: { app: flannel, k8s-app: flannel }
data:
  # What the container runtime reads. `flannel` turns the node's /run/flannel/subnet.env into the configuration of a
  # bridge and calls that plugin; `hairpinMode` lets a pod reach itself through a Service, `portmap` makes hostPorts.
  cni-conf.json: |
    {
      "cniVersion": "0.3.1",
      "name": "cbr0",
      "plugins": [
        { "type": "flannel", "delegate": { "hairpinMode": true, "isDefaultGateway": true } },
        { "type": "portmap", "capabilities": { "portMappings": true } }
      ]
    }
  # What flanneld reads. A VXLAN needs nothing of the network between the nodes but its UDP port.
  net-conf.json: |
    {
      "Network": "@PODS@",
      "Backend": @FLANNEL_BACKEND@
    }
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-flannel-ds
  namespace: kube-flannel
  labels: { app: flannel, k8s-app: flannel }
spec:
  selector:
    matchLabels: { app: flannel }
  template:
    metadata:
      labels: { app: flannel, tier: node }
    spec:
      serviceAccountName: flannel
      # No pod network works without it: it is the last to be evicted, and it starts on nodes that are not Ready,
      # which they are for want of it, whatever their taints.
      priorityClassName: system-node-critical
      hostNetwork: true
      tolerations:
        - operator: Exists
      nodeSelector:
        kubernetes.io/os: linux
      initContainers:
        # The plugin `flannel`. Those it calls (bridge, host-local, portmap) must be on the node already.
        - name: install-cni-plugin
          image: ghcr.io/flannel-io/flannel-cni-plugin:v1.9.1-flannel3
          command: [cp, -f, /flannel, /opt/cni/bin/flannel]
          volumeMounts:
            - { name: cni-plugin, mountPath: /opt/cni/bin }
        # Written beside it and renamed by this program, so the runtime never sees half a file.
        - name: install-cni
          image: ghcr.io/flannel-io/flannel:v0.28.10
          command: [/opt/bin/install-conf, /etc/kube-flannel/cni-conf.json, /etc/cni/net.d/10-flannel.conflist]
          volumeMounts:
            - { name: cni, mountPath: /etc/cni/net.d }
            - { name: flannel-cfg, mountPath: /etc/kube-flannel }
      containers:
        - name: kube-flannel
          image: ghcr.io/flannel-io/flannel:v0.28.10
          command: [/opt/bin/flanneld]
          args:
            # What leaves the pod network carries the node's address.
            - --ip-masq
            # Each node's network is the one that Kubernetes gave to its Node.
            - --kube-subnet-mgr
            # The node's own address (the kubelet's node-ip): flannel would take the first one of the interface with
            # the default route, which need not exist and may carry the VIP too.
            - --iface=$(HOST_IP)
            # For the probe below; on loopback, because every other address would be the network's to see.
            - --healthz-ip=127.0.0.1
            - --healthz-port=8081
          env:
            # Without it flanneld asks for its own pod, once, and ends where the API does not answer: after a power cut of
            # all machines its restarts are minutes apart by then. The watch of the nodes is tried for ten minutes.
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: HOST_IP
              valueFrom: { fieldRef: { fieldPath: status.hostIP } }
          # Ready once the node's network is set up, so that a roll-out goes on only then.
          readinessProbe:
            httpGet: { host: 127.0.0.1, port: 8081, path: /readyz }
            periodSeconds: 1
          resources:
            requests: { cpu: 100m, memory: 50Mi }
          securityContext:
            # Interfaces, routes and iptables of the host.
            capabilities:
              add: [NET_ADMIN, NET_RAW]
          volumeMounts:
            - { name: run, mountPath: /run/flannel }
            - { name: flannel-cfg, mountPath: /etc/kube-flannel }
            - { name: xtables-lock, mountPath: /run/xtables.lock }
      volumes:
        # Where flanneld leaves the node's network for the plugin.
        - name: run
          hostPath: { path: /run/flannel, type: DirectoryOrCreate }
        - name: cni-plugin
          hostPath: { path: /opt/cni/bin, type: DirectoryOrCreate }
        - name: cni
          hostPath: { path: /etc/cni/net.d, type: DirectoryOrCreate }
        - name: flannel-cfg
          configMap: { name: kube-flannel-cfg }
        # kube-proxy and flanneld change iptables in turn.
        - name: xtables-lock
          hostPath: { path: /run/xtables.lock, type: FileOrCreate }
