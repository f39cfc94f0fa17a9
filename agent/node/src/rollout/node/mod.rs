//! What a node does of an upgrade by itself: it brings the new image into the other slot, and at its turn has kubeadm change what
//! is kept on this disk, or starts with the new image.

pub mod etcd;
pub mod etcd_service;
pub mod fallback;
pub mod host_report;
pub mod kubeadm;
pub mod manifests;
pub mod rollback;
pub mod stage;
pub mod traffic;

use std::any::Any;
use std::path::Path;
use std::time::Duration;

use super::etcd_leader;
use super::state::{PAUSE, known};
use crate::system::api::{API, UNANSWERED, kubelet, told};
use crate::system::facts::Facts;
use crate::system::image::running;
use crate::system::snapshots::take::Taking;
use crate::system::static_pods::stop_control_plane;
use crate::system::systemd::{self, Action};
use host::api::objects::Node;
use host::api::read::parse;
use host::api::upgrade::{annotate, member};
use host::error::StepError;
use host::kube::{Method, Request};
use host::retry::{Attempt, Patience, Reason, wait};
use host::{Command, Host, exists, read_text};
use model::paths::{STAGED, UPGRADE_BOOTED, unit};
use model::role::{NodeSpec, Role};
use model::upgrade::{Done, Member, Order, Phase, REPORT, Report, Task};

pub struct Follower<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub facts: &'a Facts,
    /// Takes this machine's lock; `None` while another command changes the machine. What it returns holds it.
    pub alone: &'a dyn Fn() -> Option<Box<dyn Any>>,
}

impl Follower<'_> {
    /// Goes on until the upgrade is over or has stopped, or this machine starts again.
    pub fn run(&self) {
        loop {
            match known(self.host, self.spec) {
                Some(known) if known.phase != Phase::Running => return,
                Some(known) => {
                    etcd_leader::stand_still(self.host, self.spec, &known);
                    match self.look(&known.order) {
                        Ok(starts_again) if starts_again => return,
                        Ok(_) => {}
                        Err(error) => log::warn!("{error}"),
                    }
                }
                // The API server beside the kubelet may be the one that changes now.
                None => {}
            }
            self.host.sleep(PAUSE.mul_f64(0.5 + self.host.random()));
        }
    }

    /// Does what is to be done now, one thing; returns whether this machine starts again.
    pub fn look(&self, order: &Order) -> Result<bool, StepError> {
        let plan = &order.plan;
        let image = running(self.host).map(|image| image.version);
        let has_image = image.as_ref() == Some(&plan.image);
        if has_image && !plan.puts_back() {
            return Ok(false);
        }
        // Its Node may not say yet what it is and runs.
        let member = Member { role: self.spec.role_name(), image, ..self.member()? };
        if member.is_through(plan) || member.failed(order).is_some() {
            return Ok(false);
        }
        let done = member.done(plan);
        let task = member.turn(plan).map(|turn| turn.task);
        let result = match task {
            _ if self.fell_back(order)? => Err(StepError::lasting(
                format!("{} did not make this node Ready in three boots, and was left again", plan.image),
                "its console says why, or `journalctl -b -1 -u kindling` on it",
            )),
            _ if has_image && done < Done::Staged => Ok(Some(Done::Staged)),
            _ if plan.goes_back && done < Done::Staged => {
                self.slot(&["has", &plan.image]).map(|()| Some(Done::Staged))
            }
            Some(_) if !plan.goes_back && !self.is_staged(order)? => self.stage(order).map(|()| None),
            Some(_) if done < Done::Staged => self.keep_snapshot().map(|()| Some(Done::Staged)),
            Some(Task::Etcd) if done < Done::Etcd => self.etcd(order).map(|()| Some(Done::Etcd)),
            Some(Task::Kubeadm) if done < Done::Kubeadm => self.kubeadm(order).map(|()| Some(Done::Kubeadm)),
            Some(Task::Boot) => {
                return self.boot(order).map(|()| true).or_else(|error| self.fail(order, done, &error));
            }
            _ => Ok(None),
        };
        match result {
            Ok(Some(done)) => self.say(order, done, None).map(|()| false),
            Ok(None) => Ok(false),
            Err(error) => self.fail(order, done, &error),
        }
    }

    /// Tells the cluster why this node does not go on; nobody else would.
    fn fail(&self, order: &Order, done: Done, error: &StepError) -> Result<bool, StepError> {
        log::error!("{error}");
        self.say(order, done, Some(format!("{error}; {}", error.remedy)))?;
        Ok(false)
    }

    fn say(&self, order: &Order, done: Done, failed: Option<String>) -> Result<(), StepError> {
        let report = Report { plan: order.plan.id.clone(), attempt: order.attempt, done, failed };
        if self.spec.kubernetes().is_none() {
            return host_report::say(self.host, &report);
        }
        self.ask(Some(&report)).map(|_| ())
    }

    /// This machine, with its turn.
    fn member(&self) -> Result<Member, StepError> {
        if self.spec.kubernetes().is_some() {
            return Ok(member(&self.ask(None)?));
        }
        let known = known(self.host, self.spec).into_iter().flat_map(|known| known.machines);
        let seen = known.into_iter().find(|member| member.name == self.spec.name.as_str());
        Ok(host_report::here(self.host, self.spec, seen.and_then(|seen| seen.turn)))
    }

    /// This machine's Node, read or with another report. The kubelet may change its own Node and no other.
    fn ask(&self, report: Option<&Report>) -> Result<Node, StepError> {
        let path = format!("/api/v1/nodes/{}", self.spec.name);
        let body = report.map(|report| annotate(REPORT, Some(report)).body());
        let method = if body.is_some() { Method::Patch } else { Method::Get };
        let attempt = || -> Result<Node, Reason> {
            let (server, credentials) = kubelet(self.host, self.spec)?;
            let request = Request { method, path: &path, body: body.as_ref() };
            let answer = self.host.request(&server, &credentials, &request, Duration::from_secs(10));
            Ok(answer.and_then(|text| parse(&path, &text))?)
        };
        wait(self.host, Patience::seconds(API), &mut told, || Attempt::from(attempt()), UNANSWERED)
    }

    /// Whether the new image is in the other slot, and its kernel waits to be put before the loader.
    fn is_staged(&self, order: &Order) -> Result<bool, StepError> {
        exists(self.host, format!("{STAGED}/kindling_{}.efi", order.plan.image))
    }

    /// Whether this machine was started with the new image, and runs the old one again.
    fn fell_back(&self, order: &Order) -> Result<bool, StepError> {
        Ok(read_text(self.host, UPGRADE_BOOTED)?.is_some_and(|text| text == mark(order)))
    }

    fn slot(&self, args: &[&str]) -> Result<(), StepError> {
        let command = Command::new("kindling-slot", args.iter().copied()).timeout(Duration::from_secs(300));
        self.host.run(&command)?;
        Ok(())
    }

    fn stage(&self, order: &Order) -> Result<(), StepError> {
        log::info!("fetching {} from {}", order.plan.image, order.plan.source.url);
        stage::stage(self.host, self.spec, &order.plan)?;
        if self.is_staged(order)? {
            return Ok(());
        }
        Err(StepError::lasting(
            format!("{} has another image than {}", order.plan.source.url, order.plan.image),
            "begin the upgrade anew: `kindling upgrade` reads what is there now",
        ))
    }

    /// Whatever the upgrade does to etcd's data, this snapshot is of before it.
    fn keep_snapshot(&self) -> Result<(), StepError> {
        if !self.spec.has_etcd() {
            return Ok(());
        }
        let taking = Taking { host: self.host, spec: self.spec };
        self.alone(|| taking.take().map(|_| ()))?;
        // The timer will not tell of it: it finds that none is due.
        if let Err(error) = taking.announce() {
            log::warn!("the cluster does not know of the snapshot: {error}");
        }
        Ok(())
    }

    /// Holds this machine's lock while `work` changes it; certificates may be renewed at this moment.
    fn alone(&self, work: impl FnOnce() -> Result<(), StepError>) -> Result<(), StepError> {
        let patience = Patience::seconds(API);
        let _lock = wait(
            self.host,
            patience,
            &mut told,
            || {
                (self.alone)()
                    .map_or_else(|| Attempt::not_yet("another command changes this machine"), Attempt::Ready)
            },
            "see which one: `journalctl -u kindling -u kindling-certs`",
        )?;
        work()
    }

    fn etcd(&self, order: &Order) -> Result<(), StepError> {
        match (self.spec.control_plane(), &order.plan.etcd) {
            (Some(role), Some(tag)) => self.alone(|| {
                traffic::without(self.host, self.spec, || etcd::bring(self.host, self.spec, role, tag))
            }),
            _ => self.alone(|| etcd_service::bring(self.host, self.spec, &order.plan)),
        }
    }

    fn kubeadm(&self, order: &Order) -> Result<(), StepError> {
        let change = if order.plan.puts_back() { rollback::put_back } else { kubeadm::upgrade };
        self.alone(|| {
            // The way back copies nothing, and must be open to a machine that stopped for its full disk.
            if !order.plan.puts_back() {
                kubeadm::check_room(self.host, self.spec)?;
            }
            traffic::without(self.host, self.spec, || change(self.host, self.spec, self.facts, &order.plan))
        })
    }

    /// Starts with the new image.
    fn boot(&self, order: &Order) -> Result<(), StepError> {
        let plan = &order.plan;
        self.alone(|| {
            if plan.changes_kubernetes() && self.spec.kubernetes().is_some() {
                fallback::keep(self.host)?;
            }
            // A control plane has done it at its first turn.
            if plan.changes_kubernetes() && matches!(self.spec.role, Role::Worker(_)) {
                kubeadm::upgrade(self.host, self.spec, self.facts, plan)?;
            }
            if plan.goes_back {
                self.slot(&["back", &plan.image])?
            } else {
                self.slot(&["arm"])?
            }
            // After that: with the mark alone, a machine whose power was cut here would seem to have fallen back.
            let path = Path::new(UPGRADE_BOOTED);
            self.host
                .write(path, mark(order).as_bytes(), 0o644)
                .map_err(|error| StepError::file("write", path, &error))?;
            log::info!("starting with {}", plan.image);
            // First, while all here still answers.
            traffic::leave(self.host, self.spec);
            if self.spec.kubernetes().is_some() {
                // The API server ends at once while its etcd is there, and within a minute and a half without. What does not end here is
                // ended by the reboot.
                let stopped = self.host.run(&systemd::command(Action::Stop, unit::KUBELET));
                let stopped = stopped.map_err(StepError::from).and_then(|_| stop_control_plane(self.host));
                if let Err(error) = stopped {
                    log::warn!("{error}");
                }
            }
            self.host.run(&systemd::reboot())?;
            Ok(())
        })
    }
}

/// The content of [`UPGRADE_BOOTED`].
fn mark(order: &Order) -> String {
    format!("{} {}\n", order.plan.id, order.attempt)
}
