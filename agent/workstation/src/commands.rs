//! The workstation's commands: they print, and return the exit code.

use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use crate::cluster_file::{self, Cluster};
use crate::endpoint::{self, Answer};
use crate::secrets::sealed::SecretsFile;
use crate::secrets::{Expired, Secrets};
use crate::seeds::existing;
use crate::seeds::hypervisor::Target;
use crate::token::{self, ApiAccess, TokenError};
use host::kube::KubeError;
use model::role::types::Timestamp;
use model::role::{NodeSpec, RoleFile};
use model::status::exit;
use model::text::input::{Report, Source};

fn fail(error: &dyn std::fmt::Display) -> u8 {
    eprintln!("kindling: {error}");
    exit::CONFIG
}

/// Prints a whole report, so that all errors can be corrected at once.
fn reject(report: &Report) -> u8 {
    eprintln!("{report}");
    exit::CONFIG
}

fn warn(report: &Report) {
    if !report.problems.is_empty() {
        eprintln!("{report}");
    }
}

pub fn new(folder: &Path, example: Option<&str>, recipients: &[String], files: &[PathBuf]) -> u8 {
    let recipients = match crate::secrets::sealed::recipients(recipients, files) {
        Ok(recipients) => recipients,
        Err(report) => return reject(&report),
    };
    match crate::secrets::new::create_for(folder, example, recipients, OffsetDateTime::now_utc()) {
        Ok(paths) => {
            for path in &paths {
                println!("wrote {}", path.display());
            }
            println!(
                "next: edit cluster.toml, then run `kindling render` in the same directory; keep the secrets safe and private"
            );
            exit::DONE
        }
        Err(error) => fail(&error),
    }
}

pub fn renew(secrets: &SecretsFile) -> u8 {
    match crate::secrets::new::renew(secrets, OffsetDateTime::now_utc()) {
        Ok(()) => {
            println!("renewed the bootstrap token and the admin certificate in {}", secrets.path().display());
            exit::DONE
        }
        Err(error) => fail(&error),
    }
}

pub fn rotate(secrets: &SecretsFile) -> u8 {
    match crate::secrets::new::rotate(secrets, OffsetDateTime::now_utc()) {
        Ok(()) => {
            println!(
                "rotated the bootstrap token, the admin certificate, the VRRP password and the HAProxy stats password in {}\n\
                 the CAs and the service account keys are unchanged, so a running cluster keeps working\n\
                 next: run `kindling render`. A node uses the new passwords after it reboots with its new seed. Until then, old and\n\
                 new passwords can coexist: VRRP version 3 sends no password, and each HAProxy checks only its own stats password",
                secrets.path().display()
            );
            exit::DONE
        }
        Err(error) => fail(&error),
    }
}

pub fn recover(from: &Path, secrets: &Path, recipients: &[String], files: &[PathBuf]) -> u8 {
    let recipients = match crate::secrets::sealed::recipients(recipients, files) {
        Ok(recipients) => recipients,
        Err(report) => return reject(&report),
    };
    match crate::secrets::recover::recover(from, secrets, recipients, OffsetDateTime::now_utc()) {
        Ok(path) => {
            println!(
                "wrote {} with the CAs and the service account key from {}\n\
                 generated a new bootstrap token and a new admin certificate\n\
                 next: back up the file, then run `kindling check cluster.toml --secrets {0}` to find missing passwords",
                path.display(),
                from.display()
            );
            exit::DONE
        }
        Err(error) => fail(&error),
    }
}

/// Both files, or the exit code after every error in both was printed.
fn load(cluster_file: &Path, secrets_file: &SecretsFile) -> Result<(Cluster, Secrets), u8> {
    load_with(cluster_file, secrets_file, Expired::Refused)
}

pub(crate) fn load_with(
    cluster_file: &Path,
    secrets_file: &SecretsFile,
    expired: Expired,
) -> Result<(Cluster, Secrets), u8> {
    let cluster = cluster_file::load(cluster_file);
    let known = cluster.as_ref().ok().map(|(cluster, _)| cluster);
    let secrets = Secrets::load_with(secrets_file, known, OffsetDateTime::now_utc(), expired);
    match (cluster, secrets) {
        (Ok((cluster, warnings)), Ok((secrets, more))) => {
            warn(&warnings);
            warn(&more);
            Ok((cluster, secrets))
        }
        (cluster, secrets) => {
            for report in [cluster.err(), secrets.err()].into_iter().flatten() {
                reject(&report);
            }
            Err(exit::CONFIG)
        }
    }
}

/// The checks that keep `render` from mixing up two cluster identities.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdentityCheck {
    SeedsAndEndpoint,
    /// `--no-endpoint-check`.
    Seeds,
    /// `--new-cluster`: nothing is refused, and seeds of another identity move to a backup.
    NewCluster,
}

pub fn render(
    cluster_file: &Path,
    secrets_file: &SecretsFile,
    out: &Path,
    node: Option<&str>,
    target: Option<Target>,
    access: &ApiAccess,
    check: IdentityCheck,
) -> u8 {
    // For a single node the cluster may make the token.
    let expired = if node.is_some() { Expired::Token } else { Expired::Refused };
    let (cluster, secrets) = match load_with(cluster_file, secrets_file, expired) {
        Ok(both) => both,
        Err(code) => return code,
    };
    let only = match node.map(|name| cluster.named(name)).transpose() {
        Ok(only) => only,
        Err(error) => return fail(&error),
    };
    // Before the cluster is contacted: a refused render creates no token.
    let made = check_seeds(&secrets, out, check).and_then(|()| match only {
        Some(node) if node.role.runs_kubelet() => token_for(&cluster, &secrets, node, access, check),
        _ => check_endpoint(&cluster, &secrets, access, check).map(|()| None),
    });
    let made = match made {
        Ok(made) => made,
        Err(code) => return code,
    };
    let secrets = match made {
        Some(made) => secrets.with_token(made.token, made.expires),
        None => secrets,
    };
    let written = match target {
        Some(target) => crate::seeds::hypervisor::all(&cluster, &secrets, out, node, target),
        None => crate::seeds::all(&cluster, &secrets, out, node),
    };
    match written {
        Ok(written) => {
            for file in &written {
                println!("{} {}", if file.changed { "wrote    " } else { "unchanged" }, file.path.display());
            }
            exit::DONE
        }
        Err(error) => fail(&error),
    }
}

fn check_seeds(secrets: &Secrets, out: &Path, check: IdentityCheck) -> Result<(), u8> {
    let Err(error) = existing::check(out, &secrets.identity()) else { return Ok(()) };
    if check != IdentityCheck::NewCluster {
        return Err(fail(&error));
    }
    let backup = existing::move_to_backup(out, OffsetDateTime::now_utc()).map_err(|error| fail(&error))?;
    println!(
        "moved     the previous seeds to {}; they may be the last copy of that cluster's keys",
        backup.display()
    );
    Ok(())
}

fn check_endpoint(
    cluster: &Cluster,
    secrets: &Secrets,
    access: &ApiAccess,
    check: IdentityCheck,
) -> Result<(), u8> {
    if check != IdentityCheck::SeedsAndEndpoint {
        return Ok(());
    }
    let at = token::address(cluster, access).map_err(|error| fail(&error))?;
    match endpoint::probe(&at, &secrets.ca.certificate) {
        Answer::Unreachable | Answer::SameCa => Ok(()),
        Answer::OtherCa => Err(other_cluster_at(&at)),
        Answer::Stalled => Err(fail(&format!(
            "cannot determine which cluster runs at {at}: the TLS handshake timed out; nothing was written\n  \
             remedy: try again, or add --no-endpoint-check"
        ))),
    }
}

fn other_cluster_at(at: &str) -> u8 {
    fail(&format!(
        "the server at {at} does not belong to this cluster: the CA in the secrets file did not sign its certificate; \
         nothing was written\n  \
         remedy: to manage the cluster at that address, restore its secrets.toml from a backup or with `kindling secrets \
         recover`. To replace it with a new cluster, render all seeds with --new-cluster. If the address is an unrelated \
         server on this workstation's network, add --no-endpoint-check"
    ))
}

/// Creates a token in the running cluster. `None` if the cluster is unreachable and the token in the secrets file is still valid.
fn token_for(
    cluster: &Cluster,
    secrets: &Secrets,
    node: &cluster_file::Node,
    access: &ApiAccess,
    check: IdentityCheck,
) -> Result<Option<token::Created>, u8> {
    let now = OffsetDateTime::now_utc();
    let error = match token::create(cluster, secrets, access, now) {
        Ok(made) => {
            println!(
                "token     {} created in the cluster, expires at {}",
                made.token.id(),
                Timestamp(made.expires)
            );
            if cluster.vip_holders().any(|holder| holder.name == node.name)
                && cluster.vip_holders().count() > 1
            {
                println!(
                    "note      if {} is a new VRRP peer, it joins the cluster but cannot own the VIP until the other VRRP peers also have new seeds",
                    node.name
                );
            }
            return Ok(Some(made));
        }
        Err(error) => error,
    };
    match &error {
        TokenError::Untrusted { at, .. } if check == IdentityCheck::SeedsAndEndpoint => {
            return Err(other_cluster_at(at));
        }
        // TLS rejects a certificate's dates before it checks the issuer.
        TokenError::Silent { source: KubeError::Ended { .. } | KubeError::Clock { .. }, .. } => {
            check_endpoint(cluster, secrets, access, check)?;
        }
        _ => {}
    }
    let again = "run `kindling render` on a host that can reach the API server, or pass a reachable address with --server or --kubeconfig";
    if *access != ApiAccess::Endpoint {
        return Err(fail(&format!("{error}\n  remedy: {again}")));
    }
    match secrets.token_expires(cluster) {
        Some(end) if end <= now => Err(fail(&format!(
            "{error}; the bootstrap token in the secrets file expired at {}\n  remedy: {again}; if the cluster has never been bootstrapped, run `kindling new --renew`",
            Timestamp(end)
        ))),
        end => {
            let life = end
                .map_or_else(|| "never expires".to_owned(), |end| format!("expires at {}", Timestamp(end)));
            eprintln!(
                "kindling: {error}\n  the seed of {} uses the bootstrap token from the secrets file, which {life}; if the cluster is already bootstrapped, {again}",
                node.name
            );
            Ok(None)
        }
    }
}

pub fn check(files: &[PathBuf], secrets: Option<&SecretsFile>, json: bool) -> u8 {
    let mut reports = Vec::new();
    let mut last = None;
    for file in files {
        if is_role_file(file) {
            reports.push(host::role_file::load(file).map_or_else(|e| e, |(_, report)| report));
            continue;
        }
        match cluster_file::load(file) {
            Ok((cluster, report)) => {
                last = Some(cluster);
                reports.push(report);
            }
            Err(report) => reports.push(report),
        }
    }
    if let Some(path) = secrets {
        reports.push(
            Secrets::load_with(path, last.as_ref(), OffsetDateTime::now_utc(), Expired::Refused)
                .map_or_else(|e| e, |(_, report)| report),
        );
    }
    if json {
        let records: Vec<_> = reports.iter().flat_map(Report::records).collect();
        println!("{}", serde_json::to_string_pretty(&records).expect("records serialize to JSON"));
    } else {
        for report in &reports {
            if report.problems.is_empty() {
                println!("{}: ok", report.source.path.display());
            } else {
                println!("{report}");
            }
        }
    }
    if reports.iter().any(Report::has_errors) { exit::CONFIG } else { exit::DONE }
}

/// Whether a file is read as a role file: by its keys, or where they do not show it, by its name.
fn is_role_file(path: &Path) -> bool {
    let known = std::fs::read_to_string(path).ok().and_then(|text| RoleFile::is_in(&text));
    known.unwrap_or_else(|| path.file_name().is_some_and(|name| name == "role.toml"))
}

/// The spec of one node as its role file would have it; or the exit code, after every error was printed.
pub fn node_spec(cluster_file: &Path, secrets_file: &SecretsFile, name: &str) -> Result<NodeSpec, u8> {
    let (cluster, secrets) = load(cluster_file, secrets_file)?;
    let node = cluster.named(name).map_err(|error| fail(&error))?;
    let text = crate::seeds::role_file(&cluster, &secrets, node).to_toml();
    NodeSpec::parse(Source::new(format!("role file of {name}"), text))
        .map(|(spec, _)| spec)
        .map_err(|report| reject(&report))
}
