# A user's workloads, which no voluntary operation may harm. workloads.py observes them.
# Three monitors share one budget, as Ceph's do. Each takes 8 s to start, so that two simultaneous restarts are seen.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: monitors}
spec: {maxUnavailable: 1, selector: {matchLabels: {user-workload: monitor}}}
---
apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: monitor-a}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {monitor: a}}
      template:
        metadata: {labels: {user-workload: monitor, monitor: a}}
        spec: &monitor
          terminationGracePeriodSeconds: 1
          nodeSelector: {node-role.kubernetes.io/control-plane: ""}
          tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
          affinity:
            podAntiAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {user-workload: monitor}}}
          initContainers: [{name: start, image: "kindling.test/tools:1", imagePullPolicy: Never, command: [sleep, "8"]}]
          containers: [{name: monitor, image: "kindling.test/tools:1", imagePullPolicy: Never, command: [sleep, "99999"]}]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: monitor-b}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {monitor: b}}
      template: {metadata: {labels: {user-workload: monitor, monitor: b}}, spec: *monitor}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: monitor-c}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {monitor: c}}
      template: {metadata: {labels: {user-workload: monitor, monitor: c}}, spec: *monitor}
---
# Each client calls the API through the node's kubectl, and exits with 41 after three refusals in a row.
apiVersion: v1
kind: List
items:
  # Reads the cluster CA once, and its token once a minute, because it uses client-go.
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: client, namespace: kube-system}
    spec:
      selector: {matchLabels: {client: reloading}}
      template:
        metadata: {labels: {user-workload: client, client: reloading}}
        spec:
          terminationGracePeriodSeconds: 1
          tolerations: [{operator: Exists}]
          volumes: [{name: kubectl, hostPath: {path: /usr/bin/kubectl}}]
          containers:
            - name: client
              image: kindling.test/tools:1
              imagePullPolicy: Never
              volumeMounts: [{name: kubectl, mountPath: /kubectl, readOnly: true}]
              command: &client
                - sh
                - -c
                - |
                  /kubectl proxy >/dev/null 2>&1 &
                  header="Accept: application/json" refusals=0
                  [ ! -e /token/token ] || header="Authorization: Bearer $(cat /token/token)"
                  while [ "$refusals" -lt 3 ]; do
                    case $(timeout 3 wget -qO- --header "$header" http://127.0.0.1:8001/api 2>&1) in
                    *APIVersions*) refusals=0 && echo accepted ;;
                    *" 401 "*) refusals=$((refusals + 1)) && echo refused ;;
                    *) echo unreachable ;;
                    esac
                    sleep 3
                  done
                  exit 41
  # Copies its token at its start, as Calico and Multus do.
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: cni-client, namespace: kube-system}
    spec:
      selector: {matchLabels: {client: copying}}
      template:
        metadata: {labels: {user-workload: client, client: copying}}
        spec:
          terminationGracePeriodSeconds: 1
          volumes:
            - {name: kubectl, hostPath: {path: /usr/bin/kubectl}}
            - {name: cni, hostPath: {path: /etc/cni/net.d}}
            - {name: token, projected: {sources: [{serviceAccountToken: {path: token, expirationSeconds: 86400}}]}}
          containers:
            - name: client
              image: kindling.test/tools:1
              imagePullPolicy: Never
              volumeMounts:
                - {name: kubectl, mountPath: /kubectl, readOnly: true}
                - {name: cni, mountPath: /cni, readOnly: true}
                - {name: token, mountPath: /token}
              command: *client
