//! Powers on the later boot stages while `up` waits for the earlier ones.

use std::collections::BTreeSet;
use std::time::Duration;

use super::UpError;
use super::boot_order::{Rest, Stage, Stages, Trigger};
use super::screen::Screen;
use super::watched::Watched;

pub type StartStage<'a> = dyn Fn(&Stage) -> Result<Option<Vec<Watched>>, UpError> + 'a;

/// The nodes that are powered on later, and the function that starts them.
pub struct Queue<'a> {
    pub turns: Stages,
    /// Powers on the nodes of a stage, and returns them. `None` if the attempt must be repeated.
    pub power_on: &'a StartStage<'a>,
}

impl Queue<'_> {
    /// Powers on the next group if its stage may start.
    pub fn go_on(
        &mut self,
        watched: &mut [Watched],
        unsettled: Option<&BTreeSet<String>>,
        now: Duration,
        screen: &mut Screen,
    ) -> Result<(), UpError> {
        let Some(turn) = self.turns.next() else { return Ok(()) };
        let before: Vec<&Watched> =
            watched.iter().filter(|node| turn.after.contains(&node.machine.name)).collect();
        let turn = turn.clone();
        let Some(because) = self.turns.due(now, rest(&before, unsettled)) else { return Ok(()) };
        let Some(on) = (self.power_on)(&turn)? else { return Ok(()) };
        self.turns.taken(now);
        let why = match because {
            Trigger::Rested => "the earlier nodes and their pods are Ready",
            Trigger::Settling => "the earlier nodes are Ready; timed out waiting for their pods",
            Trigger::RetryPolicy => {
                "timed out waiting for the earlier nodes to become Ready; they may depend on this group"
            }
        };
        screen.say(&format!("[{:6.1} s] powered on: {} ({why})", now.as_secs_f64(), turn.names.join(", ")));
        for node in on {
            if let Some(waiting) = watched.iter_mut().find(|w| w.machine.name == node.machine.name) {
                *waiting = node;
            }
        }
        Ok(())
    }
}

/// Returns the state of the nodes that precede a stage. No node has settled until the API has listed its pods.
fn rest(before: &[&Watched], unsettled: Option<&BTreeSet<String>>) -> Rest {
    if !before.iter().all(|node| node.is_ready()) {
        return Rest::Working;
    }
    let settled = before
        .iter()
        .filter(|node| node.machine.is_kubernetes_node())
        .all(|node| unsettled.is_some_and(|nodes| !nodes.contains(&node.machine.name)));
    if settled { Rest::Settled } else { Rest::Settling }
}

#[cfg(test)]
pub mod tests {
    use std::cell::Cell;
    use std::path::{Path, PathBuf};
    use std::sync::mpsc::channel;
    use std::time::Instant;

    use super::*;
    use crate::local::api::ApiNode;
    use crate::local::boot_order;
    use crate::local::driver::Driver;
    use crate::local::ending::Checked;
    use crate::local::interrupt::Interrupts;
    use crate::local::machine::Machine;
    use crate::local::machine::tests::machine;
    use crate::local::result::Verdict;
    use crate::local::state::StateDirectory;
    use crate::local::wait::{Answer, ApiView, Inputs, follow};
    use model::role::types::RoleName;
    use model::status::Status;

    /// Machines that run and log nothing but what the test writes to their consoles.
    pub struct Silent;

    impl Driver for Silent {
        fn check(&self) -> Result<(), UpError> {
            Ok(())
        }
        fn describe(&self) -> String {
            String::new()
        }
        fn is_emulated(&self) -> bool {
            true
        }
        fn create_disks(&self, _: &Machine, _: &Path) -> Result<(), UpError> {
            Ok(())
        }
        fn network_up(&self) -> Result<(), UpError> {
            Ok(())
        }
        fn plug_in(&self, _: &Machine) -> Result<(), UpError> {
            Ok(())
        }
        fn power_on(&self, _: &Machine) -> Result<(), UpError> {
            Ok(())
        }
        fn power_off(&self, _: &Machine) -> Result<(), UpError> {
            Ok(())
        }
        fn unplug(&self, _: &Machine) -> Result<(), UpError> {
            Ok(())
        }
        fn is_on(&self, _: &Machine) -> bool {
            true
        }
        fn status(&self, _: &Machine) -> Option<Status> {
            None
        }
        fn log(&self, _: &Machine) -> PathBuf {
            PathBuf::new()
        }
    }

    pub fn told(ready: &[&str], unsettled: &[&str]) -> Answer {
        let node = |name: &&str| ApiNode {
            name: (*name).to_owned(),
            roles: Vec::new(),
            ready: true,
            version: String::new(),
            internal_ip: String::new(),
            heartbeat: None,
        };
        Ok(ApiView {
            nodes: ready.iter().map(node).collect(),
            unsettled: unsettled.iter().map(|name| (*name).to_owned()).collect(),
        })
    }

    #[test]
    fn a_worker_gets_power_when_the_control_plane_is_at_rest_and_not_before() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let root = temporary.path().to_owned();
        let state_directory = StateDirectory::make(&root).expect("a state directory");
        let machines = [machine(0, "cp1", RoleName::ControlPlane), machine(1, "w1", RoleName::Worker)];
        let switch_on = |machine: &Machine, says: &str| {
            state_directory.create_directory(&state_directory.node(&machine.name)).expect("a directory");
            state_directory.note_power_on(&machine.name).expect("a note");
            std::fs::write(state_directory.console(&machine.name), says).expect("a console");
            Watched::new(&state_directory, machine)
        };
        let groups = boot_order::order(&machines, |_| boot_order::History::New);
        let turns = Stages::new(&groups, |_| true);
        let mut watched = vec![
            switch_on(&machines[0], "kindling[0/9] cp1: done (300.0 s)\n"),
            Watched::waiting(&state_directory, &machines[1]),
        ];

        // When it was asked for, from the first call on: at first another process holds the lock.
        let begun = Instant::now();
        let asked = Cell::new(Vec::new());
        let power_on = |turn: &Stage| {
            assert_eq!(
                (turn.after.as_slice(), turn.names.as_slice()),
                (&["cp1".to_owned()][..], &["w1".to_owned()][..])
            );
            let mut times = asked.take();
            times.push(begun.elapsed());
            let is_first = times.len() == 1;
            asked.set(times);
            if is_first {
                return Ok(None);
            }
            Ok(Some(vec![switch_on(&machines[1], "kindling[0/7] w1: done (200.0 s)\n")]))
        };
        let (tell, answers) = channel();
        let api = std::thread::spawn(move || {
            tell.send(told(&["cp1"], &["cp1"])).expect("a listener");
            std::thread::sleep(Duration::from_secs(1));
            tell.send(told(&["cp1"], &[])).expect("a listener");
        });
        let waited = follow(
            &mut watched,
            &Silent,
            Inputs {
                answers,
                check: &mut || Some(Checked { verdict: Default::default(), nodes: Vec::new() }),
            },
            &mut Queue { turns, power_on: &power_on },
            Duration::from_secs(60),
            &Interrupts::catch(),
            &mut Screen::silent(),
        )
        .expect("nothing fails");
        api.join().expect("an API");
        assert_eq!(waited.verdict, Verdict::Ready);
        let asked = asked.take();
        assert_eq!(asked.len(), 2, "once more after the lock was held: {asked:?}");
        assert!(asked[0] >= Duration::from_millis(900), "a pod of cp1 was not Ready before: {asked:?}");
    }
}
