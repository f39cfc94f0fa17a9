//! Authentication, roles, revocation and limits.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};

use super::Site;
use crate::support::REAL;
use host::kube::{Credentials, Kube, KubeError, Method, Request, Server};
use model::config::{CompareRequest, FirstVersion, Scope, Staged};
use model::node_api::call::{Call, LogRequest, LogSource, SNAPSHOT_DATA, View};
use model::node_api::operation::{Operation, OperationRequest};
use model::node_api::{Id, MAX_REQUEST_BYTES};
use model::pki::Pair;
use model::role::types::Secret;
use node::api::gate::MAX_REQUESTS_PER_POOL;
use workstation::client::node_api::Cause;
use workstation::project::seeds::node_api::admin_credential;

const FOLLOW: Call =
    Call::Logs(LogRequest { source: LogSource::Journal, lines: 1, since_secs: None, follow: true });

/// A plain HTTPS client of master1.
fn client(site: &Site, identity: Option<Secret>) -> Kube {
    let (address, port) = site.address("master1");
    let credentials = identity.map_or(Credentials::Anonymous, Credentials::Certificate);
    Kube::new(Server::at(&site.config("master1").ca, address, port), credentials, Duration::from_secs(30))
        .unwrap()
}

#[test]
fn node_api_rejects_clients_without_a_credential() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    client(&site, admin_credential(&site.secrets).unwrap()).get("/v1/status").unwrap();
    let worker = site.config("node1");
    let worker = Pair { certificate: worker.certificate, key: worker.key }.in_one();
    for identity in [None, Some(worker), Some(site.secrets.admin.in_one()), admin_credential(&REAL).unwrap()]
    {
        assert!(matches!(client(&site, identity).get("/v1/status"), Err(KubeError::Unreachable { .. })));
    }
}

#[test]
fn node_at_the_address_of_another_node_is_not_changed() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    site.boot("master1", "node1");
    site.expect("node reset node1 --force --yes", 1, "is not this node of this cluster");
    assert!(site.take_performed().is_empty());
}

#[test]
fn viewer_can_only_read_status() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    site.expect("operator add auditor --role viewer --cluster-role none", 0, "auditor.pem");
    site.expect("operator add auditor --role admin", 78, "already has a credential");
    site.expect("node status master1 --credential operators/auditor.pem", 0, "done");
    let (node, id) = (site.cluster.node("master1").unwrap(), Id::random().unwrap());
    let revoke = Call::Revoke([id.clone()].into());
    assert_eq!(site.fleet("seeds/admin.pem").call::<Value>(node, &revoke).unwrap_err().reason, Cause::Denied);
    let config = workstation::project::seeds::node_config(
        &site.cluster,
        node,
        workstation::project::seeds::role_file(&site.cluster, &site.secrets, node),
    );
    for call in [
        FOLLOW,
        Call::Compare(Box::new(CompareRequest { config: config.clone(), scope: Scope::default() })),
        Call::Stage(Box::new(Staged {
            version: FirstVersion,
            revision: "a".into(),
            issued: 0,
            config,
            direct: true,
            approved: Vec::new(),
        })),
        Call::Confirm("a".into()),
        Call::Wake,
        Call::SelectFiles(model::update::Offer {
            image: "1".into(),
            files: Vec::new(),
            archives: None,
            etcd: None,
        }),
        Call::Get(View::Config),
        Call::Start(id.clone(), OperationRequest { operation: Operation::Fence, dry_run: false }),
        Call::Progress(id.clone()),
        Call::Upload { id: id.clone(), file: SNAPSHOT_DATA, offset: 0, bytes: vec![0] },
        Call::Download { snapshot: "a".into(), file: SNAPSHOT_DATA },
        Call::DiscardUpload(id),
        revoke,
    ] {
        assert_eq!(
            site.fleet("operators/auditor.pem").call::<Value>(node, &call).unwrap_err().reason,
            Cause::Denied
        );
    }
}

#[test]
fn revocation_closes_streams_and_refuses_new_calls() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    site.expect("operator add on-call --role admin --cluster-role none --out old", 0, "on-call.pem");
    let mut follow = site.command("node logs master1 --follow --credential old/on-call.pem");
    let mut follower = follow.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    assert_eq!(BufReader::new(follower.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap(), "tick");

    site.expect("operator revoke on-call", 1, "kindling operator sync");
    let output = follower.wait_with_output().unwrap();
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("has been revoked"));
    // A new credential with the same name does not revive the old one.
    site.expect("operator add on-call --role admin --cluster-role none", 0, "on-call.pem");
    site.expect("node disk master1 --credential operators/on-call.pem", 0, "MOUNT");
    site.expect("node disk master1 --credential old/on-call.pem", 1, "has been revoked");

    site.boot("node1", "node1");
    site.expect("node status master1 node1", 1, "node1: credentials: accepts 1 credential(s)");
    site.expect("operator sync", 1, "2 of 8 nodes refuse");
    site.expect("node status master1 node1", 0, "done");
}

#[test]
fn revoked_admin_credential_is_replaced_and_stays_revoked_after_a_recovery() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    site.expect("operator revoke admin", 1, "run `kindling render`");
    site.expect("node disk master1", 1, "has been revoked");
    site.expect("render", 0, "wrote     seeds/admin.pem");
    std::fs::remove_file(site.directory.path("secrets.toml")).unwrap();
    site.expect("secrets recover", 0, "wrote");
    site.expect("operator list", 0, "0000000000   revoked");
    site.expect("render", 0, "admin.pem");
    site.expect("node disk master1", 0, "MOUNT");
}

#[test]
fn idle_and_slow_clients_do_not_lock_an_operator_out() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let (fleet, node) = (site.fleet("seeds/admin.pem"), site.cluster.node("master1").unwrap());
    let unread: Vec<_> = (0..MAX_REQUESTS_PER_POOL).map(|_| fleet.send(node, &FOLLOW).unwrap()).collect();
    let mut idle: Vec<TcpStream> =
        (0..200).map(|_| TcpStream::connect(site.address("master1")).unwrap()).collect();
    // The start of a TLS record.
    idle.iter_mut().step_by(2).for_each(|stream| _ = stream.write_all(&[22, 3, 1]));
    site.expect("node logs master1 --follow", 1, "already serving 12 log streams");
    site.script.lock().unwrap().log = vec!["still served".into()];
    site.expect("node logs master1", 0, "still served");
    site.expect("node dmesg master1", 0, "still served");
    site.expect("node restart kubelet master1", 0, "");
    assert_eq!(site.take_performed(), ["master1 restart"]);
    drop(unread);
    let poller = host::poll::Poller::new(Duration::from_secs(30), Duration::from_millis(100));
    while fleet.send(node, &FOLLOW).is_err() {
        assert!(poller.again(), "the closed streams keep their slots");
    }
}

#[test]
fn invalid_requests_are_refused() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let client = client(&site, admin_credential(&site.secrets).unwrap());
    let logs = |source: Value, lines: u32| json!({ "source": source, "lines": lines, "follow": false });
    let start = |operation: Value| json!({ "operation": operation, "dry_run": false });
    for (method, path, body, status) in [
        (Method::Get, "/v1/exec", json!({}), 404),
        (Method::Put, "/v1/uploads/0123456789/..%2Fshadow/0", json!({}), 404),
        (Method::Put, "/v1/operations/a@b", start(json!("fence")), 400),
        (
            Method::Put,
            "/v1/operations/0123456789",
            start(json!({ "restart": { "service": "debug-shell", "force": true } })),
            400,
        ),
        (
            Method::Put,
            "/v1/operations/0123456789",
            start(json!({ "reboot": { "force": true, "later": true } })),
            400,
        ),
        (Method::Post, "/v1/logs", logs(json!({ "unit": "--file=/etc/shadow" }), 1), 400),
        (Method::Post, "/v1/logs", logs(json!("journal"), u32::MAX), 400),
        (Method::Post, "/v1/logs", json!("a".repeat(MAX_REQUEST_BYTES)), 413),
    ] {
        assert_eq!(
            client.send(&Request { method, path, body: Some(&body) }).unwrap_err().status(),
            Some(status),
            "{path}"
        );
    }
    assert!(site.take_performed().is_empty());
}
