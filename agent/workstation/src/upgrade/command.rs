//! The command line of an upgrade.

use std::io::{BufRead, IsTerminal, Write};
use std::path::PathBuf;

use serde_json::json;
use time::OffsetDateTime;

use super::fits::KUBELET_CONFIG;
use super::plan::{Before, Pace, back, describe, from, must_fetch, order, refusals, seconds};
use super::source::{Image, Place, look};
use super::warnings::warnings;
use super::{cri_socket, serve, watch};
use crate::cluster_file::Cluster;
use crate::survey::{as_administrator, refused};
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::objects::{ConfigMap, List, Node, Object, Patch, Reference, readers};
use host::api::read::Reader;
use host::api::upgrade::{FOLDER, Known, NAME, PATH, config_map, move_source, read, wish};
use host::error::StepError;
use host::kube::{Kube, KubeError, Method, Request};
use model::status::exit;
use model::text::output::plain;
use model::upgrade::{Order, Phase, Wish};
use model::window::Window;

/// Nodes that join, by kubeadm's bootstrap tokens: they wait for what is under way.
const JOINING: &str = "system:bootstrappers:kubeadm:default-node-token";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system";

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
#[group(id = "upgrade-options")]
pub struct Options {
    #[command(subcommand)]
    what: Option<What>,
    /// The folder `update` that `make image UPDATE=1` wrote, or its URL
    source: Option<String>,
    /// The SHA-256 of the source's SHA256SUMS; needed for http://
    #[arg(long, value_name = "SHA256")]
    sums: Option<String>,
    /// Only show what would be done
    #[arg(long)]
    plan: bool,
    /// Do not ask
    #[arg(long)]
    yes: bool,
    /// The number of workers that change at the same time, all in one zone
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    workers: u16,
    /// Minutes that the pods of a node have to leave it
    #[arg(long, value_name = "MINUTES", default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..1440))]
    drain: u64,
    /// When nodes may begin, in UTC; may be given several times. Default: always
    #[arg(long = "window", value_name = "[DAYS ]HH:MM-HH:MM")]
    windows: Vec<Window>,
    /// Leave load balancers and machines of an external etcd as they are
    #[arg(long)]
    nodes_only: bool,
    /// Print the plan, and each status, as one line of JSON; all other text goes to standard error
    #[arg(long, global = true)]
    json: bool,
    /// The cluster file, where there is one: the API is found by its addresses, too
    #[arg(long, default_value = "cluster.toml", global = true)]
    cluster: PathBuf,
    /// An administrator's kubeconfig
    #[arg(long, default_value = "seeds/admin.conf", global = true)]
    kubeconfig: PathBuf,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Show how the upgrade stands
    Status,
    /// Watch it until it is over or has stopped
    Watch,
    /// Have no other node begin
    Pause,
    /// Go on after a pause or a failure
    Resume {
        /// The same folder or URL again, where the nodes no longer find the image at its first place
        source: Option<String>,
    },
    /// Have no other node begin, for good
    Abort,
    /// Bring all nodes back to the image before, where there is a way back
    Rollback {
        /// Do not ask
        #[arg(long)]
        yes: bool,
    },
}

impl Options {
    pub fn run(&self) -> u8 {
        as_administrator(&self.kubeconfig, &self.cluster, |kube, cluster| self.act(kube, cluster))
    }

    fn act(&self, kube: &Kube, cluster: Option<&Cluster>) -> Result<u8, StepError> {
        let session = Session { kube, json: self.json };
        match &self.what {
            None => self.begin(&session, cluster),
            Some(What::Watch) => session.watch_to_the_end(),
            Some(What::Status) => session.status(),
            Some(What::Pause) => session.change(Wish::Pause),
            Some(What::Abort) => session.change(Wish::Abort),
            Some(What::Rollback { yes }) => session.roll_back(*yes),
            Some(What::Resume { source }) => session.resume(source.as_deref()),
        }
    }

    fn begin(&self, session: &Session<'_>, cluster: Option<&Cluster>) -> Result<u8, StepError> {
        let Some(source) = &self.source else {
            return Err(StepError::lasting(
                "no image is named",
                "kindling upgrade SOURCE, see `kindling upgrade --help`",
            ));
        };
        let image = look(source, self.sums.as_deref())?;
        let kube = session.kube;
        let nodes = kube.read::<List<Node>>("/api/v1/nodes").map_err(refused)?.items;
        let kubeadm: Option<ConfigMap> = kube.find(cluster_configuration::PATH).map_err(refused)?;
        let last = read(kube).map_err(refused)?;
        let kubelet = kube.find(KUBELET_CONFIG).map_err(refused)?;
        let before = Before {
            nodes: &nodes,
            kubeadm: kubeadm.as_ref().and_then(ClusterConfiguration::of),
            kubelet: kubelet.as_ref(),
            last: last.as_ref(),
            cluster: cluster.filter(|_| !self.nodes_only),
        };
        if !self.show(session, &before, &image)? {
            return Ok(exit::CONFIG);
        }
        if self.plan || !(self.yes || agrees()) {
            session.say("nothing was done");
            return Ok(if self.plan { exit::DONE } else { exit::USAGE });
        }
        cri_socket::annotate_nodes(kube).map_err(refused)?;
        let url = session.offer(&image, &nodes)?;
        let pace = Pace { workers: self.workers.into(), drain: self.drain, windows: self.windows.clone() };
        let order = order(&before, &image, url, pace, OffsetDateTime::now_utc());
        write(kube, &order).map_err(unconfirmed)?;
        session.watch_to_the_end()
    }

    /// Prints the plan, and what speaks against it; returns whether it may begin.
    fn show(&self, session: &Session<'_>, before: &Before<'_>, image: &Image) -> Result<bool, StepError> {
        let text = describe(before, image, self.workers.into());
        session.say(&text);
        let refusals = refusals(before, image);
        for (what, remedy) in &refusals {
            eprintln!("kindling: {what}\n  remedy: {remedy}");
        }
        let warnings = if refusals.is_empty() {
            warnings(session.kube, from(before), image.kubernetes).map_err(refused)?
        } else {
            Vec::new()
        };
        for warning in &warnings {
            eprintln!("kindling: warning: {}", plain(warning));
        }
        if session.json {
            let refusals: Vec<_> =
                refusals.iter().map(|(cause, remedy)| json!({ "cause": cause, "remedy": remedy })).collect();
            let plan = json!({ "version": 1, "image": image.version, "from": from(before), "to": image.kubernetes,
                "plan": text, "refusals": refusals, "warnings": warnings });
            println!("{plan}");
        }
        Ok(refusals.is_empty())
    }
}

/// An administrator's way to the cluster, and to whoever reads what is printed.
struct Session<'a> {
    kube: &'a Kube,
    /// Whether standard output is for JSON alone.
    json: bool,
}

impl Session<'_> {
    /// Prints text for people where it disturbs no reader of JSON.
    fn say(&self, text: &str) {
        if self.json { eprintln!("{text}") } else { println!("{text}") }
    }

    /// The URL at which nodes find the image; a folder is served until this process ends.
    fn offer(&self, image: &Image, nodes: &[Node]) -> Result<String, StepError> {
        let (path, files) = match &image.place {
            Place::Url(url) => return Ok(url.clone()),
            Place::Folder { path, files } => (path, files),
        };
        let node = nodes.iter().find_map(Node::address);
        let node = node
            .ok_or_else(|| StepError::lasting("no Node has an address", "see `kubectl get nodes -o wide`"))?;
        let url = serve::serve(path, files.clone(), node.into())?;
        self.say(&format!("the nodes fetch it from here ({url}): leave this running until all have it"));
        Ok(url)
    }

    fn tell(&self, patch: &Patch) -> Result<(), StepError> {
        let body = patch.body();
        self.kube
            .send(&Request { method: Method::Patch, path: PATH, body: Some(&body) })
            .map(drop)
            .map_err(unconfirmed)
    }

    fn known(&self) -> Result<Known, StepError> {
        read(self.kube)
            .map_err(refused)?
            .ok_or_else(|| StepError::lasting("there is no upgrade", "`kindling upgrade SOURCE` begins one"))
    }

    fn change(&self, to: Wish) -> Result<u8, StepError> {
        self.tell(&wish(&Order { wish: to, ..self.known()?.order }))?;
        self.status()
    }

    /// With a source it watches to the end, as the nodes may fetch from this process.
    fn resume(&self, source: Option<&str>) -> Result<u8, StepError> {
        let known = self.known()?;
        let mut plan = known.order.plan.clone();
        let sums = Some(plan.source.sums.as_str());
        if let Some(source) = source {
            let nodes = self.kube.read::<List<Node>>("/api/v1/nodes").map_err(refused)?.items;
            plan.source.url = self.offer(&look(source, sums)?, &nodes)?;
            self.tell(&move_source(&plan))?;
        } else if let Some(member) = must_fetch(&known, &watch::members(self.kube, &known).map_err(refused)?)
        {
            look(&plan.source.url, sums).map_err(|error| {
                StepError::lasting(
                    format!(
                        "{} has to fetch the image, which is no longer where it was: {error}",
                        member.name
                    ),
                    "name its folder or URL again: `kindling upgrade resume SOURCE`",
                )
            })?;
        }
        cri_socket::annotate_nodes(self.kube).map_err(refused)?;
        let (attempt, since) = (known.order.attempt + 1, seconds(OffsetDateTime::now_utc()));
        self.tell(&wish(&Order { plan, wish: Wish::Run, attempt, since }))?;
        if source.is_some() { self.watch_to_the_end() } else { self.status() }
    }

    fn roll_back(&self, yes: bool) -> Result<u8, StepError> {
        let known = self.known()?;
        let members = watch::members(self.kube, &known).map_err(refused)?;
        let Some(order) = back(&known, &members, OffsetDateTime::now_utc())? else {
            return self.change(Wish::Abort);
        };
        self.say(&format!("back to image {}", order.plan.image));
        if order.plan.puts_back() {
            self.say(&format!("and from Kubernetes {} to {}", order.plan.from, order.plan.kubernetes));
        }
        if !(yes || agrees()) {
            self.say("nothing was done");
            return Ok(exit::USAGE);
        }
        write(self.kube, &order).map_err(unconfirmed)?;
        self.watch_to_the_end()
    }

    fn status(&self) -> Result<u8, StepError> {
        let known = self.known()?;
        let states = watch::states(self.kube, &known).map_err(refused)?;
        if self.json {
            println!("{}", watch::status(&known, &states));
        } else {
            println!("to {}: {}", known.order.plan.image, words(&known));
            for (name, state) in &states {
                println!("  {name}: {}", plain(state));
            }
        }
        Ok(code(&known))
    }

    fn watch_to_the_end(&self) -> Result<u8, StepError> {
        let known = watch::watch(self.kube, self.json).map_err(refused)?;
        self.say(&words(&known));
        Ok(code(&known))
    }
}

/// The error of an order or a wish: the API may have kept one that it did not answer.
fn unconfirmed(error: KubeError) -> StepError {
    match error {
        KubeError::Unreachable { .. } => StepError::passing(
            error.to_string(),
            "the cluster may have got it all the same: `kindling upgrade status` says so, when the API answers again",
        ),
        _ => refused(error),
    }
}

/// Asks the operator; nobody is there to answer where there is no terminal.
fn agrees() -> bool {
    if !std::io::stdin().is_terminal() {
        eprintln!("kindling: nobody can be asked here: add --yes to do it");
        return false;
    }
    eprint!("go on? [y/N] ");
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "yes")
}

/// Writes the plan, and before it the rules by which nodes may read it.
fn write(kube: &Kube, order: &Order) -> Result<(), KubeError> {
    let groups = ["system:nodes", JOINING].map(|group| Reference::to("Group", group));
    let (role, binding) = readers("kube-system", NAME, groups.into());
    put(kube, &format!("{RBAC}/roles"), &role)?;
    put(kube, &format!("{RBAC}/rolebindings"), &binding)?;
    put(kube, FOLDER, &config_map(order))
}

/// Creates an object, or writes it over the one of this name.
fn put(kube: &Kube, folder: &str, object: &impl Object) -> Result<(), KubeError> {
    let body = object.body();
    match kube.send(&Request { method: Method::Post, path: folder, body: Some(&body) }) {
        Err(error) if error.status() == Some(409) => kube
            .send(&Request { method: Method::Put, path: &format!("{folder}/{NAME}"), body: Some(&body) })
            .map(|_| ()),
        answer => answer.map(|_| ()),
    }
}

fn words(known: &Known) -> String {
    match known.phase {
        Phase::Running if known.order.wish == Wish::Pause => "paused".into(),
        Phase::Running => "under way".into(),
        Phase::Stopped => {
            format!("it stopped: {}; `kindling upgrade resume` tries again", plain(&known.said))
        }
        Phase::Done if known.order.wish == Wish::Abort => "aborted".into(),
        Phase::Done => "done".into(),
    }
}

fn code(known: &Known) -> u8 {
    match known.phase {
        Phase::Running => exit::RUNNING,
        Phase::Stopped => exit::FAILED,
        Phase::Done => exit::DONE,
    }
}
