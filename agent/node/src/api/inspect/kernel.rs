//! Checks the kernel of a node that is a container, and therefore does not run the image's kernel.

use super::QUERY_TIMEOUT;
use crate::system::facts::IN_CONTAINER;
use host::{Command, Host, readable_text};

const QUEUE_RULE: &str = "add table inet kindling-probe; add chain inet kindling-probe probe; add rule inet kindling-probe probe queue";

/// The kernel validates a checked rule without keeping it, and rejects an unknown expression with ENOENT.
pub fn lacks_nft_queue(host: &dyn Host) -> bool {
    let check = || host.run(&Command::query("nft", ["--check", QUEUE_RULE]).timeout(QUERY_TIMEOUT));
    readable_text(host, IN_CONTAINER).is_some()
        && check().is_err_and(|error| error.output().is_some_and(|it| it.stderr.contains("No such file")))
}
