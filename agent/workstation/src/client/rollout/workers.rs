//! The value of `--workers`.

use std::str::FromStr;

use host::api::objects::Node;
use model::upgrade::{Plan, Ramp};

/// How many workers may change at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workers {
    Count(u16),
    /// The rollout starts with one worker, and doubles that number up to this share of all workers.
    Percent(u8),
}

impl FromStr for Workers {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = match text.strip_suffix('%') {
            Some(share) => share.parse().ok().filter(|it| (1..=100).contains(it)).map(Self::Percent),
            None => text.parse().ok().filter(|it| *it > 0).map(Self::Count),
        };
        parsed.ok_or("expected a number from 1 to 65535, or a percentage from 1% to 100%")
    }
}

impl Workers {
    /// A share is rounded down, to at least one worker.
    pub fn apply(self, plan: &mut Plan, nodes: &[Node]) {
        let workers = nodes.iter().filter(|it| !it.is_control_plane()).count();
        (plan.workers, plan.ramp) = match self {
            Self::Count(count) => (count.into(), None),
            Self::Percent(share) => (1, Some(Ramp::up_to(workers * usize::from(share) / 100))),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_or_a_share_is_accepted() {
        assert_eq!(["3", "100%"].map(str::parse), [Ok(Workers::Count(3)), Ok(Workers::Percent(100))]);
        for text in ["0", "0%", "101%", "%", "1.5%", "-1", "10 %", "65536"] {
            assert!(text.parse::<Workers>().is_err(), "{text}");
        }
    }
}
