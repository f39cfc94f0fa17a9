//! Three control planes whose network, power and disks fail at random: whatever happens, no two clusters live at once.

use std::collections::{BTreeMap, BTreeSet};

use crate::random::Random;
use crate::support::{machine, run, spec};
use crate::sweep;
use host::fake::{Cut, Fake, Peer, control_plane};
use model::formation::{Formation, Voter, majority};
use model::paths::{FORMATION, JOINING, KUBEADM_TRACES, VOTES};
use model::role::NodeSpec;

struct Machine {
    host: Fake,
    /// The token of the cluster to which its etcd belongs.
    cluster: Option<String>,
}

impl Machine {
    fn new(n: usize, disk: usize) -> Self {
        let host = machine(&format!("cp{}", n + 1));
        host.put(VOTES, &serde_json::to_string(&Voter::new(format!("disk-{disk}"))).expect("JSON"));
        Self { host, cluster: None }
    }

    fn voter(&self) -> Voter {
        serde_json::from_str(&self.host.text(VOTES).expect("each disk has its votes")).expect("JSON")
    }

    fn has_traces(&self) -> bool {
        KUBEADM_TRACES.iter().any(|path| self.host.text(path).is_some())
    }
}

struct World {
    specs: Vec<NodeSpec>,
    machines: Vec<Machine>,
    disks: usize,
    /// The machines that are members of each cluster's etcd, by its token.
    members: BTreeMap<String, BTreeSet<usize>>,
}

impl World {
    fn new() -> Self {
        let specs = (1..=3).map(|n| {
            let mut spec = spec(&format!("cp{n}"));
            (spec.deadlines.cluster, spec.deadlines.kubeadm, spec.deadlines.ready) = (40, 40, 40);
            spec
        });
        let machines = (0..3).map(|n| Machine::new(n, n)).collect();
        Self { specs: specs.collect(), machines, disks: 3, members: BTreeMap::new() }
    }

    fn replace_disk(&mut self, n: usize) {
        self.machines[n] = Machine::new(n, self.disks);
        self.disks += 1;
    }

    /// The clusters whose etcd can have a majority.
    fn live(&self) -> Vec<String> {
        let has_majority = |(token, members): &(&String, &BTreeSet<usize>)| {
            let there = members.iter().filter(|n| self.machines[**n].cluster.as_ref() == Some(token)).count();
            there >= majority(members.len())
        };
        self.members.iter().filter(has_majority).map(|(token, _)| token.clone()).collect()
    }

    /// Lets the agent of one machine run, to which only these others answer.
    fn run(&mut self, n: usize, others: &[usize], cut: Option<(usize, Cut)>) {
        let live = self.live().pop();
        let host = &self.machines[n].host;
        host.voters.borrow_mut().clear();
        for (other, machine) in self.machines.iter().enumerate().filter(|(other, _)| *other != n) {
            let ip = control_plane(other as u8 + 1);
            host.voters.borrow_mut().insert(ip, machine.voter());
            let said = match others.contains(&other) {
                false => Peer::Silent,
                true if machine.has_traces() => Peer::Member,
                true => Peer::Fresh,
            };
            host.peers_say.borrow_mut().insert(ip, said);
        }
        let up = live
            .filter(|token| others.iter().any(|other| self.machines[*other].cluster.as_ref() == Some(token)));
        host.cluster_is_up.set(up.is_some());
        {
            let cluster = &mut *host.cluster.borrow_mut();
            cluster.made_by = up.as_ref().map(|_| "another".to_owned());
            cluster.made_with = up.clone().unwrap_or_default();
            let member = |n: &usize| (format!("cp{}", n + 1), format!("https://10.0.0.{}:2380", n + 11));
            cluster.members = up.iter().flat_map(|token| &self.members[token]).map(member).collect();
        }
        if let Some((effect, cut)) = cut {
            host.cut_power_at(effect, cut);
        }
        run(&self.specs[n], host);
        host.boot();
        let heard = host.voters.borrow().clone();
        let begun = host.text(FORMATION).map(|text| serde_json::from_str::<Formation>(&text).expect("JSON"));
        let has_joined = host.text(JOINING).is_some_and(|stage| stage == "member\n");
        for other in others {
            let voter = &heard[&control_plane(*other as u8 + 1)];
            self.machines[*other].host.put(VOTES, &serde_json::to_string(voter).expect("JSON"));
        }
        if self.machines[n].host.text(VOTES).is_none() {
            // Its etcd had lost its data, so it takes part as a new disk from now on.
            let voter = Voter::new(format!("disk-{}", self.disks));
            self.machines[n].host.put(VOTES, &serde_json::to_string(&voter).expect("JSON"));
            self.machines[n].cluster = None;
            self.disks += 1;
        }
        if let Some(formation) = begun {
            let seats = formation.seats.keys().map(|ip| usize::from(ip.octets()[3] - 11)).collect();
            self.members.entry(formation.token.clone()).or_insert(seats);
            self.machines[n].cluster = Some(formation.token);
        } else if let Some(token) = up.filter(|_| has_joined) {
            self.members.entry(token.clone()).or_default().insert(n);
            self.machines[n].cluster = Some(token);
        }
    }
}

#[test]
fn whatever_fails_no_two_clusters_live_at_once() {
    let mut formed = 0;
    for seed in sweep::points("seeds").take_while(|seed| *seed <= 200) {
        let (mut random, mut world) = (Random::new(seed as u64), World::new());
        for step in 0..10 {
            let n = random.below(3);
            if random.below(6) == 0 {
                world.replace_disk(n);
            }
            let others: Vec<usize> = (0..3).filter(|other| *other != n && random.below(3) > 0).collect();
            let cut = [Cut::Before, Cut::Half, Cut::After][random.below(3)];
            let cut = (random.below(2) == 0).then(|| (1 + random.below(90), cut));
            world.run(n, &others, cut);
            let live = world.live();
            assert!(live.len() < 2, "seed {seed}, step {step}: {live:?} of {:?}", world.members);
        }
        // All is well again, but for disks that are gone.
        for n in [0, 1, 2, 0, 1, 2] {
            let others: Vec<usize> = (0..3).filter(|other| *other != n).collect();
            world.run(n, &others, None);
            assert!(world.live().len() < 2, "seed {seed}, at last: {:?}", world.members);
        }
        formed += world.live().len();
    }
    assert!(formed > if sweep::is_sampled() { 0 } else { 150 }, "only {formed} seeds ended with a cluster");
}
