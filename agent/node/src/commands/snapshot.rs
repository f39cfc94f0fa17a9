//! Implements `kindling snapshot now` and `kindling snapshot list` on a node.

use std::path::Path;

use super::support::{RoleFileFlag, load_spec, require_node, wait_for_lock};
use crate::backup::copy::copy;
use crate::backup::defragment;
use crate::rollout::state::upgrade_state;
use crate::system::events;
use crate::system::health::backups;
use crate::system::snapshots::list::{Snapshot, all};
use crate::system::snapshots::member::Member;
use crate::system::snapshots::replaced;
use crate::system::snapshots::take::Snapshotter;
use host::linux::Linux;
use model::error::{CliResult, Diagnostic, Exit};
use model::paths::ROLE_FILE;
use model::text::output::DRY_RUN;
use model::text::table;
use model::upgrade::Phase;

const ON_WORKSTATION: &str =
    "on a workstation, run the command in the directory that contains cluster.toml, or pass --kubeconfig";

#[derive(Debug, clap::Args)]
#[group(id = "snapshot-now")]
pub struct Now {
    /// On a node: take a snapshot only if one is due according to `snapshots.every_hours`, and defragment etcd if needed
    #[arg(long)]
    if_due: bool,
    #[command(flatten)]
    role_file: RoleFileFlag,
}

impl Now {
    /// Returns the name of a flag that the user passed and that is valid only on a node: `--role-file` or `--if-due`.
    /// Returns `None` if the user passed neither flag.
    pub fn node_flag(&self) -> Option<&'static str> {
        self.role_file.explicit_path().map(|_| "--role-file").or(self.if_due.then_some("--if-due"))
    }

    /// Takes a snapshot of this node's etcd member. Then copies the snapshot to each configured destination: an S3
    /// bucket, a backup directory or both.
    pub fn run(&self, dry_run: bool, json: bool) -> CliResult {
        let host = Linux::default();
        let print = |line: &str| if json { eprintln!("{line}") } else { println!("{line}") };
        let finish = |snapshot: Option<Snapshot>| {
            if json {
                println!(
                    "{:#}",
                    serde_json::json!({ "version": 1, "dry_run": dry_run, "snapshot": snapshot })
                );
            }
            Ok(Exit::Done)
        };
        require_node(&host, self.role_file.path(), ON_WORKSTATION)?;
        let lock = (!dry_run).then(|| wait_for_lock(&host, "snapshot now")).transpose()?;
        let spec = load_spec(self.role_file.path(), &host)?;
        let snapshotter = Snapshotter { host: &host, spec: &spec };
        let takes = !self.if_due || snapshotter.is_due()? || snapshotter.is_requested();
        let mut taken = Ok(None);
        if !takes {
            print("no snapshot is due");
        } else if dry_run {
            let status = Member::local(&host, &spec)?.status(&host)?;
            print(&format!("would take a snapshot of up to {} MiB", status.bytes.div_ceil(1 << 20)));
        } else {
            taken = snapshotter.take().map(|snapshot| {
                print(&snapshot.to_string());
                events::record(&host, &spec, "SnapshotTaken", &format!("took the snapshot {snapshot}"));
                Some(snapshot)
            });
        }
        if dry_run {
            print(DRY_RUN);
            return finish(None);
        }
        // An upload can take hours, and must not delay an upgrade or a certificate renewal.
        drop(lock);
        if !takes && let Err(error) = snapshotter.check_newest() {
            eprintln!("kindling: {}", error.with_remedy());
        }
        // Defragment even if the snapshot failed: a smaller database may fit on the disk next time.
        let is_upgrading = || upgrade_state(&host, &spec).is_some_and(|state| state.phase == Phase::Running);
        if self.if_due
            && let Err(error) = defragment::run(&host, &spec, &is_upgrading, &mut |line| print(line))
        {
            eprintln!("kindling: {}", error.with_remedy());
        }
        let snapshot = taken.inspect_err(|error| {
            events::record(&host, &spec, "SnapshotFailed", &error.cause);
            backups::record(&host, Some(error));
        })?;
        // If a copy fails, the timer retries it in an hour.
        let copied = copy(&host, &spec);
        backups::record(&host, copied.as_ref().err());
        if let (Ok(count @ 1..), Some(target)) = (&copied, spec.snapshots.target()) {
            print(&format!("copied {count} snapshot(s) to {target}"));
        }
        if (takes || matches!(copied, Ok(1..)))
            && let Err(error) = snapshotter.annotate_node()
        {
            eprintln!("kindling: cannot record the etcd snapshot in this Node's annotations: {error}");
        }
        copied?;
        finish(snapshot)
    }
}

/// Lists the snapshots on this node.
pub fn show(json: bool) -> CliResult {
    let host = Linux::default();
    let list = [replaced::snapshots(&host)?, all(&host)?].concat();
    // A node that was reset has no role file, but may still have snapshots.
    if list.is_empty() {
        require_node(&host, Path::new(ROLE_FILE), ON_WORKSTATION)?;
    }
    if json {
        println!(
            "{}",
            serde_json::to_string_pretty(&list).expect("the snapshot list should serialize to JSON")
        );
    } else if list.is_empty() {
        println!("no snapshots on this node");
    } else {
        let row = |cells: [&str; 6]| cells.map(str::to_owned).to_vec();
        let mut rows = vec![row(["SNAPSHOT", "TAKEN", "REVISION", "MIB", "KUBERNETES", "NOTE"])];
        rows.extend(list.iter().map(|snapshot| {
            let (folder, record) = (snapshot.directory.display().to_string(), &snapshot.record);
            let size = (record.bytes >> 20).to_string();
            let note = if snapshot.pre_upgrade {
                "pre-upgrade"
            } else if snapshot.replaced {
                "replaced"
            } else {
                ""
            };
            row([
                &folder,
                &record.taken.to_string(),
                &record.revision.to_string(),
                &size,
                &record.kubernetes,
                note,
            ])
        }));
        print!("{}", table(rows, 9));
    }
    Ok(Exit::Done)
}
