//! Sends calls to the nodes of a cluster.

use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use reqwest::blocking::{Client, Response};
use serde::de::{DeserializeOwned, IgnoredAny};

use super::locator::Locator;
use super::probe::Probe;
use super::{Cause, NodeError};
use crate::console;
use crate::project::cluster_file::{Cluster, Node};
use host::kube::{refused_certificate, root_cause};
use host::poll::Poller;
use host::route;
use model::node_api::Problem;
use model::node_api::authority::server_name;
use model::node_api::call::{Call, LogEvent, LogRequest, REPLACED_SUFFIX, View};
use model::node_api::operator::Operator;
use model::node_api::views::StoredSnapshot;
use model::role::types::Secret;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of a read request, and the idle timeout of a log stream.
const READ_TIMEOUT: Duration = Duration::from_secs(40);
/// The node closes a connection after this time.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a changing command tolerates a node that does not respond.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_RESPONSE_BYTES: u64 = 8 << 20;

const UNREACHABLE_REMEDY: &str = "check that the node is powered on and reachable from this host, and read its console. A node from before the node API needs `kindling upgrade` and a new seed";

/// A client of the node API of all nodes in a cluster file.
pub struct Fleet {
    pub cluster: Cluster,
    /// The owner of the credential.
    pub operator: Operator,
    client: Client,
    locator: Arc<Locator>,
}

impl Fleet {
    /// The limit on concurrent calls. It stays well below the usual limit of 1,024 open files.
    pub const MAX_PARALLEL: usize = 256;

    /// `credential` is the text of a credential file. Returns `None` if it is invalid: a parser's error could quote the key.
    pub fn new(cluster: Cluster, credential: &Secret) -> Option<Self> {
        let pem = credential.expose().as_bytes();
        let cas = reqwest::Certificate::from_pem_bundle(pem).ok()?.into_iter().skip(1);
        let identity = reqwest::Identity::from_pem(pem).ok()?;
        let builder = Client::builder()
            .tls_certs_only(cas)
            .identity(identity)
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(READ_TIMEOUT);
        let with_static_address = cluster.nodes.iter().filter(|node| !node.address.is_dhcp());
        let known = with_static_address.map(|node| (server_name(&node.name), node.address.ip())).collect();
        let locator = Arc::new(Locator::new(Probe::new(pem)?, cluster.node_api_port(), known));
        let addresses = locator.addresses();
        let builder = route::to_cluster(builder.dns_resolver(addresses.clone()), move |url| {
            Some(SocketAddr::from((addresses.get(url.host_str()?)?, url.port_or_known_default()?)).into())
        });
        Some(Self {
            client: builder.build().ok()?,
            operator: Operator::of_credential(credential.expose())?,
            cluster,
            locator,
        })
    }

    pub fn all(&self) -> Vec<&Node> {
        self.cluster.nodes.iter().collect()
    }

    pub fn etcd_nodes(&self) -> Vec<&Node> {
        self.cluster.with_role(self.cluster.etcd_role()).collect()
    }

    /// Tells the nodes that a rollout has started. A node that misses this call finds the rollout within 80 seconds.
    pub fn wake(&self, is_needed: impl Fn(&Node) -> bool) {
        let nodes = Vec::from_iter(self.cluster.nodes.iter().filter(|node| is_needed(node)));
        self.each(&nodes, |node| self.call::<IgnoredAny>(node, &Call::Wake));
    }

    /// Runs `work` for the nodes concurrently, and returns the results in the order of `nodes`.
    pub fn each<'n, T: Send + Sync>(
        &self,
        nodes: &[&'n Node],
        work: impl Fn(&Node) -> T + Sync,
    ) -> Vec<(&'n Node, T)> {
        let (next, results) =
            (AtomicUsize::new(0), Vec::from_iter(nodes.iter().map(|node| (*node, OnceLock::new()))));
        std::thread::scope(|scope| {
            for _ in 0..nodes.len().min(Self::MAX_PARALLEL) {
                scope.spawn(|| {
                    while let Some((node, result)) = results.get(next.fetch_add(1, Ordering::Relaxed)) {
                        result.get_or_init(|| work(node));
                    }
                });
            }
        });
        results
            .into_iter()
            .map(|(node, result)| (node, result.into_inner().expect("every node has been visited")))
            .collect()
    }

    pub fn get<T: DeserializeOwned>(&self, node: &Node, view: View) -> Result<T, NodeError> {
        self.call(node, &Call::Get(view))
    }

    pub fn call<T: DeserializeOwned>(&self, node: &Node, call: &Call) -> Result<T, NodeError> {
        parse(node, &self.text(node, call)?)
    }

    /// Like [`Self::call`], but retries while the node is unreachable or busy. Every call is safe to repeat.
    pub fn call_with_retries<T: DeserializeOwned>(&self, node: &Node, call: &Call) -> Result<T, NodeError> {
        let (poller, mut is_reported) = (Poller::new(RECONNECT_TIMEOUT, Duration::from_secs(1)), false);
        loop {
            match self.call(node, call) {
                Err(error) if error.is_unanswered() || error.reason == Cause::Busy => {
                    if !std::mem::replace(&mut is_reported, true) {
                        console::progress(format!("{error}; retrying for {} s", RECONNECT_TIMEOUT.as_secs()));
                    }
                    if !poller.again() {
                        return Err(error);
                    }
                }
                result => return result,
            }
        }
    }

    pub fn text(&self, node: &Node, call: &Call) -> Result<String, NodeError> {
        self.read_body(node, self.send(node, call)?)
    }

    /// Finds a node's snapshot by its name. `latest` selects the newest one.
    pub fn find_snapshot(&self, node: &Node, name: &str) -> Result<StoredSnapshot, NodeError> {
        let list: Vec<StoredSnapshot> = self.get(node, View::Snapshots)?;
        let found = list
            .into_iter()
            .rfind(|it| (name == "latest" && !it.name.ends_with(REPLACED_SUFFIX)) || it.name == name);
        found.ok_or_else(|| {
            NodeError::failed(
                node,
                format!("this node has no snapshot {name}"),
                "choose one from `kindling snapshot list`",
            )
        })
    }

    /// Passes each log line to `on_line`, until the log ends or `on_line` breaks.
    pub fn logs(
        &self,
        node: &Node,
        request: &LogRequest,
        mut on_line: impl FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), NodeError> {
        let mut reader = BufReader::new(self.send(node, &Call::Logs(request.clone()))?);
        loop {
            let mut line = String::new();
            if reader
                .by_ref()
                .take(MAX_RESPONSE_BYTES)
                .read_line(&mut line)
                .map_err(|_| self.interrupted(node))?
                == 0
            {
                return Ok(());
            }
            match parse(node, &line)? {
                LogEvent::Line(text) if on_line(&text).is_break() => return Ok(()),
                LogEvent::Line(_) | LogEvent::Idle => {}
                LogEvent::Failed(Problem { cause, remedy }) => {
                    return Err(NodeError::failed(node, cause, remedy));
                }
            }
        }
    }

    fn address_of(&self, node: &Node) -> Result<Ipv4Addr, NodeError> {
        let Some(range) = self.cluster.network.dhcp_range_of(node) else { return Ok(node.address.ip()) };
        let failure = || {
            route::diagnose(
                &SocketAddr::from((range.first, self.cluster.node_api_port())).into(),
                String::new(),
            )
        };
        self.locator.find(&server_name(&node.name), range).ok_or_else(|| NodeError::unreachable(
            node, failure(), |_| format!("the node is not responding at any address in {range}"),
            "check that the node is powered on and reachable from this host, and that `dhcp_range` includes its lease",
        ))
    }

    /// Returns the body of a successful response, for streaming.
    pub fn send(&self, node: &Node, call: &Call) -> Result<Response, NodeError> {
        let ((method, path, body), port) = (call.encode(), self.cluster.node_api_port());
        let address = SocketAddr::from((self.address_of(node)?, port));
        log::debug!("{method} https://{address}{path}");
        let url = format!("https://{}:{port}{path}", server_name(&node.name));
        let request = self.client.request(method.parse().expect("the method is valid"), url).body(body);
        let request = match call {
            Call::Logs(_) | Call::Download { .. } | Call::FetchSnapshot => request,
            Call::Upload { .. } => request.timeout(UPLOAD_TIMEOUT),
            _ => request.timeout(READ_TIMEOUT),
        };
        let sent = request.send().inspect_err(|_| self.locator.forget(&server_name(&node.name)));
        let response = sent.map_err(|error| match refused_certificate(&error) {
            Some(why) => NodeError::new(
                node,
                Cause::Untrusted,
                format!("the server at {address} is not this node of this cluster: {why}"),
                "check the node's address in the cluster file, and that the credential and the node's seed come from the same secrets file. After a key rotation, use the new credential; if the node has missed the rotation, run `kindling node renew-certs NODE`",
            ),
            None => NodeError::unreachable(
                node,
                route::diagnose(&address.into(), root_cause(&error)),
                |reason| format!("{address} is not responding: {reason}"),
                UNREACHABLE_REMEDY,
            ),
        })?;
        let status = response.status();
        let reason = match status.as_u16() {
            200 => return Ok(response),
            401 | 403 => Cause::Denied,
            413 => {
                return Err(NodeError::failed(
                    node,
                    "the request is too large for this credential",
                    "run `kindling node status NODE` to check that the credential has not been revoked",
                ));
            }
            404 => Cause::Unsupported,
            429 => Cause::Busy,
            _ => Cause::Failed,
        };
        Err(match serde_json::from_str(&self.read_body(node, response)?) {
            Ok(Problem { cause, remedy }) => NodeError::new(node, reason, cause, remedy),
            Err(_) => NodeError::new(
                node,
                reason,
                format!("the node refused the request: HTTP {status}"),
                "run `kindling node logs NODE --unit kindling-api`",
            ),
        })
    }

    fn read_body(&self, node: &Node, response: Response) -> Result<String, NodeError> {
        let text = std::io::read_to_string(response.take(MAX_RESPONSE_BYTES + 1))
            .map_err(|_| self.interrupted(node))?;
        if text.len() as u64 > MAX_RESPONSE_BYTES {
            return Err(NodeError::failed(
                node,
                format!("the response is larger than {} MiB", MAX_RESPONSE_BYTES >> 20),
                "check the node's console",
            ));
        }
        Ok(text)
    }

    fn interrupted(&self, node: &Node) -> NodeError {
        let ip = self.locator.addresses().get(&server_name(&node.name)).unwrap_or(node.address.ip());
        NodeError::unreachable(
            node,
            route::diagnose(&SocketAddr::from((ip, self.cluster.node_api_port())).into(), String::new()),
            |_| "the connection was lost during the response".into(),
            "repeat the command",
        )
    }
}

fn parse<T: DeserializeOwned>(node: &Node, text: &str) -> Result<T, NodeError> {
    serde_json::from_str(text).map_err(|error| {
        NodeError::failed(
            node,
            format!("cannot parse the response: {error}"),
            "use the `kindling` version that the node's image was baked with",
        )
    })
}
