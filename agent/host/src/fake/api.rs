//! The Kubernetes API, as far as the agent asks it.

use std::net::IpAddr;

use serde_json::{Map, Value, json};

use super::Fake;
use super::cluster::{Answer, Refusal, metadata, patch};
use crate::Host;
use crate::kube::{Method, Request};

const MISSING: Refusal = Refusal::Status(404);

impl Fake {
    pub(super) fn answer_as_api(&self, address: IpAddr, request: &Request<'_>) -> Answer {
        if !self.api_runs(address) {
            return Err(Refusal::Silent);
        }
        if request.method == Method::Get
            && let Some(answer) = self.cluster.borrow().answers.get(request.path)
        {
            return Ok(answer.to_string());
        }
        if request.method != Method::Get
            && request.path.starts_with("/api/v1/nodes/")
            && !request.path.ends_with("/status")
            && self.cluster.borrow().rejects_node_changes
        {
            return Err(Refusal::Status(422));
        }
        if let Some(answer) = self.answer_derived(request).or_else(|| self.answer_pods(request)) {
            return answer;
        }
        if let Some(answer) = self.answer_dns(request) {
            return answer.map_err(Refusal::Status);
        }
        match request.path {
            "/api/v1/namespaces/kube-system" => {
                let foreign = self.cluster.borrow().foreign.is_some_and(|ip| address == ip);
                let uid = if foreign { "5c0f" } else { "1d2e" };
                Ok(json!({ "metadata": { "name": "kube-system", "uid": uid } }).to_string())
            }
            // The record is not stored. A test that needs one provides it in `answers`.
            _ if request.body.is_some_and(|body| body["metadata"]["name"] == "kindling-setup") => {
                Ok("{}".into())
            }
            path if path.ends_with("/kindling-setup") && request.method == Method::Get => Err(MISSING),
            path if path.ends_with("/configmaps/kindling-upgrade") => self.upgrade(request),
            path if path.ends_with("/configmaps/kindling-restored") => self.restored(request),
            path if path.ends_with("/kubeadm-config") => self.kubeadm_config(request),
            path if path.ends_with("/kubelet-config") => self.kubelet_config(),
            "/version" => self.api_version(),
            path if path.ends_with("/cluster-info") => self.cluster_info(),
            path if path.starts_with("/api/v1/nodes/") => self.node(request),
            path if path.starts_with("/api/v1/namespaces/kube-system/pods/") => self.mirror_pod(path),
            path if path.ends_with("/daemonsets/kube-flannel-ds")
                || path.ends_with("/daemonsets/kube-proxy") =>
            {
                Ok(json!({ "metadata": metadata(path.rsplit('/').next().unwrap_or_default()) }).to_string())
            }
            path if path.contains("/daemonsets/") => Err(MISSING),
            path if path.ends_with("/extension-apiserver-authentication") => Err(MISSING),
            path if path.contains("/clusterrolebindings") => self.binding(request),
            path if path.contains("/kube-node-lease/") => Ok(self.node_lease(path)),
            path if path.contains("kindling-endpoints") || path.ends_with("/kube-public/configmaps") => {
                self.publish(request).ok_or(MISSING)
            }
            path if path.ends_with("/configmaps/kindling-formation")
                || path.ends_with("/kube-system/configmaps") =>
            {
                self.formation(request)
            }
            path if path.contains("/leases") => {
                let refusal = if request.method == Method::Get { 404 } else { 409 };
                self.lease(request).ok_or(Refusal::Status(refusal))
            }
            _ => Ok(r#"{"items":[]}"#.into()),
        }
    }

    fn api_runs(&self, address: IpAddr) -> bool {
        let is_own = self.is_own(address);
        let runs_here =
            self.kubelet_runs() && self.has_api_server() && (self.is_external() || self.etcd_runs());
        let away = self.cluster.borrow().away.is_some_and(|ip| address == ip);
        !away && (runs_here || (self.cluster_is_up.get() && !is_own)) && self.has_quorum()
    }

    fn kubeadm_config(&self, request: &Request<'_>) -> Answer {
        let mut cluster = self.cluster.borrow_mut();
        if cluster.until_tokens > 0 || cluster.token_is_unknown {
            return Err(Refusal::Status(401));
        }
        if let Some(text) = request.body.and_then(|body| body["data"]["ClusterConfiguration"].as_str()) {
            let version = text.lines().find_map(|line| line.strip_prefix("kubernetesVersion: "));
            cluster.kubernetes = version.and_then(|version| version.parse().ok());
        }
        let version = cluster.kubernetes.unwrap_or(self.kubeadm_version());
        let text = format!("kind: ClusterConfiguration\nkubernetesVersion: {version}\n");
        let data = json!({ "ClusterConfiguration": text });
        Ok(json!({ "metadata": metadata("kubeadm-config"), "data": data }).to_string())
    }

    fn kubelet_config(&self) -> Answer {
        let data = json!({ "kubelet": "kind: KubeletConfiguration\n" });
        Ok(json!({ "metadata": metadata("kubelet-config"), "data": data }).to_string())
    }

    fn restored(&self, request: &Request<'_>) -> Answer {
        let note = &mut self.cluster.borrow_mut().restored;
        *note = request.body.map(|body| body["data"].clone()).or(note.take());
        Ok(json!({ "metadata": metadata("kindling-restored"), "data": note.as_ref().ok_or(MISSING)? })
            .to_string())
    }

    /// The version in the manifest that the kubelet starts.
    fn api_version(&self) -> Answer {
        let manifest = self.text("/etc/kubernetes/manifests/kube-apiserver.yaml").unwrap_or_default();
        let (_, rest) = manifest.split_once("/kube-apiserver:").ok_or(MISSING)?;
        Ok(json!({ "gitVersion": rest.lines().next() }).to_string())
    }

    fn cluster_info(&self) -> Answer {
        let until_tokens = &mut self.cluster.borrow_mut().until_tokens;
        if *until_tokens > 0 {
            *until_tokens -= 1;
            return Err(MISSING);
        }
        Ok(json!({ "metadata": metadata("cluster-info") }).to_string())
    }

    /// This machine's Node: read, patched or deleted.
    fn node(&self, request: &Request<'_>) -> Answer {
        let name = self.hostname();
        let (registered, is_called_ready) = (self.is_registered(), self.is_called_ready());
        let mut cluster = self.cluster.borrow_mut();
        if request.method == Method::Delete {
            cluster.has_old_node = false;
        } else if !registered && !cluster.has_old_node {
            return Err(MISSING);
        }
        let ready = match is_called_ready {
            true if cluster.lacks_network => "False",
            true => "True",
            false => "Unknown",
        };
        let mut message = "container runtime network not ready: NetworkReady=false".to_owned();
        if let Some(other) = &cluster.other_fault {
            message = format!("[{message}, {other}]");
        }
        if let Some(unschedulable) = request.body.and_then(|body| body["spec"]["unschedulable"].as_bool()) {
            cluster.is_cordoned = unschedulable;
        }
        let spec = json!({ "unschedulable": cluster.is_cordoned });
        let said = &mut cluster.node_says;
        for kind in ["labels", "annotations"] {
            let changes = request.body.and_then(|body| body["metadata"][kind].as_object());
            for (key, value) in changes.into_iter().flatten() {
                let key = format!("{kind} {key}");
                // A merge patch takes away by a null.
                match value {
                    Value::Null => said.remove(&key),
                    value => said.insert(key, value.clone()),
                };
            }
        }
        let of = |kind: &str| -> Map<String, Value> {
            let own = said.iter().filter_map(|(key, value)| Some((key.strip_prefix(kind)?, value)));
            own.map(|(key, value)| (key.trim().to_owned(), value.clone())).collect()
        };
        Ok(json!({
            "metadata": { "name": name, "uid": name, "labels": of("labels "), "annotations": of("annotations ") },
            "spec": spec,
            "status": { "conditions": [{ "type": "Ready", "status": ready, "message": message }] },
        })
        .to_string())
    }

    /// The mirror of a static pod.
    fn mirror_pod(&self, path: &str) -> Answer {
        let name = path.rsplit('/').next().unwrap_or_default();
        let pod = name.trim_end_matches(&format!("-{}", self.hostname()));
        if !self.is_whole(&format!("/etc/kubernetes/manifests/{pod}.yaml")) {
            return Err(MISSING);
        }
        self.rests(pod);
        let container = json!({
            "containerID": format!("containerd://{}", self.container_id(pod)),
            "state": { "running": { "startedAt": "2030-01-01T00:00:00Z" } },
        });
        Ok(json!({
            "metadata": metadata(pod),
            "status": {
                "phase": "Running",
                "conditions": [{ "type": "Ready", "status": if self.has_started(pod) { "True" } else { "False" } }],
                "containerStatuses": [container],
            },
        })
        .to_string())
    }

    /// A ClusterRoleBinding: read, or made where there is none.
    fn binding(&self, request: &Request<'_>) -> Answer {
        let bindings = &mut self.cluster.borrow_mut().bindings;
        let made = request.body.and_then(|body| body["metadata"]["name"].as_str());
        let (is_done, refusal) = match made {
            Some(name) => (bindings.insert(name.to_owned()), 409),
            None => (request.path.rsplit('/').next().is_some_and(|name| bindings.contains(name)), 404),
        };
        if is_done { Ok("{}".into()) } else { Err(Refusal::Status(refusal)) }
    }

    /// The heartbeat of a Node.
    fn node_lease(&self, path: &str) -> String {
        let node = path.rsplit('/').next().unwrap_or_default();
        let dark = self.cluster.borrow().dns.as_ref().is_some_and(|dns| dns.dark.contains(node));
        let year = if dark { 1970 } else { 2030 };
        let spec = json!({ "renewTime": format!("{year}-01-01T00:00:00.000000Z") });
        json!({ "metadata": metadata(node), "spec": spec }).to_string()
    }

    /// The list of control planes: read, made, or patched; `None` where it is not there.
    fn publish(&self, request: &Request<'_>) -> Option<String> {
        let list = &mut self.cluster.borrow_mut().control_planes;
        match request.method {
            Method::Post => *list = Some(list.take().unwrap_or_default()),
            _ => patch(list.as_mut()?, request),
        }
        Some(json!({ "metadata": metadata("kindling-endpoints"), "data": list.as_ref()? }).to_string())
    }

    /// The note on who made the cluster: read, or made once. Other ConfigMaps are made at the same path.
    fn formation(&self, request: &Request<'_>) -> Answer {
        let cluster = &mut *self.cluster.borrow_mut();
        if let Some(body) = request.body.filter(|body| body["metadata"]["name"] == "kindling-restored") {
            cluster.restored.get_or_insert(body["data"].clone());
            return Ok("{}".into());
        }
        if let Some(body) = request.body {
            if cluster.made_by.is_some() {
                return Err(Refusal::Status(409));
            }
            let text = |key: &str| body["data"][key].as_str().map(str::to_owned);
            (cluster.made_by, cluster.made_with) = (text("madeBy"), text("token").unwrap_or_default());
        }
        let by = cluster.made_by.as_ref().ok_or(MISSING)?;
        let data = json!({ "madeBy": by, "token": cluster.made_with });
        Ok(json!({ "metadata": metadata("kindling-formation"), "data": data }).to_string())
    }

    /// Reads or writes a Lease, with the API's check of the version; `None` is its refusal.
    fn lease(&self, request: &Request<'_>) -> Option<String> {
        let cluster = &mut *self.cluster.borrow_mut();
        let name = match request.body {
            Some(body) => body["metadata"]["name"].as_str()?.to_owned(),
            None => request.path.rsplit('/').next()?.to_owned(),
        };
        let Some(body) = request.body else { return cluster.leases.get(&name).map(Value::to_string) };
        let known = cluster.leases.get(&name);
        if known.map(|k| &k["metadata"]["resourceVersion"]) != body["metadata"].get("resourceVersion") {
            return None;
        }
        cluster.version += 1;
        cluster.lease_written.push(self.clock.get());
        let mut body = body.clone();
        body["metadata"]["uid"] = name.as_str().into();
        body["metadata"]["resourceVersion"] = cluster.version.to_string().into();
        cluster.leases.insert(name, body.clone());
        Some(body.to_string())
    }
}
