# MetalLB in layer 2 mode: the controller assigns addresses to LoadBalancer Services, and one node's speaker responds to ARP for
# each. The agent creates the IPAddressPool and the L2Advertisement from [metallb] in the cluster file.
# The admission webhook is off, so that the pool can be created before any pod runs. The metrics ports are off too.

# The speaker needs the host's network and NET_RAW.
apiVersion: v1
kind: Namespace
metadata:
  name: metallb-system
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ipaddresspools.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: IPAddressPool, plural: ipaddresspools}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              required: [addresses]
              properties:
                addresses: {type: array, items: {type: string}}
                autoAssign: {type: boolean, default: true}
                avoidBuggyIPs: {type: boolean, default: false}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: l2advertisements.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: L2Advertisement, plural: l2advertisements}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                ipAddressPools: {type: array, items: {type: string}}
                interfaces: {type: array, items: {type: string}}
                nodeSelectors: {type: array, items: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: servicel2statuses.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: ServiceL2Status, plural: servicel2statuses}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: configurationstates.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: ConfigurationState, plural: configurationstates}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
# MetalLB does not start without the five BGP kinds, or without both versions of this one.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: bgppeers.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: BGPPeer, plural: bgppeers}
  versions:
    - name: v1beta1
      served: true
      storage: false
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    - name: v1beta2
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: bgpadvertisements.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: BGPAdvertisement, plural: bgpadvertisements}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: bfdprofiles.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: BFDProfile, plural: bfdprofiles}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: communities.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: Community, plural: communities}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: servicebgpstatuses.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: ServiceBGPStatus, plural: servicebgpstatuses}
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: controller, namespace: metallb-system}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: speaker, namespace: metallb-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: common, namespace: metallb-system}
rules:
  - {apiGroups: [""], resources: [pods, configmaps, secrets], verbs: [get, list, watch]}
  - apiGroups: [metallb.io]
    resources: [ipaddresspools, l2advertisements, bgppeers, bgpadvertisements, bfdprofiles, communities]
    verbs: [get, list, watch]
  - apiGroups: [metallb.io]
    resources:
      - configurationstates
      - configurationstates/status
      - servicel2statuses
      - servicel2statuses/status
      - servicebgpstatuses
      - servicebgpstatuses/status
    verbs: [get, list, watch, create, update, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: common, namespace: metallb-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: common}
subjects:
  - {kind: ServiceAccount, name: controller, namespace: metallb-system}
  - {kind: ServiceAccount, name: speaker, namespace: metallb-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "metallb-system:common"}
rules:
  - {apiGroups: [""], resources: [namespaces, nodes, services], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [metallb.io], resources: [configurationstates, servicel2statuses], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "metallb-system:common"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "metallb-system:common"}
subjects:
  - {kind: ServiceAccount, name: controller, namespace: metallb-system}
  - {kind: ServiceAccount, name: speaker, namespace: metallb-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: controller, namespace: metallb-system}
rules:
  - {apiGroups: [metallb.io], resources: [ipaddresspools/status], verbs: [update]}
  # The controller generates the speakers' shared key, in a Secret that its Deployment owns.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [apps], resources: [deployments], resourceNames: [controller], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: controller, namespace: metallb-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
subjects:
  - {kind: ServiceAccount, name: controller, namespace: metallb-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "metallb-system:controller"}
rules:
  - {apiGroups: [""], resources: [services/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "metallb-system:controller"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "metallb-system:controller"}
subjects:
  - {kind: ServiceAccount, name: controller, namespace: metallb-system}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: metallb-excludel2, namespace: metallb-system}
data:
  # The interfaces of container runtimes, pod networks and kube-proxy.
  excludel2.yaml: |
    announcedInterfacesToExclude: ["^lo$", "^(cali|cilium|cni|docker|flannel|kube-ipvs|lxc|nodelocaldns|tunl|veth|vxlan)"]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller, namespace: metallb-system}
spec:
  # The controller has no leader election.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: metallb, component: controller}
  template:
    metadata:
      labels: {app: metallb, component: controller}
    spec:
      serviceAccountName: controller
      priorityClassName: system-cluster-critical
      tolerations: [{key: node-role.kubernetes.io/control-plane, effect: NoSchedule}]
      containers:
        - name: controller
          image: quay.io/metallb/controller:v0.16.2
          args: [--webhook-mode=disabled, --port=0, --deployment=controller, --ml-secret-name=memberlist]
          env:
            - name: METALLB_POD_NAME
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.name}}
          readinessProbe:
            httpGet: {port: 17472, path: /readyz}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 10m, memory: 50Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65534
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: speaker, namespace: metallb-system}
spec:
  selector:
    matchLabels: {app: metallb, component: speaker}
  template:
    metadata:
      labels: {app: metallb, component: speaker}
    spec:
      serviceAccountName: speaker
      priorityClassName: system-node-critical
      hostNetwork: true
      tolerations: [{operator: Exists, effect: NoSchedule}]
      terminationGracePeriodSeconds: 2
      containers:
        - name: speaker
          image: quay.io/metallb/speaker:v0.16.2
          args:
            # kubeadm excludes control plane nodes from load balancers, so a cluster without workers would announce nothing.
            - --ignore-exclude-lb
            - --port=0
            - --ml-labels=app=metallb,component=speaker
            - --ml-secret-key-path=/etc/ml_secret_key
          env:
            - name: METALLB_POD_NAME
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.name}}
            - name: METALLB_NODE_NAME
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: spec.nodeName}}
            - name: METALLB_ML_BIND_ADDR
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: status.podIP}}
          # The speakers detect a failed node through this port.
          ports:
            - {name: memberlist-tcp, containerPort: 7946, protocol: TCP}
            - {name: memberlist-udp, containerPort: 7946, protocol: UDP}
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 17472, path: /readyz}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 10m, memory: 50Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_RAW]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: memberlist, mountPath: /etc/ml_secret_key}
            - {name: metallb-excludel2, mountPath: /etc/metallb}
      volumes:
        - {name: memberlist, secret: {secretName: memberlist}}
        - {name: metallb-excludel2, configMap: {name: metallb-excludel2}}
