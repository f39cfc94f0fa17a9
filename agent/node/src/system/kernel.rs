//! Checks the kernel of a node that is a container, and therefore does not run the image's kernel.

use super::facts::IN_CONTAINER;
use super::files;
use host::{Command, Host, may_exist};
use model::file_spec::FileSpec;
use model::paths::NO_NFT_QUEUE;

const QUEUE_RULE: &str =
    "add table inet kindling; add chain inet kindling probe; add rule inet kindling probe queue";

/// Leaves a marker file for the node API, whose sandbox has no access to nftables.
pub fn record_missing_features(host: &dyn Host) {
    // The kernel validates a checked rule without keeping it, and rejects an unknown expression with ENOENT.
    let lacks_queue = may_exist(host, IN_CONTAINER)
        && host
            .run(&Command::query("nft", ["--check", QUEUE_RULE]))
            .is_err_and(|error| error.output().is_some_and(|it| it.stderr.contains("No such file")));
    if lacks_queue && let Err(error) = files::write(host, &FileSpec::public(NO_NFT_QUEUE, "")) {
        log::warn!("cannot record that the kernel lacks nft_queue: {}", error.cause);
    }
}
