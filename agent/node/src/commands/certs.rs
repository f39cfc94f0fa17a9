//! Implements `kindling certs` and `kindling certs renew`.

use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use time::OffsetDateTime;

use super::support::{RoleFileFlag, load_spec, require_node, wait_for_lock};
use crate::certs::renew::{EXPIRED_CERT_REMEDY, Renewal, due};
use crate::system::certificates::list::{Entry, Renewer, entries};
use crate::system::events;
use host::date;
use host::linux::Linux;
use model::error::{CliError, CliResult, Exit};
use model::paths::ROLE_FILE;
use model::text::{duration, table};

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
#[group(id = "certs-options")]
pub struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    /// Exit with code 1 if a certificate expires within this time
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = duration::parse)]
    expires_within: Duration,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Renew the certificates that expire soon, and restart the components that use them
    Renew(RenewOptions),
}

#[derive(Debug, clap::Args)]
struct RenewOptions {
    /// Renew a certificate if less than this percentage of its validity period remains
    #[arg(long, value_name = "PERCENT", default_value_t = crate::certs::DEFAULT_REMAINING_PERCENT, value_parser = clap::value_parser!(u8).range(1..=99))]
    remaining_percent: u8,
    /// Renew the control plane's certificates even if none expires soon
    #[arg(long)]
    force: bool,
    /// List the certificates that would be renewed; change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    role_file: RoleFileFlag,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    Valid,
    ExpiresSoon,
    Expired,
    NotYetValid,
    /// The file cannot be parsed as a certificate.
    Invalid,
}

/// One certificate in the output of `kindling certs --json`.
#[derive(Serialize)]
struct Record<'a> {
    #[serde(flatten)]
    entry: &'a Entry,
    state: State,
    /// Who or what is responsible for renewing the certificate, as a keyword such as `kubeadm`, `kubelet` or
    /// `operator`. The keywords are stable, so scripts can match them.
    renewer: &'static str,
}

impl<'a> Record<'a> {
    fn new(entry: &'a Entry, now: OffsetDateTime, soon: time::Duration) -> Self {
        let state = match entry.ends {
            None => State::Invalid,
            Some(ends) if ends <= now => State::Expired,
            Some(_) if entry.starts > Some(now) => State::NotYetValid,
            Some(ends) if ends - now < soon => State::ExpiresSoon,
            Some(_) => State::Valid,
        };
        Self { entry, state, renewer: entry.renewed_by.keyword() }
    }
}

const ON_WORKSTATION: &str =
    "on a workstation, run `kindling node certs` or `kindling node renew-certs NODE`";

pub fn run(options: &Options) -> CliResult {
    if let Some(Command::Renew(options)) = &options.command {
        return renew(options);
    }
    let seconds = options.expires_within.as_secs().try_into().unwrap_or(i64::MAX);
    show(time::Duration::seconds(seconds), options.json)
}

fn show(soon: time::Duration, json: bool) -> CliResult {
    let host = Linux::default();
    let now = date(&host);
    let list = entries(&host);
    if list.is_empty() {
        require_node(&host, Path::new(ROLE_FILE), ON_WORKSTATION)?;
    }
    let mut records: Vec<Record<'_>> = list.iter().map(|entry| Record::new(entry, now, soon)).collect();
    if json {
        println!(
            "{}",
            serde_json::to_string_pretty(&records).expect("the certificate list should serialize to JSON")
        );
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
    records.retain(|record| record.state != State::Valid && record.entry.renewed_by != Renewer::Never);
    if records.is_empty() {
        return Ok(Exit::Done);
    }
    let describe = |Record { entry, state, .. }: &Record<'_>| match days(entry, now) {
        Some(days) if *state == State::ExpiresSoon => format!("{} expires in {days} days", entry.path),
        _ => entry.describe(now),
    };
    let remedy = if records.iter().any(|record| record.entry.renewed_by == Renewer::Manual) {
        model::pki::renew::CA_REMEDY
    } else if records.iter().any(|record| matches!(record.state, State::Expired | State::NotYetValid)) {
        EXPIRED_CERT_REMEDY
    } else {
        "run `kindling node renew-certs NODE` on the workstation to renew the certificates now. To see why they were not renewed automatically, run `kindling node logs NODE --unit kindling-certs`"
    };
    Err(CliError::new(Exit::Failed, records.iter().map(describe).collect::<Vec<_>>().join("\n  "), remedy))
}

fn days(entry: &Entry, now: OffsetDateTime) -> Option<i64> {
    Some((entry.ends? - now).whole_days())
}

fn renew(options: &RenewOptions) -> CliResult {
    let host = Linux::default();
    let role_file = options.role_file.path();
    require_node(&host, role_file, ON_WORKSTATION)?;
    // Take the lock first, because a reset may be removing the files that are read next.
    let _lock = (!options.dry_run).then(|| wait_for_lock(&host, "certs renew")).transpose()?;
    let spec = load_spec(role_file, &host)?;
    if options.dry_run {
        let list = entries(&host);
        let mut due = due(&list, date(&host), options.remaining_percent);
        // kubeadm renews all of a control plane node's certificates together.
        if spec.control_plane().is_some() && (options.force || !due.is_empty()) {
            due = list
                .iter()
                .filter(|entry| {
                    matches!(entry.renewed_by, Renewer::Kubeadm | Renewer::Copy) || due.contains(entry)
                })
                .collect();
        }
        due.iter().for_each(|entry| println!("would renew {}", entry.path));
        println!("dry run: {} certificate(s) would be renewed; nothing was changed", due.len());
        return Ok(Exit::Done);
    }
    let renewal = Renewal {
        host: &host,
        spec: &spec,
        remaining_percent: options.remaining_percent,
        force: options.force,
    };
    let before = entries(&host);
    let summary = renewal.run(&mut |line| println!("waiting: {line}"));
    let summary = summary
        .inspect_err(|error| events::record(&host, &spec, "CertificateRenewalFailed", &error.cause))?;
    if entries(&host) != before {
        events::record(&host, &spec, "CertificatesRenewed", &summary);
    }
    println!("{summary}");
    Ok(Exit::Done)
}
