//! Reconstructs the periods of VIP ownership from the nodes' logs.

use super::{Hold, HoldEnd};
use model::status::VipMove;

/// Turns each node's transitions into periods. `boots` returns a node's boot times, and `end` is the end of the
/// records.
pub fn holds(moves: &[(String, Vec<VipMove>)], boots: impl Fn(&str) -> Vec<f64>, end: f64) -> Vec<Hold> {
    let mut holds = Vec::new();
    for (node, moves) in moves {
        let mut since: Option<f64> = None;
        let mut boots = boots(node);
        boots.sort_by(f64::total_cmp);
        // A booting node does not own the VIP, whatever it logged before the power cut.
        let boot_after = |from: f64| boots.get(boots.partition_point(|boot| *boot <= from)).copied();
        let push = |from: f64, to: f64, end: HoldEnd| match boot_after(from) {
            Some(boot) if boot < to || end == HoldEnd::Open => {
                Hold { node: node.clone(), from, to: boot, end: HoldEnd::Taken }
            }
            _ => Hold { node: node.clone(), from, to, end },
        };
        for step in moves {
            match (since, step.holds) {
                (None, true) => since = Some(step.at),
                (Some(from), false) => {
                    holds.push(push(from, step.at, HoldEnd::GivenUp));
                    since = None;
                }
                // Two acquisitions without a release mean that the node's power was cut.
                (Some(from), true) => {
                    holds.push(push(from, step.at, HoldEnd::Taken));
                    since = Some(step.at);
                }
                (None, false) => {}
            }
        }
        if let Some(from) = since {
            holds.push(push(from, end, HoldEnd::Open));
        }
    }
    holds.sort_by(|a, b| a.from.total_cmp(&b.from));
    // A node that never logged a release lost the VIP, at the latest, when another node acquired it.
    let mut next: Option<f64> = None;
    for n in (0..holds.len()).rev() {
        if let Some(after) = holds.get(n + 1).filter(|after| after.node != holds[n].node) {
            next = Some(after.from);
        }
        if let Some(next) = next.filter(|next| holds[n].end != HoldEnd::GivenUp && *next < holds[n].to) {
            (holds[n].to, holds[n].end) = (next, HoldEnd::Taken);
        }
    }
    holds
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moves(list: &[(f64, bool)]) -> Vec<VipMove> {
        list.iter().map(|(at, holds)| VipMove { at: *at, up: *at, holds: *holds }).collect()
    }

    #[test]
    fn a_holder_whose_power_was_cut_held_it_until_another_took_it() {
        let all = [
            ("a".to_owned(), moves(&[(10.0, true), (90.0, true)])),
            ("b".to_owned(), moves(&[(40.0, true), (89.5, false)])),
        ];
        let holds = holds(&all, |_| Vec::new(), 100.0);
        let list: Vec<_> = holds.iter().map(|h| (h.node.as_str(), h.from, h.to, h.end)).collect();
        assert_eq!(
            list,
            [
                ("a", 10.0, 40.0, HoldEnd::Taken),
                ("b", 40.0, 89.5, HoldEnd::GivenUp),
                ("a", 90.0, 100.0, HoldEnd::Open)
            ]
        );
    }

    #[test]
    fn a_machine_that_boots_holds_nothing() {
        let all = [("a".to_owned(), moves(&[(10.0, true)]))];
        let holds = holds(&all, |_| vec![1.0, 50.0], 100.0);
        assert_eq!((holds[0].to, holds[0].end), (50.0, HoldEnd::Taken));
    }
}
