//! Implements the `kindling upgrade` subcommands and prints their output.

use super::plan::{must_fetch, seconds};
use super::rollback::plan_rollback;
use super::source::{Image, ImageLocation, inspect};
use super::store::write;
use super::{cri_socket, serve, watch};
use crate::survey::refused;
use host::api::objects::{List, Node, Patch};
use host::api::read::Reader;
use host::api::upgrade::{PATH, UpgradeState, move_source, read, set_desired_state};
use host::error::StepError;
use host::kube::{Kube, KubeError, Method, Request};
use model::status::exit;
use model::text::output::plain;
use model::upgrade::{DesiredState, Phase, UpgradeSpec};
use std::io::{BufRead, IsTerminal, Write};
use time::OffsetDateTime;

/// An administrator's API connection and the output format of one command.
pub struct Session<'a> {
    pub kube: &'a Kube,
    /// Whether standard output is reserved for JSON.
    pub json: bool,
}

impl Session<'_> {
    /// Prints human-readable text to standard output, or to standard error in JSON mode.
    pub fn say(&self, text: &str) {
        if self.json { eprintln!("{text}") } else { println!("{text}") }
    }

    /// Returns the URL from which nodes download the image. A local directory is served until this process exits.
    pub fn offer(&self, image: &Image, nodes: &[Node]) -> Result<String, StepError> {
        let (path, files) = match &image.location {
            ImageLocation::Url(url) => return Ok(url.clone()),
            ImageLocation::Folder { path, files } => (path, files),
        };
        let node = nodes.iter().find_map(Node::address);
        let node = node.ok_or_else(|| {
            StepError::permanent("no Node has an internal IPv4 address", "check `kubectl get nodes -o wide`")
        })?;
        let url = serve::serve(path, files.clone(), node.into(), None)?;
        self.say(&format!(
            "serving the image at {url}: keep this command running until all nodes have downloaded it"
        ));
        Ok(url)
    }

    pub fn tell(&self, patch: &Patch) -> Result<(), StepError> {
        let body = patch.body();
        self.kube
            .send(&Request { method: Method::Patch, path: PATH, body: Some(&body) })
            .map(drop)
            .map_err(unconfirmed)
    }

    pub fn upgrade_state(&self) -> Result<UpgradeState, StepError> {
        read(self.kube).map_err(refused)?.ok_or_else(|| {
            StepError::permanent(
                "no upgrade found in the cluster",
                "start an upgrade with `kindling upgrade SOURCE`",
            )
        })
    }

    pub fn change(&self, to: DesiredState) -> Result<u8, StepError> {
        self.tell(&set_desired_state(&UpgradeSpec {
            desired_state: to,
            ..self.upgrade_state()?.upgrade_spec
        }))?;
        self.status()
    }

    /// Resumes the upgrade. If `source` is given, also watches until the upgrade finishes or stops, because the nodes
    /// may be downloading from this process.
    pub fn resume(&self, source: Option<&str>) -> Result<u8, StepError> {
        let upgrade_state = self.upgrade_state()?;
        let mut plan = upgrade_state.upgrade_spec.plan.clone();
        let sums = Some(plan.source.sums.as_str());
        if let Some(source) = source {
            let nodes = self.kube.read::<List<Node>>("/api/v1/nodes").map_err(refused)?.items;
            plan.source.url = self.offer(&inspect(source, sums)?, &nodes)?;
            self.tell(&move_source(&plan))?;
        } else if let Some(member) =
            must_fetch(&upgrade_state, &watch::members(self.kube, &upgrade_state).map_err(refused)?)
        {
            inspect(&plan.source.url, sums).map_err(|error| {
                StepError::permanent(
                    format!(
                        "{} must download the image, which is no longer available at its original location: {error}",
                        member.name
                    ),
                    "pass the image directory or URL again: `kindling upgrade resume SOURCE`",
                )
            })?;
        }
        cri_socket::annotate_nodes(self.kube).map_err(refused)?;
        let (attempt, since) = (upgrade_state.upgrade_spec.attempt + 1, seconds(OffsetDateTime::now_utc()));
        self.tell(&set_desired_state(&UpgradeSpec {
            plan,
            desired_state: DesiredState::Run,
            attempt,
            since,
        }))?;
        if source.is_some() { self.watch_to_the_end() } else { self.status() }
    }

    pub fn roll_back(&self, yes: bool) -> Result<u8, StepError> {
        let upgrade_state = self.upgrade_state()?;
        let members = watch::members(self.kube, &upgrade_state).map_err(refused)?;
        let Some(upgrade_spec) = plan_rollback(&upgrade_state, &members, OffsetDateTime::now_utc())? else {
            return self.change(DesiredState::Abort);
        };
        self.say(&format!("roll back to image {}", upgrade_spec.plan.image));
        if upgrade_spec.plan.downgrades_kubernetes() {
            self.say(&format!(
                "downgrade Kubernetes from {} to {}",
                upgrade_spec.plan.from, upgrade_spec.plan.kubernetes
            ));
        }
        if !(yes || confirm()) {
            self.say("nothing was changed");
            return Ok(exit::USAGE);
        }
        write(self.kube, &upgrade_spec).map_err(unconfirmed)?;
        self.watch_to_the_end()
    }

    pub fn status(&self) -> Result<u8, StepError> {
        let upgrade_state = self.upgrade_state()?;
        let states = watch::states(self.kube, &upgrade_state).map_err(refused)?;
        if self.json {
            println!("{}", watch::status(&upgrade_state, &states));
        } else {
            println!("upgrade to {}: {}", upgrade_state.upgrade_spec.plan.image, summary(&upgrade_state));
            for (name, state) in &states {
                println!("  {name}: {}", plain(state));
            }
        }
        Ok(code(&upgrade_state))
    }

    pub fn watch_to_the_end(&self) -> Result<u8, StepError> {
        let upgrade_state = watch::watch(self.kube, self.json).map_err(refused)?;
        self.say(&summary(&upgrade_state));
        Ok(code(&upgrade_state))
    }
}

/// Converts the error of a write request. If the API did not respond, the remedy warns that the write may have been
/// applied anyway.
pub fn unconfirmed(error: KubeError) -> StepError {
    match error {
        KubeError::Unreachable { .. } => StepError::transient(
            error.to_string(),
            "check `kindling upgrade status` when the API server responds again: the change may have been applied anyway",
        ),
        _ => refused(error),
    }
}

/// Prompts the operator for confirmation. Returns `false` if standard input is not a terminal.
pub fn confirm() -> bool {
    if !std::io::stdin().is_terminal() {
        eprintln!(
            "kindling: cannot prompt for confirmation because standard input is not a terminal: add --yes to proceed"
        );
        return false;
    }
    eprint!("continue? [y/N] ");
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "yes")
}

fn summary(upgrade_state: &UpgradeState) -> String {
    match upgrade_state.phase {
        Phase::Running if upgrade_state.upgrade_spec.desired_state == DesiredState::Pause => "paused".into(),
        Phase::Running => "in progress".into(),
        Phase::Stopped => {
            format!("stopped: {}; run `kindling upgrade resume` to retry", plain(&upgrade_state.message))
        }
        Phase::Done if upgrade_state.upgrade_spec.desired_state == DesiredState::Abort => "aborted".into(),
        Phase::Done => "done".into(),
    }
}

fn code(upgrade_state: &UpgradeState) -> u8 {
    match upgrade_state.phase {
        Phase::Running => exit::RUNNING,
        Phase::Stopped => exit::FAILED,
        Phase::Done => exit::DONE,
    }
}
