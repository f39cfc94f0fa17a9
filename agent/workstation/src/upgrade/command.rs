//! Defines the `kindling upgrade` command line, and starts a new upgrade.

use std::path::PathBuf;

use serde_json::json;
use time::OffsetDateTime;

use super::cri_socket;
use super::describe::describe;
use super::fits::KUBELET_CONFIG;
use super::plan::{Before, RolloutOptions, from, upgrade_spec};
use super::prechecks::refusals;
use super::session::{Session, confirm, unconfirmed};
use super::source::{Image, inspect};
use super::store::write;
use super::warnings::warnings;
use crate::cluster_file::Cluster;
use crate::survey::{as_administrator, refused};
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::objects::{ConfigMap, List, Node};
use host::api::read::Reader;
use host::api::upgrade::read;
use host::error::StepError;
use host::kube::Kube;
use model::status::exit;
use model::text::output::plain;
use model::upgrade::DesiredState;
use model::window::Window;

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
            Some(What::Pause) => session.change(DesiredState::Pause),
            Some(What::Abort) => session.change(DesiredState::Abort),
            Some(What::Rollback { yes }) => session.roll_back(*yes),
            Some(What::Resume { source }) => session.resume(source.as_deref()),
        }
    }

    fn begin(&self, session: &Session<'_>, cluster: Option<&Cluster>) -> Result<u8, StepError> {
        let Some(source) = &self.source else {
            return Err(StepError::permanent(
                "no image source specified",
                "run `kindling upgrade SOURCE`; see `kindling upgrade --help`",
            ));
        };
        let image = inspect(source, self.sums.as_deref())?;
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
        if self.plan || !(self.yes || confirm()) {
            session.say("nothing was changed");
            return Ok(if self.plan { exit::DONE } else { exit::USAGE });
        }
        cri_socket::annotate_nodes(kube).map_err(refused)?;
        let url = session.offer(&image, &nodes)?;
        let pace =
            RolloutOptions { workers: self.workers.into(), drain: self.drain, windows: self.windows.clone() };
        let upgrade_spec = upgrade_spec(&before, &image, url, pace, OffsetDateTime::now_utc());
        write(kube, &upgrade_spec).map_err(unconfirmed)?;
        session.watch_to_the_end()
    }

    /// Prints the plan, the failed pre-checks and the warnings. Returns whether the upgrade may start.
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
