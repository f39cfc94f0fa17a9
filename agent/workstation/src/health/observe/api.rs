//! Reads the objects of the Kubernetes API.

use std::thread::scope;

use serde::Deserialize;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::concurrent::{both, each, join};
use super::probes;
use super::queries::{Queries, failure};
use crate::health::observation::ByNode;
use crate::health::{Api, ApiFailure, Part, ServingRequest, Token};
use host::api::addons::NAMESPACES;
use host::api::objects::{Controller, Deployment, Metadata, Time, TokenSecret};
use host::api::paths::{self, KUBE_NODE_LEASE};
use host::api::read::Reader;
use host::api::{cluster_configuration, dns, setup_record};
use host::kube::KubeError;
use model::health::Facts;
use model::node_api::views::NodeStatus;
use model::pki::end_of;

/// Kindling issues a kubeconfig for a year, unless the operator passes `--expires-in`.
const MIN_WATCHED_VALIDITY: time::Duration = time::Duration::days(364);

impl Queries<'_> {
    /// Runs the queries that do not depend on the nodes' reports.
    pub fn objects(&self, has_all_pods: bool) -> Result<Api, ApiFailure> {
        let kube = &self.kube;
        let api = scope(|scope| {
            let nodes = scope.spawn(|| {
                let nodes = kube.nodes()?;
                let planes = (!self.is_forwarded).then(|| probes::planes(self.config, self.cluster, &nodes));
                Ok::<_, KubeError>((nodes, planes.unwrap_or_default()))
            });
            let pods = scope.spawn(|| {
                let pods = self.system_pods(has_all_pods)?;
                Ok::<_, KubeError>((self.probe_dns_pods(&pods), pods))
            });
            let pending = scope.spawn(|| self.or_gap(Part::OtherPods, kube.items(paths::PENDING_PODS)));
            let events = scope.spawn(|| self.start_failures());
            let daemon_sets = scope.spawn(|| kube.items(paths::DAEMON_SETS));
            let deployments = scope.spawn(|| self.deployments());
            let leases = scope.spawn(|| self.or_gap(Part::Leases, kube.list(Some(KUBE_NODE_LEASE))));
            let etcd = scope.spawn(|| self.routed_cluster().map(probes::external_etcd).unwrap_or_default());
            let readyz_error = scope.spawn(|| self.readyz_error());
            let settings = scope.spawn(|| {
                (cluster_configuration::find(kube), self.or_gap(Part::Setup, setup_record::read(kube)))
            });
            let security = scope.spawn(|| (self.network_policies(), self.tokens(), self.serving_requests()));
            let (version, dns_slices) = (kube.version()?, dns::endpoint_slices(kube)?);
            let ((nodes, planes), (reached, pods)) = (join(nodes)?, join(pods)?);
            let ((kubeadm, setup), (network_policies, tokens, serving_requests)) =
                (join(settings), join(security));
            let mut api = Api {
                server: self.server.clone(),
                host: self.config.host.clone(),
                endpoint_error: self.endpoint_error.clone(),
                version,
                readyz_error: join(readyz_error),
                nodes,
                leases: join(leases),
                pods,
                daemon_sets: join(daemon_sets)?,
                deployments: join(deployments)?,
                events: join(events),
                kubeadm: kubeadm?,
                setup,
                dns_slices,
                reached,
                network_policies,
                tokens,
                serving_requests,
                ca: end_of(&self.config.ca),
                admin: self.kubeconfig_expiry(),
                planes,
                external_etcd: join(etcd),
                ..Api::default()
            };
            super::pods::merge(&mut api.pods, join(pending));
            Ok(api)
        });
        api.map_err(|error| failure(self.config, &error))
    }

    /// Runs the remaining queries, without those whose result a node has reported.
    pub fn complete(self, mut api: Api, reports: &ByNode<NodeStatus>) -> Api {
        let responses = || reports.values().flatten();
        let has_size = responses().filter_map(|it| it.facts.as_ref()).any(|it: &Facts| it.etcd.is_some());
        let has_owner = responses().any(|it| it.owns_vip);
        let ((kubelets, database), (vip, pods)) = both(
            || {
                both(
                    || self.kubelet_expiries(&api.nodes, reports),
                    || if has_size { None } else { self.database_size() },
                )
            },
            || {
                let cluster = self.routed_cluster().filter(|_| !has_owner);
                both(
                    || probes::vip_owner(self.config, cluster?, &api.planes),
                    || self.other_pods(&api, reports),
                )
            },
        );
        super::pods::merge(&mut api.pods, pods);
        let volumes = self.volumes(&api.pods);
        let server_time = self.or_gap(Part::Clock, self.kube.clock().map(Some));
        let gaps = self.gaps.into_inner().expect("no query panics");
        Api { kubelets, database, vip, volumes, server_time, gaps, ..api }
    }

    /// A credential that was issued with an expiry is meant to expire, which is no fault of the cluster.
    fn kubeconfig_expiry(&self) -> Option<time::OffsetDateTime> {
        let (start, end) = model::pki::validity(&self.config.certificate)?;
        (end - start >= MIN_WATCHED_VALIDITY).then_some(end)
    }

    fn readyz_error(&self) -> Option<String> {
        match self.kube.get(paths::READYZ) {
            Err(error) if error.status() != Some(403) => Some(error.to_string()),
            result => self.or_gap(Part::Readiness, result.map(|_| None)),
        }
    }

    fn deployments(&self) -> Result<Vec<Controller>, KubeError> {
        let list = |namespace: &&str| self.kube.items(&paths::collection::<Deployment>(Some(namespace)));
        Ok(each(&NAMESPACES, list).into_iter().collect::<Result<Vec<_>, _>>()?.concat())
    }

    fn network_policies(&self) -> Vec<String> {
        #[derive(Deserialize)]
        struct Object {
            metadata: Metadata,
        }
        if self.cluster.is_some_and(|it| it.ignore_network_policies) {
            return Vec::new();
        }
        let policies: Vec<Object> =
            self.or_gap(Part::NetworkPolicies, self.kube.items(paths::NETWORK_POLICIES));
        policies.iter().map(|it| it.metadata.full_name()).collect()
    }

    fn tokens(&self) -> Vec<Token> {
        self.or_gap(Part::Tokens, self.kube.items(paths::BOOTSTRAP_TOKENS)).iter().filter_map(token).collect()
    }

    fn serving_requests(&self) -> Vec<ServingRequest> {
        if !self.cluster.is_some_and(|it| it.host.kubelet_certificates) {
            return Vec::new();
        }
        let parse = |request: &Value| {
            Some(ServingRequest {
                node: request["spec"]["username"].as_str()?.strip_prefix("system:node:")?.into(),
                created: request["metadata"]["creationTimestamp"].as_str()?.parse::<Time>().ok()?.0,
                is_issued: !request["status"]["certificate"].is_null(),
            })
        };
        self.or_gap(Part::ServingRequests, self.kube.items(paths::SERVING_REQUESTS))
            .iter()
            .filter_map(parse)
            .collect()
    }

    /// Reads the size of etcd's database from the API server's metrics.
    fn database_size(&self) -> Option<u64> {
        let metrics = self.or_gap(Part::Database, self.kube.get(paths::METRICS));
        let sizes = metrics.lines().filter(|line| line.starts_with("apiserver_storage_size_bytes{"));
        let sizes = sizes.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
        sizes.map(|size| size as u64).max()
    }
}

fn token(secret: &TokenSecret) -> Option<Token> {
    let text = |base64: &str| {
        use base64::Engine;
        let bytes = base64::engine::general_purpose::STANDARD.decode(base64).ok()?;
        String::from_utf8(bytes).ok()
    };
    let ends = secret.data.expiration.as_deref().and_then(text);
    let ends = ends.and_then(|ends| OffsetDateTime::parse(&ends, &Rfc3339).ok());
    Some(Token { id: secret.data.id.as_deref().and_then(text)?, ends })
}
