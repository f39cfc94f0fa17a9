//! Limits the concurrent requests to the node API.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::node_api::Refusal;
use model::node_api::operator::Access;

/// The limit on the concurrent requests of each [`Pool`]. All pools together leave connections for new clients.
pub const MAX_REQUESTS_PER_POOL: usize = 12;
/// For how long a follower keeps its slot in a full pool.
const MIN_FOLLOW_TIME: Duration = Duration::from_secs(60);

/// Requests compete only within their pool, so neither viewers nor log streams can block an administrator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    Role(Access),
    /// Log requests that end with the existing lines.
    Logs,
    /// A follower never finishes. If its client is suspended, the socket buffers accept a quiet log for days, so the
    /// node cannot tell it from a reading one. A new follower therefore replaces the oldest.
    Followers,
}

/// The requests that are being served.
#[derive(Default)]
pub struct Running {
    /// The pool and the start of each request, by ascending ID.
    requests: BTreeMap<u64, (Pool, Instant)>,
    last_id: u64,
}

impl Running {
    /// Returns the new request's ID.
    pub fn add(&mut self, pool: Pool, now: Instant) -> Result<u64, Refusal> {
        let others = Vec::from_iter(self.requests.iter().filter(|(_, it)| it.0 == pool));
        if others.len() >= MAX_REQUESTS_PER_POOL {
            let (&oldest, &(_, start)) = others[0];
            if pool != Pool::Followers || now.duration_since(start) < MIN_FOLLOW_TIME {
                let (what, remedy) = match pool {
                    Pool::Role(_) => ("requests of this role", "wait for one of them to finish, then retry"),
                    Pool::Logs => ("log streams", "wait for one of them to finish, then retry"),
                    Pool::Followers => ("log streams with --follow", "omit --follow, or retry in a minute"),
                };
                let cause = format!("the node is already serving {MAX_REQUESTS_PER_POOL} {what}");
                return Err(Refusal::new(429, cause, remedy));
            }
            self.remove(oldest);
        }
        self.last_id += 1;
        self.requests.insert(self.last_id, (pool, now));
        Ok(self.last_id)
    }

    /// Fails if a newer follower has replaced this request.
    pub fn check(&self, id: u64) -> Result<(), Refusal> {
        if self.requests.contains_key(&id) {
            return Ok(());
        }
        let cause =
            format!("a new follower has replaced this one, which was the oldest of {MAX_REQUESTS_PER_POOL}");
        Err(Refusal::new(429, cause, "repeat the command"))
    }

    pub fn remove(&mut self, id: u64) {
        self.requests.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_follower_loses_its_slot() {
        let (mut running, start) = (Running::default(), Instant::now());
        let mut fill = |pool| [(); MAX_REQUESTS_PER_POOL].map(|()| running.add(pool, start).ok().unwrap());
        let (followers, _) = (fill(Pool::Followers), fill(Pool::Logs));
        assert!(running.add(Pool::Followers, start + MIN_FOLLOW_TIME / 2).is_err());
        assert!(running.add(Pool::Logs, start + MIN_FOLLOW_TIME).is_err());
        assert!(running.add(Pool::Followers, start + MIN_FOLLOW_TIME).is_ok());
        assert!(running.check(followers[0]).is_err() && running.check(followers[1]).is_ok());
    }
}
