//! Follows the nodes' boot until the cluster is healthy, or until waiting can no longer help. Later boot stages are powered
//! on meanwhile.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use super::UpError;
use super::api::{self, ApiNode};
use super::driver::Driver;
use super::ending::Checked;
use super::interrupt::Interrupts;
use super::queue::Queue;
use super::result::Verdict;
use super::screen::Screen;
use super::watch::Phase;
use super::watched::Watched;
use crate::health::done;
use host::kube::{Kube, KubeError};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause between two questions to the API; an emulated one has little time for them.
const API_INTERVAL: Duration = Duration::from_secs(1);
const EMULATED_API_INTERVAL: Duration = Duration::from_secs(5);

/// A response of the API. It shows progress and orders the boot, but never decides that the cluster is up.
pub struct ApiView {
    pub nodes: Vec<ApiNode>,
    /// The nodes that have a pod which is not Ready. They are queried only if the nodes boot in stages.
    pub unsettled: BTreeSet<String>,
}

/// The response, or why there was none.
pub type Answer = Result<ApiView, String>;

/// What `up` learns besides the consoles.
pub struct Inputs<'a> {
    pub answers: Receiver<Answer>,
    /// Returns a new result of the health check, if there is one. It is called only after all agents have finished.
    pub check: &'a mut dyn FnMut() -> Option<Checked>,
}

pub struct Waited {
    pub verdict: Verdict,
    /// The last result of the health check.
    pub health: Option<done::Verdict>,
    /// Why the last API request failed.
    pub api_error: Option<String>,
}

/// Queries the API in a thread, until the receiver is gone. With `in_turn`, the responses also show which nodes have not
/// settled, because later stages wait for them.
pub fn poll_api(kube: Kube, driver: &dyn Driver, in_turn: bool) -> Receiver<Answer> {
    let pause = if driver.is_emulated() { EMULATED_API_INTERVAL } else { API_INTERVAL };
    let query = move || -> Result<ApiView, KubeError> {
        let unsettled = if in_turn { api::unsettled(&kube)? } else { BTreeSet::new() };
        Ok(ApiView { nodes: api::nodes(&kube)?, unsettled })
    };
    let (sender, answers) = channel();
    std::thread::spawn(move || {
        while sender.send(query().map_err(|error| error.to_string())).is_ok() {
            std::thread::sleep(pause);
        }
    });
    answers
}

/// Passes each running node its Node.
fn distribute(nodes: &[ApiNode], watched: &mut [Watched]) {
    for node in watched.iter_mut().filter(|it| it.progress.phase != Phase::Waiting) {
        match nodes.iter().find(|it| it.name == node.machine.name) {
            Some(found) => node.take(found),
            None => node.api = None,
        }
    }
}

/// Watches the nodes until there is a verdict, and powers on each stage when it is due.
pub fn follow(
    watched: &mut [Watched],
    driver: &dyn Driver,
    inputs: Inputs<'_>,
    queue: &mut Queue<'_>,
    timeout: Duration,
    interrupts: &Interrupts,
    screen: &mut Screen,
) -> Result<Waited, UpError> {
    let begun = Instant::now();
    let (mut api_error, mut unsettled, mut health, mut reported) = (None, None, None, None);
    loop {
        for node in watched.iter_mut() {
            node.look(driver);
        }
        for answer in inputs.answers.try_iter() {
            distribute(answer.as_ref().map_or(&[], |it| &it.nodes), watched);
            (api_error, unsettled) = (answer.as_ref().err().cloned(), answer.ok().map(|it| it.unsettled));
        }
        queue.go_on(watched, unsettled.as_ref(), begun.elapsed(), screen)?;
        let have_agents_finished = watched.iter().all(|it| it.progress.phase == Phase::Done);
        let mut is_up = false;
        if let Some(Checked { verdict, nodes }) = have_agents_finished.then(&mut *inputs.check).flatten() {
            is_up = verdict.is_done();
            if is_up {
                // The check has better evidence than a heartbeat.
                let nodes = Vec::from_iter(nodes.into_iter().map(|it| ApiNode { heartbeat: None, ..it }));
                distribute(&nodes, watched);
                api_error = None;
            }
            if let Some(text) = verdict.waiting_since(&mut reported) {
                screen.say(&format!("[{:6.1} s] waiting: {text}", begun.elapsed().as_secs_f64()));
            }
            health = Some(verdict);
        }
        screen.show(watched);
        let verdict = if is_up {
            Some(Verdict::Ready)
        } else if interrupts.came() {
            Some(Verdict::Interrupted)
        } else if watched.iter().any(|node| node.is_lost(driver)) {
            Some(Verdict::Failed)
        } else if begun.elapsed() >= timeout {
            Some(Verdict::TimedOut)
        } else {
            None
        };
        if let Some(verdict) = verdict {
            screen.end();
            return Ok(Waited { verdict, health, api_error });
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{Finding, Reason};
    use crate::local::boot_order::Stages;
    use crate::local::machine::tests::machine;
    use crate::local::queue::tests::{Silent, told};
    use crate::local::state::StateDirectory;
    use model::role::types::RoleName;

    /// Returns the verdict on a cluster of one node, and whether that node counts as ready.
    fn outcome(console: &str, answers: Vec<Answer>, findings: &[Finding]) -> (Verdict, bool) {
        let directory = tempfile::tempdir().unwrap();
        let state = StateDirectory::make(directory.path()).unwrap();
        state.create_directory(&state.node("cp1")).unwrap();
        std::fs::write(state.console("cp1"), console).unwrap();
        let mut watched = [Watched::new(&state, &machine(0, "cp1", RoleName::ControlPlane))];
        let (sender, receiver) = channel();
        answers.into_iter().for_each(|it| sender.send(it).unwrap());
        let mut verdict = done::Verdict::default();
        verdict.caused = findings.to_vec();
        let check =
            &mut || Some(Checked { verdict: verdict.clone(), nodes: told(&["cp1"], &[]).unwrap().nodes });
        let mut queue = Queue { turns: Stages::default(), power_on: &|_| Ok(None) };
        let (inputs, interrupts) = (Inputs { answers: receiver, check }, Interrupts::catch());
        let waited = follow(
            &mut watched,
            &Silent,
            inputs,
            &mut queue,
            Duration::ZERO,
            &interrupts,
            &mut Screen::silent(),
        );
        (waited.unwrap().verdict, watched[0].is_ready())
    }

    #[test]
    fn cluster_is_up_only_if_its_agents_have_finished_and_the_health_check_passes() {
        let (done, ready) = ("kindling[0/9] cp1: done (30.0 s)\n", || told(&["cp1"], &[]));
        let failing = [Finding::new(Reason::DnsUnavailable, "cluster DNS", "no pods", "")];
        assert_eq!(outcome(done, vec![], &[]), (Verdict::Ready, true));
        assert_eq!(outcome("", vec![ready()], &[]), (Verdict::TimedOut, false));
        assert_eq!(outcome(done, vec![ready()], &failing), (Verdict::TimedOut, true));
        assert_eq!(outcome(done, vec![ready(), Err("refused".into())], &failing), (Verdict::TimedOut, false));
    }
}
