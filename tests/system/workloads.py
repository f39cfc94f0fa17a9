"""Builds the tests' Kubernetes objects. Every node has their image, which contains BusyBox."""

IMAGE = "kindling.test/tools:1"


def pod_spec(script="sleep 86400", container=None, **spec):
    main = {"name": "main", "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", script]} | (container or {})
    return {"terminationGracePeriodSeconds": 1, "containers": [main]} | spec


def pod(name, spec=None):
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec or pod_spec()}


def workload(kind, name, spec=None, **fields):
    """Returns a Deployment, a StatefulSet or a DaemonSet, whose pods have the label `app=NAME`."""
    template = {"metadata": {"labels": {"app": name}}, "spec": spec or pod_spec()}
    fields |= {"selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": fields}


def disruption_budget(app, min_available=1):
    spec = {"minAvailable": min_available, "selector": {"matchLabels": {"app": app}}}
    return {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": app}, "spec": spec}


def local_volume(name, node, directory):
    """Returns a PersistentVolume in a directory of a node, and its claim."""
    on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    common, size = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}, {"storage": "1Mi"}
    volume = {
        "capacity": size,
        "local": {"path": directory},
        "persistentVolumeReclaimPolicy": "Retain",
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
    }
    claim = {"resources": {"requests": size}, "volumeName": name}
    return [
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": common | volume},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": common | claim},
    ]


def writer(name, claim):
    """Returns a pod that appends the line `precious` to /data/file on its volume."""
    mount = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
    return pod(name, pod_spec("echo precious >>/data/file; sleep 86400", mount, volumes=volumes))


def service(name, app, port, **spec):
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {"selector": {"app": app}, "ports": [port]} | spec}


def config_map(name, **data):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def is_ready(pod):
    """Also takes a Node."""
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in pod["status"].get("conditions", []))
