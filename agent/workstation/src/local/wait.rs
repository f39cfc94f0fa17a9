//! Waits until every agent is done and every Node is Ready, or until waiting can no longer help. Later boot stages are
//! powered on meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use super::UpError;
use super::api::{self, ApiNode};
use super::driver::Driver;
use super::interrupt::Interrupts;
use super::queue::Queue;
use super::result::Verdict;
use super::screen::Screen;
use super::state::StateDirectory;
use super::watch::Phase;
use super::watched::Watched;
use host::api::dns::Dns;
use host::kube::{Kube, KubeError};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause between two questions to the API; an emulated one has little time for them.
const API_INTERVAL: Duration = Duration::from_secs(1);
const EMULATED_API_INTERVAL: Duration = Duration::from_secs(5);

/// A response of the API.
pub struct ApiView {
    pub nodes: Vec<ApiNode>,
    pub dns: Dns,
    /// The nodes that have a pod which is not Ready. They are queried only if the nodes boot in stages.
    pub unsettled: BTreeSet<String>,
}

/// The response, or why there was none.
pub type Answer = Result<ApiView, String>;

pub struct Waited {
    pub verdict: Verdict,
    /// Why names are not resolved in the cluster, as far as that is known.
    pub dns_error: Option<String>,
    /// Why the last API request failed.
    pub api_error: Option<String>,
}

pub fn wait(
    asker: ApiPoller,
    watched: &mut [Watched],
    driver: &dyn Driver,
    queue: &mut Queue<'_>,
    timeout: Duration,
    interrupts: &Interrupts,
    screen: &mut Screen,
) -> Result<Waited, UpError> {
    // A request may take until its deadline; the lines on the screen and the verdict must not wait for it.
    let (tell, answers) = channel::<Answer>();
    std::thread::spawn(move || asker.run(&tell));
    follow(watched, driver, &answers, queue, timeout, interrupts, screen)
}

/// Asks the API again and again.
pub struct ApiPoller {
    kube: Kube,
    state_directory: StateDirectory,
    machines: Vec<String>,
    in_turn: bool,
    pause: Duration,
}

impl ApiPoller {
    /// With `in_turn`, the responses also show which nodes have not settled, because later stages wait for them.
    pub fn new(
        kube: Kube,
        state_directory: &StateDirectory,
        watched: &[Watched],
        driver: &dyn Driver,
        in_turn: bool,
    ) -> Self {
        Self {
            kube,
            state_directory: state_directory.clone(),
            machines: watched.iter().map(|node| node.machine.name.clone()).collect(),
            in_turn,
            pause: if driver.is_emulated() { EMULATED_API_INTERVAL } else { API_INTERVAL },
        }
    }

    /// Asks until the channel's other end is gone.
    fn run(&self, tell: &Sender<Answer>) {
        while tell.send(self.ask().map_err(|error| error.to_string())).is_ok() {
            std::thread::sleep(self.pause);
        }
    }

    fn ask(&self) -> Result<ApiView, KubeError> {
        // Read these each time, because later stages are powered on meanwhile.
        let on = |name: &String| Some((name.clone(), self.state_directory.power_on(name)?.at));
        let since: BTreeMap<String, f64> = self.machines.iter().filter_map(on).collect();
        let unsettled = if self.in_turn { api::unsettled(&self.kube)? } else { BTreeSet::new() };
        Ok(ApiView { nodes: api::nodes(&self.kube)?, dns: api::dns(&self.kube, &since)?, unsettled })
    }
}

/// The latest state that the API has reported.
struct Shown {
    api_error: Option<String>,
    dns_error: Option<String>,
    /// As in [`ApiView`]. `None` if the API did not respond.
    unsettled: Option<BTreeSet<String>>,
}

impl Shown {
    fn new() -> Self {
        // The cluster is not up until the API server has responded.
        let dns_error = Some("the API server has not responded yet".to_owned());
        Self { api_error: None, dns_error, unsettled: None }
    }

    /// Stores a response, and passes each running node its part.
    fn take(&mut self, answer: Answer, watched: &mut [Watched]) {
        let told = match answer {
            Ok(told) => told,
            Err(error) => {
                (self.api_error, self.unsettled) = (Some(error), None);
                return;
            }
        };
        (self.api_error, self.unsettled) = (None, Some(told.unsettled));
        self.dns_error = match told.dns {
            Dns::Available | Dns::Disabled => None,
            Dns::Unavailable(why) => Some(why),
        };
        for node in watched.iter_mut().filter(|n| n.progress.phase != Phase::Waiting) {
            if let Some(found) = told.nodes.iter().find(|n| n.name == node.machine.name) {
                node.take(found);
            }
        }
    }
}

/// Watches the nodes until there is a verdict, and powers on each stage when it is due.
pub fn follow(
    watched: &mut [Watched],
    driver: &dyn Driver,
    answers: &Receiver<Answer>,
    queue: &mut Queue<'_>,
    timeout: Duration,
    interrupts: &Interrupts,
    screen: &mut Screen,
) -> Result<Waited, UpError> {
    let begun = Instant::now();
    let deadline = begun + timeout;
    let mut shown = Shown::new();
    let mut said = String::new();
    loop {
        for node in watched.iter_mut() {
            node.look(driver);
        }
        for answer in answers.try_iter() {
            shown.take(answer, watched);
        }
        queue.go_on(watched, shown.unsettled.as_ref(), begun.elapsed(), screen)?;
        let nodes_are_ready = watched.iter().all(Watched::is_ready);
        if let Some(why) = shown.dns_error.as_ref().filter(|why| nodes_are_ready && said != **why) {
            screen.say(&format!("every node is Ready; cluster DNS is not available yet: {why}"));
            said.clone_from(why);
        }
        screen.show(watched);
        let verdict = if nodes_are_ready && shown.dns_error.is_none() {
            Some(Verdict::Ready)
        } else if interrupts.came() {
            Some(Verdict::Interrupted)
        } else if watched.iter().any(|node| node.is_lost(driver)) {
            Some(Verdict::Failed)
        } else if Instant::now() >= deadline {
            Some(Verdict::TimedOut)
        } else {
            None
        };
        if let Some(verdict) = verdict {
            screen.end();
            return Ok(Waited { verdict, dns_error: shown.dns_error, api_error: shown.api_error });
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::boot_order::Stages;
    use crate::local::queue::tests::Silent;

    fn waited(said: &[Dns]) -> (Verdict, Option<String>) {
        let (tell, answers) = channel::<Answer>();
        for dns in said {
            tell.send(Ok(ApiView { nodes: Vec::new(), dns: dns.clone(), unsettled: BTreeSet::new() }))
                .expect("the other end is there");
        }
        let (interrupts, mut screen) = (Interrupts::catch(), Screen::silent());
        let timeout = Duration::from_millis(300);
        let mut queue = Queue { turns: Stages::default(), power_on: &|_| Ok(None) };
        let waited = follow(&mut [], &Silent, &answers, &mut queue, timeout, &interrupts, &mut screen)
            .expect("nothing fails");
        (waited.verdict, waited.dns_error)
    }

    #[test]
    fn a_cluster_is_up_when_its_names_are_resolved_and_not_before() {
        let looping = Dns::Unavailable("CrashLoopBackOff".into());
        assert_eq!(waited(&[]), (Verdict::TimedOut, Some("the API server has not responded yet".into())));
        assert_eq!(
            waited(std::slice::from_ref(&looping)),
            (Verdict::TimedOut, Some("CrashLoopBackOff".into()))
        );
        assert_eq!(waited(&[looping.clone(), Dns::Available]), (Verdict::Ready, None));
        assert_eq!(waited(&[Dns::Disabled]), (Verdict::Ready, None));
        assert_eq!(waited(&[Dns::Available, looping]).0, Verdict::TimedOut);
    }
}
