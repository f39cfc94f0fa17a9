//! The role file on a machine's disk, with its keys.

use std::path::Path;

use model::paths::{PKI, ROLE_FILE};
use model::role::file::MAX_ROLE_BYTES;
use model::role::{NodeSpec, Role};
use model::text::input::{Findings, Report, Source};

use crate::{Host, input_file, read_text};

/// Reads, parses and validates a role file. The report holds warnings on success and every mistake on failure.
pub fn load(path: &Path, host: &dyn Host) -> Result<(NodeSpec, Report), Report> {
    let unreadable = |message: String, remedy: &str| {
        let findings = Findings::default();
        findings.error("", message, remedy);
        findings.into_report(Source::new(path, ""))
    };
    // Any other file is a copy, which the operator can repair without a new seed.
    let is_nodes_own = path == Path::new(ROLE_FILE);
    let missing = || match is_nodes_own {
        true => unreadable(
            "the role file does not exist, so this node cannot be configured".into(),
            "boot the node with a seed from `kindling render`; check in the hypervisor that the seed is attached to the VM",
        ),
        false => unreadable(
            "the role file does not exist".into(),
            "check the path; `kindling render` writes seeds/NODE/role.toml",
        ),
    };
    let failed = |remedy| move |error| unreadable(format!("cannot read the role file: {error}"), remedy);
    let mode = host.mode(path).map_err(failed("run as root"))?.ok_or_else(missing)?;
    let text = host
        .read_start(path, MAX_ROLE_BYTES as usize + 1)
        .and_then(|bytes| {
            bytes.map(|it| input_file::within(it, MAX_ROLE_BYTES).and_then(input_file::text)).transpose()
        })
        .map_err(failed("run as root, and pass the path of a role file"))?
        .ok_or_else(missing)?;
    let parsed = NodeSpec::parse(Source::new(path, text));
    if mode & 0o077 == 0 {
        return parsed;
    }
    let (Ok((_, mut report)) | Err(mut report)) = parsed;
    let open = unreadable(
        format!("the role file has mode {mode:04o}: users other than its owner can read its secrets"),
        match is_nodes_own {
            true => {
                "boot the node with a new disk and an unmodified seed from `kindling render`, which sets mode 0600; if other users had access, generate new secrets"
            }
            false => input_file::MAKE_PRIVATE,
        },
    );
    report.problems.splice(0..0, open.problems);
    Err(report)
}

/// Adds what the role file lacks: the DHCP address and the scrubbed keys. Returns a description of each missing key.
pub fn complete(spec: &mut NodeSpec, host: &dyn Host) -> Vec<String> {
    spec.lease = crate::dhcp::lease(host, spec);
    restore_keys(spec, host)
}

/// Restores the keys that were scrubbed from a control plane's role file, out of kubeadm's files. Returns the paths of
/// those that are missing.
pub fn restore_keys(spec: &mut NodeSpec, host: &dyn Host) -> Vec<String> {
    let Role::ControlPlane(role) = &mut spec.role else { return Vec::new() };
    let pki = &mut role.pki;
    let mut missing = Vec::new();
    for (name, key) in [
        ("ca.key", &mut pki.ca_key),
        ("front-proxy-ca.key", &mut pki.front_proxy_ca_key),
        ("etcd/ca.key", &mut pki.etcd_ca_key),
        ("sa.key", &mut pki.sa_key),
    ] {
        if !key.expose().is_empty() {
            continue;
        }
        let path = format!("{PKI}/{name}");
        match read_text(host, &path) {
            Ok(Some(text)) => match text.parse() {
                Ok(read) => *key = read,
                Err(error) => missing.push(format!("{path} {error}")),
            },
            Ok(None) => missing.push(format!("{path} is missing")),
            Err(error) => missing.push(error.cause),
        }
    }
    missing
}

/// Loads the role file of a node that may have joined, with its keys from kubeadm's files.
pub fn load_here(path: &Path, host: &dyn Host) -> Result<(NodeSpec, Report), Report> {
    let (mut spec, report) = load(path, host)?;
    let missing = complete(&mut spec, host);
    if missing.is_empty() {
        return Ok((spec, report));
    }
    let findings = Findings::default();
    findings.error(
        "",
        format!("the keys were removed from the role file after this node joined, and cannot be loaded from disk: {}", missing.join("; ")),
        "boot the node with a new disk and a seed from `kindling render --node NODE` to rejoin the cluster. If this is the only control plane node, first run `kindling snapshot fetch`, and restore that snapshot afterwards",
    );
    Err(findings.into_report(Source::new(path, "")))
}
