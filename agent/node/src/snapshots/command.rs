//! `kindling snapshot` and `kindling restore`.

use std::path::{Path, PathBuf};

use super::afterwards::{Unseen, apply_again};
use super::copy::copy;
use super::list::all;
use super::restore::Restore;
use super::take::Taking;
use crate::agent::{failed, lock, lock_in_turn, spec_here};
use host::error::StepError;
use host::exists;
use host::linux::Linux;
use model::paths::ROLE_FILE;
use model::role::NodeSpec;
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

#[derive(Debug, clap::Args)]
#[group(id = "restore-options")]
pub struct RestoreOptions {
    /// A snapshot of `kindling snapshot list`, or a file that `etcdctl snapshot save` wrote
    snapshot: PathBuf,
    /// Do it; without this only print what would be done
    #[arg(long)]
    yes: bool,
    #[arg(long, default_value = ROLE_FILE)]
    role_file: PathBuf,
}

impl Now {
    /// Takes a snapshot of this machine's member of etcd.
    pub fn run(&self) -> u8 {
        now(&self.role_file, self.if_due)
    }
}

fn now(role_file: &Path, if_due: bool) -> u8 {
    let host = Linux::default();
    let _lock = match lock_in_turn(&host, "snapshot now") {
        Ok(lock) => lock,
        Err(error) => return failed(&error),
    };
    let spec = match spec_here(role_file, &host) {
        Ok(spec) => spec,
        Err(code) => return code,
    };
    let taking = Taking { host: &host, spec: &spec };
    let taken = match if_due.then(|| Ok(taking.is_due()? || taking.is_wanted())).transpose() {
        Ok(Some(false)) => Ok(None),
        Ok(_) => taking.take().map(Some),
        Err(error) => Err(error),
    };
    match &taken {
        Ok(Some(snapshot)) => println!("{snapshot}"),
        Ok(None) => println!("no snapshot is due"),
        Err(error) => return failed(error),
    }
    // The timer tries again in an hour what is not copied by then.
    let copied = copy(&host, &spec);
    if let (Ok(count @ 1..), Some(target)) = (&copied, spec.snapshots.target()) {
        println!("{count} copied into {target}");
    }
    if (matches!(taken, Ok(Some(_))) || matches!(copied, Ok(1..)))
        && let Err(error) = taking.announce()
    {
        eprintln!("kindling: the cluster does not know of it: {error}");
    }
    copied.map_or_else(|error| failed(&error), |_| exit::DONE)
}

/// Lists the snapshots on this machine.
pub fn show(json: bool) -> u8 {
    let list = match all(&Linux::default()) {
        Ok(list) => list,
        Err(error) => return failed(&error),
    };
    if json {
        println!(
            "{}",
            serde_json::to_string_pretty(&list).expect("snapshots have only types that JSON knows")
        );
    } else if list.is_empty() {
        println!("there is no snapshot on this machine");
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

/// Without `--yes` it only prints what would be done.
pub fn restore(options: &RestoreOptions) -> u8 {
    let host = Linux::default();
    if matches!(exists(&host, &options.role_file), Ok(false)) {
        return failed(&StepError::lasting(
            format!("this machine is of no cluster: it has no {}", options.role_file.display()),
            "bring the snapshot to a control plane, or to a machine of an external etcd, and run the command there",
        ));
    }
    let spec = match spec_here(&options.role_file, &host) {
        Ok(spec) => spec,
        Err(code) => return code,
    };
    let restore = Restore { host: &host, spec: &spec, snapshot: &options.snapshot };
    if !options.yes {
        return match restore.plan() {
            Ok(plan) => {
                println!("{plan}nothing was done: add --yes to do it");
                exit::USAGE
            }
            Err(error) => failed(&error),
        };
    }
    let Some(lock) = lock("restore") else { return exit::FAILED };
    let restored = restore.run(&mut |line| println!("waiting: {line}"));
    drop(lock);
    match restored.and_then(|()| apply_again(&host, &spec)) {
        Ok(()) => {
            println!(
                "{} is back, with {} as its only member of etcd: power the others on with new disks",
                spec.cluster, spec.name
            );
            exit::DONE
        }
        Err(error) => failed(&error),
    }
}

/// Starts this node's programs anew if another machine has restored the cluster. Returns the exit code, or `None` where none has.
pub fn after_a_restore(host: &Linux, spec: &NodeSpec) -> Option<u8> {
    let restore = match Unseen::look(host, spec) {
        Ok(unseen) => unseen?,
        Err(error) => return Some(failed(&error)),
    };
    let Some(lock) = lock("restore") else { return Some(exit::FAILED) };
    let started = restore.start_anew();
    drop(lock);
    Some(started.and_then(|()| apply_again(host, spec)).map_or_else(|error| failed(&error), |()| exit::DONE))
}
