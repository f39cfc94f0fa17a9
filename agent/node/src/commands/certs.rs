//! Implements `kindling certs` and `kindling certs renew`.

use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use super::support::{failed, spec_here, wait_for_lock};
use crate::certs::renew::{RENEW_ENDED, Renewal};
use crate::system::certificates::list::{Entry, Renewer, entries};
use host::date;
use host::linux::Linux;
use model::paths::ROLE_FILE;
use model::status::exit;
use model::text::table;

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
#[group(id = "certs-options")]
pub struct Options {
    #[command(subcommand)]
    what: Option<What>,
    /// Exit with 1 where a certificate has fewer days left
    #[arg(long, default_value_t = 30)]
    days: i64,
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Renew those that are near their end, and restart what uses them (run by kindling-certs.timer)
    Renew {
        /// Renew when less than this part of a life is left, in percent
        #[arg(long, default_value_t = 33, value_parser = clap::value_parser!(u8).range(1..=99))]
        left: u8,
        /// Renew in any case
        #[arg(long)]
        now: bool,
        #[arg(default_value = ROLE_FILE)]
        role_file: PathBuf,
    },
}

pub fn run(options: &Options) -> u8 {
    match &options.what {
        Some(What::Renew { left, now, role_file }) => renew(role_file, *left, *now),
        None => show(options.days, options.json),
    }
}

fn show(threshold: i64, json: bool) -> u8 {
    let host = Linux::default();
    let now = date(&host);
    let list = entries(&host);
    if json {
        println!("{}", serde_json::to_string_pretty(&list).expect("the certificate list serializes to JSON"));
    } else if list.is_empty() {
        println!("no certificates on this node yet");
    } else {
        let row = |cells: [&str; 4]| cells.map(str::to_owned).to_vec();
        let mut rows = vec![row(["CERTIFICATE", "EXPIRES", "DAYS", "RENEWED BY"])];
        rows.extend(list.iter().map(|e| {
            let ends = e.ends.map_or("not a certificate".to_owned(), |e| e.date().to_string());
            let days = days(e, now).map_or("-".to_owned(), |d| d.to_string());
            row([&e.path, &ends, &days, e.renewed_by.how()])
        }));
        print!("{}", table(rows, 9));
    }
    let soon = |e: &&Entry| days(e, now).is_none_or(|d| d < threshold);
    let list: Vec<&Entry> = list.iter().filter(|e| e.renewed_by != Renewer::Nobody).filter(soon).collect();
    for entry in &list {
        match entry.ends {
            Some(ends) if ends > now => {
                eprintln!("kindling: {} expires in {} days", entry.path, (ends - now).whole_days());
            }
            _ => eprintln!("kindling: {entry}"),
        }
    }
    if list.is_empty() {
        return exit::DONE;
    }
    let remedy = if list.iter().any(|entry| entry.ends.is_some_and(|ends| ends <= now)) {
        RENEW_ENDED
    } else {
        "run `kindling certs renew` to renew now; check `journalctl -u kindling-certs` to see why automatic renewal did not happen"
    };
    eprintln!("  remedy: {remedy}");
    exit::FAILED
}

fn days(entry: &Entry, now: OffsetDateTime) -> Option<i64> {
    Some((entry.ends? - now).whole_days())
}

fn renew(role_file: &Path, left: u8, now: bool) -> u8 {
    let host = Linux::default();
    // Take the lock first, because a reset may be removing the files that are read next.
    let _lock = match wait_for_lock(&host, "certs renew") {
        Ok(lock) => lock,
        Err(error) => return failed(&error),
    };
    let spec = match spec_here(role_file, &host) {
        Ok(spec) => spec,
        Err(code) => return code,
    };
    let renewal = Renewal { host: &host, spec: &spec, left, now };
    match renewal.run(&mut |line| println!("waiting: {line}")) {
        Ok(done) => {
            println!("{done}");
            exit::DONE
        }
        Err(error) => failed(&error),
    }
}
