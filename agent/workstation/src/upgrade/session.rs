//! The operator's requests to a cluster during an upgrade, and their output.

use super::plan::{must_fetch, seconds};
use super::rollback::back;
use super::source::{Image, Place, look};
use super::store::write;
use super::{cri_socket, serve, watch};
use crate::survey::refused;
use host::api::objects::{List, Node, Object, Patch};
use host::api::read::Reader;
use host::api::upgrade::{Known, PATH, move_source, read, wish};
use host::error::StepError;
use host::kube::{Kube, KubeError, Method, Request};
use model::status::exit;
use model::text::output::plain;
use model::upgrade::{Order, Phase, Wish};
use std::io::{BufRead, IsTerminal, Write};
use time::OffsetDateTime;

/// An administrator's way to the cluster, and to whoever reads what is printed.
pub struct Session<'a> {
    pub kube: &'a Kube,
    /// Whether standard output is for JSON alone.
    pub json: bool,
}

impl Session<'_> {
    /// Prints text for people where it disturbs no reader of JSON.
    pub fn say(&self, text: &str) {
        if self.json { eprintln!("{text}") } else { println!("{text}") }
    }

    /// The URL at which nodes find the image; a folder is served until this process ends.
    pub fn offer(&self, image: &Image, nodes: &[Node]) -> Result<String, StepError> {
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

    pub fn tell(&self, patch: &Patch) -> Result<(), StepError> {
        let body = patch.body();
        self.kube
            .send(&Request { method: Method::Patch, path: PATH, body: Some(&body) })
            .map(drop)
            .map_err(unconfirmed)
    }

    pub fn known(&self) -> Result<Known, StepError> {
        read(self.kube)
            .map_err(refused)?
            .ok_or_else(|| StepError::lasting("there is no upgrade", "`kindling upgrade SOURCE` begins one"))
    }

    pub fn change(&self, to: Wish) -> Result<u8, StepError> {
        self.tell(&wish(&Order { wish: to, ..self.known()?.order }))?;
        self.status()
    }

    /// With a source it watches to the end, as the nodes may fetch from this process.
    pub fn resume(&self, source: Option<&str>) -> Result<u8, StepError> {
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

    pub fn roll_back(&self, yes: bool) -> Result<u8, StepError> {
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

    pub fn status(&self) -> Result<u8, StepError> {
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

    pub fn watch_to_the_end(&self) -> Result<u8, StepError> {
        let known = watch::watch(self.kube, self.json).map_err(refused)?;
        self.say(&words(&known));
        Ok(code(&known))
    }
}

/// The error of an order or a wish: the API may have kept one that it did not answer.
pub fn unconfirmed(error: KubeError) -> StepError {
    match error {
        KubeError::Unreachable { .. } => StepError::passing(
            error.to_string(),
            "the cluster may have got it all the same: `kindling upgrade status` says so, when the API answers again",
        ),
        _ => refused(error),
    }
}

/// Asks the operator; nobody is there to answer where there is no terminal.
pub fn agrees() -> bool {
    if !std::io::stdin().is_terminal() {
        eprintln!("kindling: nobody can be asked here: add --yes to do it");
        return false;
    }
    eprint!("go on? [y/N] ");
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "yes")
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
