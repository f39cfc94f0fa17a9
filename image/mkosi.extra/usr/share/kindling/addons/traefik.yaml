# Traefik serves Ingress objects and the Gateway API on the ports 80 and 443 of a LoadBalancer Service.
# The bake puts the Gateway API's CRDs before this text, and omits the add-on unless it is selected (image/steps/gateway-api.sh).
apiVersion: v1
kind: Namespace
metadata:
  name: traefik
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik, namespace: traefik}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "kindling:traefik"}
rules:
  - {apiGroups: [""], resources: [configmaps, namespaces, nodes, secrets, services], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses, ingresses], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [update]}
  - apiGroups: [gateway.networking.k8s.io]
    resources: [backendtlspolicies, gatewayclasses, gateways, grpcroutes, httproutes, referencegrants, tlsroutes]
    verbs: [get, list, watch]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [backendtlspolicies/status, gatewayclasses/status, gateways/status, grpcroutes/status, httproutes/status, tlsroutes/status]
    verbs: [update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "kindling:traefik"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "kindling:traefik"}
subjects: [{kind: ServiceAccount, name: traefik, namespace: traefik}]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: traefik
  annotations: {ingressclass.kubernetes.io/is-default-class: "true"}
spec: {controller: traefik.io/ingress-controller}
---
apiVersion: v1
kind: Service
metadata: {name: traefik, namespace: traefik}
spec:
  type: LoadBalancer
  # The address leaves a node with its pod, before that node reboots. Traefik also sees the clients' addresses.
  externalTrafficPolicy: Local
  selector: {app: traefik}
  ports:
    - {name: web, port: 80}
    - {name: websecure, port: 443}
---
# There is no PodDisruptionBudget, because it would block the drain of a cluster's only node.
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik, namespace: traefik}
spec:
  replicas: 2
  selector:
    matchLabels: {app: traefik}
  template:
    metadata:
      labels: {app: traefik}
    spec:
      serviceAccountName: traefik
      priorityClassName: system-cluster-critical
      # A cluster with one worker still has two nodes for the replicas.
      tolerations: [{key: node-role.kubernetes.io/control-plane, effect: NoSchedule}]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: traefik}}}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
        # Traefik matches a Gateway's listener to the entry point with the same port.
        sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "0"}]
      containers:
        - name: traefik
          image: docker.io/library/traefik:v3.7.1
          command:
            - traefik
            - --global.checkNewVersion=false
            - --log.level=INFO
            - --ping.entryPoint=ping
            - --entryPoints.ping.address=:8080
            - --entryPoints.web.address=:80
            - --entryPoints.websecure.address=:443
            - --entryPoints.websecure.http.tls=true
            # An Ingress must not be served on the port of the probes.
            - --entryPoints.web.asDefault=true
            - --entryPoints.websecure.asDefault=true
            - --providers.kubernetesIngress.ingressEndpoint.publishedService=traefik/traefik
            - --providers.kubernetesIngress.strictPrefixMatching=true
            - --providers.kubernetesGateway.statusAddress.service.namespace=traefik
            - --providers.kubernetesGateway.statusAddress.service.name=traefik
          # /ping responds before the routes are loaded.
          readinessProbe:
            httpGet: {port: 8080, path: /ping}
            initialDelaySeconds: 5
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {port: 8080, path: /ping}
            timeoutSeconds: 5
            failureThreshold: 6
          # The pod keeps serving until its replacement is ready and the address has moved.
          lifecycle:
            preStop: {sleep: {seconds: 15}}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
---
# kubectl can create this object only after the CRDs, so the agent's second attempt succeeds.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: traefik}
spec: {controllerName: traefik.io/gateway-controller}
