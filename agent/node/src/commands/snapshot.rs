//! Implements `kindling snapshot now` and `kindling snapshot list` on a node.

use std::path::{Path, PathBuf};

use super::support::{failed, spec_here, wait_for_lock};
use crate::backup::copy::copy;
use crate::system::snapshots::list::all;
use crate::system::snapshots::take::Snapshotter;
use host::linux::Linux;
use model::paths::ROLE_FILE;
use model::status::exit;
use model::text::table;

#[derive(Debug, clap::Args)]
#[group(id = "snapshot-now")]
pub struct Now {
    /// Only if the newest one is as old as `[snapshots] every_hours` says (run by kindling-snapshot.timer)
    #[arg(long)]
    if_due: bool,
    #[arg(default_value = ROLE_FILE)]
    role_file: PathBuf,
}

impl Now {
    /// Takes a snapshot of the local etcd member. Returns the exit code.
    pub fn run(&self) -> u8 {
        now(&self.role_file, self.if_due)
    }
}

fn now(role_file: &Path, if_due: bool) -> u8 {
    let host = Linux::default();
    let _lock = match wait_for_lock(&host, "snapshot now") {
        Ok(lock) => lock,
        Err(error) => return failed(&error),
    };
    let spec = match spec_here(role_file, &host) {
        Ok(spec) => spec,
        Err(code) => return code,
    };
    let snapshotter = Snapshotter { host: &host, spec: &spec };
    let taken = match if_due.then(|| Ok(snapshotter.is_due()? || snapshotter.is_wanted())).transpose() {
        Ok(Some(false)) => Ok(None),
        Ok(_) => snapshotter.take().map(Some),
        Err(error) => Err(error),
    };
    match &taken {
        Ok(Some(snapshot)) => println!("{snapshot}"),
        Ok(None) => println!("no snapshot is due"),
        Err(error) => return failed(error),
    }
    // If a copy fails, the timer retries it in an hour.
    let copied = copy(&host, &spec);
    if let (Ok(count @ 1..), Some(target)) = (&copied, spec.snapshots.target()) {
        println!("copied {count} snapshot(s) to {target}");
    }
    if (matches!(taken, Ok(Some(_))) || matches!(copied, Ok(1..)))
        && let Err(error) = snapshotter.announce()
    {
        eprintln!("kindling: cannot record the snapshot in the cluster: {error}");
    }
    copied.map_or_else(|error| failed(&error), |_| exit::DONE)
}

/// Lists the snapshots on this node.
pub fn show(json: bool) -> u8 {
    let list = match all(&Linux::default()) {
        Ok(list) => list,
        Err(error) => return failed(&error),
    };
    if json {
        println!("{}", serde_json::to_string_pretty(&list).expect("the snapshot list serializes to JSON"));
    } else if list.is_empty() {
        println!("no snapshots on this node");
    } else {
        let row = |cells: [&str; 5]| cells.map(str::to_owned).to_vec();
        let mut rows = vec![row(["SNAPSHOT", "TAKEN", "REVISION", "MIB", "KUBERNETES"])];
        rows.extend(list.iter().map(|snapshot| {
            let (folder, record) = (snapshot.folder.display().to_string(), &snapshot.record);
            let size = (record.bytes >> 20).to_string();
            row([&folder, &record.taken.to_string(), &record.revision.to_string(), &size, &record.kubernetes])
        }));
        print!("{}", table(rows, 9));
    }
    exit::DONE
}
