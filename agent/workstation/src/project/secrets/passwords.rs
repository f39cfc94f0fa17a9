//! Reads the registry and S3 passwords in a secrets file, and checks that they match the cluster file.

use std::collections::BTreeMap;

use crate::project::cluster_file::Cluster;
use model::role::types::Secret;
use model::text::input::Section;

const REGISTRY: &str = "add [registries.\"HOST\"] password = \"...\"";

pub fn read_registries(mut s: Section<'_, '_>) -> BTreeMap<String, Option<Secret>> {
    let mut registries = BTreeMap::new();
    for host in s.keys() {
        let Some(mut section) = s.section(&host) else { continue };
        let password: Option<Secret> = section.required_secret("password", REGISTRY);
        if password.as_ref().is_some_and(|p| {
            p.expose().is_empty() || !p.expose().bytes().all(|b| b.is_ascii_graphic() || b == b' ')
        }) {
            section.error(
                "password",
                "the password is empty or contains characters other than printable ASCII",
                "change the registry user's password, or use a dedicated access token",
            );
        }
        section.finish();
        registries.insert(host, password);
    }
    registries
}

/// Checks that every user in the cluster file has a password here, and every password a user there.
pub fn check_registries(
    root: &Section<'_, '_>,
    cluster: &Cluster,
    passwords: &BTreeMap<String, Option<Secret>>,
) {
    for registry in &cluster.registries {
        if registry.username.is_some() && !passwords.contains_key(&registry.host) {
            root.error(
                "registries",
                format!(
                    "missing password for registry {}, which has a `username` in the cluster file",
                    registry.host
                ),
                format!("add [registries.\"{}\"] password = \"...\"", registry.host),
            );
        }
    }
    for host in passwords.keys() {
        if !cluster.registries.iter().any(|r| r.host == *host && r.username.is_some()) {
            root.error(
                "registries",
                format!("registry {host} has a password, but no `username` in the cluster file"),
                format!("add [[registries]] host = \"{host}\" and its `username` to the cluster file, or remove the password from this file"),
            );
        }
    }
}

pub fn read_s3_key(mut s: Section<'_, '_>) -> Option<Secret> {
    let key: Option<Secret> = s.required_secret("secret_key", "specify the S3 secret access key");
    if key
        .as_ref()
        .is_some_and(|key| key.expose().is_empty() || !key.expose().bytes().all(|b| b.is_ascii_graphic()))
    {
        s.error(
            "secret_key",
            "the secret access key is empty or contains invalid characters",
            "copy the secret access key from the service that issued it",
        );
    }
    s.finish();
    key
}

pub fn check_s3_key(root: &Section<'_, '_>, cluster: &Cluster, is_there: bool) {
    if cluster.snapshots.s3.is_some() && !is_there {
        root.error(
            "s3",
            "the [s3] table is missing, but the cluster file configures an S3 bucket for snapshots",
            "add [s3] secret_key = \"...\" with the secret for the `access_key` in the cluster file",
        );
    } else if cluster.snapshots.s3.is_none() && is_there {
        root.error(
            "s3",
            "the [s3] table is set, but the cluster file configures no S3 bucket",
            "add [snapshots.s3] to the cluster file, or remove [s3] from this file",
        );
    }
}

/// With a cluster, also checks that the two files match.
pub fn read_proxy_password(root: &mut Section<'_, '_>, cluster: Option<&Cluster>) -> Option<Secret> {
    const ADD: &str = "add [proxy] password = \"...\", and set version = 4";
    match cluster.map(|it| it.network.settings.proxies.proxy_username.is_some()) {
        Some(true) if !root.has("proxy") => {
            root.error(
                "proxy",
                "the [proxy] table is missing, but the cluster file sets `proxy_username`",
                ADD,
            );
        }
        Some(false) if root.has("proxy") => root.error(
            "proxy",
            "the [proxy] table is set, but the cluster file has no `proxy_username`",
            "set `proxy_username` in [network], or remove [proxy] from this file",
        ),
        _ => {}
    }
    let mut s = root.section("proxy")?;
    let password: Option<Secret> = s.required_secret("password", ADD);
    if password.as_ref().is_some_and(|it| it.expose().is_empty()) {
        s.error("password", "the password is empty", ADD);
    }
    s.finish();
    password
}

/// The remedy for a damaged secrets file.
pub(super) const RESTORE_FILE: &str = "restore the file from a backup, or move it elsewhere and run `kindling secrets recover`: \
                    a running cluster accepts only its own keys";
