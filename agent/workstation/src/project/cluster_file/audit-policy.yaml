# The first matching rule applies. Only RBAC changes are logged with their content, because any other object may
# contain a password.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
  - level: None
    nonResourceURLs: ["/healthz*", "/livez*", "/readyz*", /version, /metrics, "/openapi/*", "/api*"]
  - level: Metadata
    resources:
      - resources: [secrets, serviceaccounts/token, pods/exec, pods/attach, pods/portforward, nodes/proxy]
  # Heartbeats and the routine reads of the cluster's own components would displace everything else.
  - level: None
    verbs: [get, update]
    resources:
      - group: coordination.k8s.io
  - level: None
    verbs: [create, patch]
    resources:
      - resources: [events, nodes/status]
      - group: events.k8s.io
  - level: None
    verbs: [get, list, watch]
    users: ["system:apiserver", "system:kube-controller-manager", "system:kube-scheduler"]
  - level: None
    verbs: [get, list, watch]
    userGroups: ["system:nodes", "system:serviceaccounts:kube-system"]
  - level: None
    verbs: [get, list, watch]
    namespaces: [kube-public, kube-system]
    resources:
      - resources: [configmaps]
        resourceNames: [kindling-endpoints, kindling-setup, kindling-upgrade]
  - level: Request
    verbs: [create, update, patch, delete]
    resources:
      - group: rbac.authorization.k8s.io
  - level: Metadata
