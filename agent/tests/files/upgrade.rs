//! `kindling upgrade` against a mock API server, which has a recorded upgrade.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};

use flate2::{Compression, read::GzEncoder};
use rustls::{ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::json::root;
use crate::support::Scratch;
use crate::token::{folder, tls};
use model::digest::sha256;
use model::order::{Kind, Signer};
use model::pki::{Leaf, issue};

/// The mock server's clock, as a header and in seconds since the epoch.
const DATE: &str = "Sun, 09 Sep 2001 01:46:40 GMT";
const NOW: u64 = 1_000_000_000;

struct Api {
    scratch: Scratch,
    /// The request line of everything but a GET or a dry run.
    writes: Arc<Mutex<Vec<String>>>,
    /// The upgrade's ConfigMap, to which the server applies each patch.
    stored: Arc<Mutex<Value>>,
    signer: Signer,
}

fn recorded(name: &str) -> String {
    std::fs::read_to_string(root().join("agent/tests/data/released/121c2fb/upgrade").join(name)).unwrap()
}

/// Returns a page with one of the recorded Nodes.
fn node_page(at: usize) -> String {
    let mut nodes = serde_json::from_str::<Value>(&recorded("nodes.json")).unwrap()["items"].take();
    // The recorded Nodes omit the UID, which the API server always returns.
    nodes[at]["metadata"]["uid"] = "1".into();
    let next = nodes.get(at + 1).map_or(String::new(), |_| (at + 1).to_string());
    json!({ "metadata": { "continue": next }, "items": [nodes[at]] }).to_string()
}

impl Api {
    /// Serves on loopback. The directory has no cluster file, so the command knows no other address.
    fn start() -> Self {
        let (scratch, secrets) = folder(time::Duration::ZERO);
        let mut render = Command::new(env!("CARGO_BIN_EXE_kindling"));
        assert!(
            render
                .args(["render", "--no-endpoint-check"])
                .current_dir(&scratch.0)
                .output()
                .unwrap()
                .status
                .success()
        );
        std::fs::remove_file(scratch.path("cluster.toml")).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server =
            format!("server: https://{}\n    tls-server-name: kubernetes", listener.local_addr().unwrap());
        let rendered = std::fs::read_to_string(scratch.path("seeds/admin.conf")).unwrap();
        let line = rendered.lines().map(str::trim).find(|line| line.starts_with("server:")).unwrap();
        scratch.write("seeds/admin.conf", &rendered.replace(line, &server));

        let (config, writes) = (tls(&secrets.ca), Arc::new(Mutex::new(Vec::new())));
        let stored =
            Arc::new(Mutex::new(serde_json::from_str::<Value>(&recorded("kube-system.json")).unwrap()));
        let (log, config_map) = (Arc::clone(&writes), Arc::clone(&stored));
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let stream =
                    StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream.unwrap());
                let mut stream = BufReader::new(stream);
                let head: Vec<String> =
                    (&mut stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
                let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
                let mut request = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                stream.read_exact(&mut request).unwrap();
                if !head[0].starts_with("GET ") && !head[0].contains("dryRun=All") {
                    log.lock().unwrap().push(head[0].clone());
                }
                let (status, body) = match head[0].split(' ').nth(1).unwrap() {
                    "/version" => (200, "{}".to_owned()),
                    path if path.starts_with("/api/v1/nodes?limit=500") => (
                        200,
                        node_page(path.split_once("&continue=").map_or(0, |(_, at)| at.parse().unwrap())),
                    ),
                    "/api/v1/namespaces/kube-system/configmaps/kindling-upgrade" => {
                        let mut config_map = config_map.lock().unwrap();
                        let patch: Value = serde_json::from_slice(&request).unwrap_or_default();
                        for (key, value) in patch["data"].as_object().into_iter().flatten() {
                            config_map["data"][key] = value.clone();
                        }
                        config_map["data"].as_object_mut().unwrap().retain(|_, value| !value.is_null());
                        (200, config_map.to_string())
                    }
                    path if path.starts_with("/api/v1/nodes/") => (200, "{}".to_owned()),
                    path if path.starts_with("/api/v1/pods") => (200, r#"{"items": []}"#.to_owned()),
                    _ => (404, "{}".to_owned()),
                };
                assert!(head[0].contains("/version") || head.contains(&"accept-encoding: gzip".into()));
                let mut compressed = Vec::new();
                GzEncoder::new(body.as_bytes(), Compression::fast()).read_to_end(&mut compressed).unwrap();
                let stream = stream.get_mut();
                let head = format!(
                    "HTTP/1.1 {status} X\r\nConnection: close\r\nDate: {DATE}\r\nContent-Encoding: gzip\r\nContent-Length: {}\r\n\r\n",
                    compressed.len()
                );
                stream.write_all(&[head.into_bytes(), compressed].concat()).unwrap();
                stream.flush().unwrap();
            }
        });
        let life = time::Duration::DAY;
        let leaf = Leaf {
            common_name: "operator",
            organization: Some("system:masters"),
            names: &[],
            server: false,
            life,
        };
        let signer = issue(&secrets.ca, &leaf, time::OffsetDateTime::now_utc()).unwrap().into();
        let api = Self { scratch, writes, stored, signer };
        let mut plan = api.plan();
        plan["version"] = 2.into();
        api.store_plan(plan);
        api
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kindling"));
        command.args(line.split(' ')).current_dir(&self.scratch.0);
        command
    }

    fn run(&self, line: &str) -> Output {
        self.command(line).arg("--json").output().unwrap()
    }

    /// Runs `kindling LINE --json`, and returns the exit code and the output.
    fn json(&self, line: &str) -> (i32, Value) {
        let output = self.run(line);
        let json = serde_json::from_slice(&output.stdout);
        (output.status.code().unwrap(), json.unwrap_or_else(|_| panic!("{line}: {output:?}")))
    }

    /// Stores `value` under `key` in the upgrade's ConfigMap.
    fn set(&self, key: &str, value: Value) {
        self.stored.lock().unwrap()["data"][key] = value.to_string().into();
    }

    /// Stops the upgrade as the coordinator does.
    fn stop(&self, message: &str) {
        self.set("phase", "stopped".into());
        self.stored.lock().unwrap()["data"]["said"] = message.into();
    }

    fn plan(&self) -> Value {
        serde_json::from_str(self.stored.lock().unwrap()["data"]["plan"].as_str().unwrap()).unwrap()
    }

    fn store_plan(&self, plan: Value) {
        self.set("signature", json!(self.signer.sign(Kind::Plan, &plan.to_string()).unwrap()));
        self.set("plan", plan);
    }

    /// Turns the stored upgrade into a rollback. Resuming a rollback contacts no image server.
    fn store_rollback(&self) {
        let mut plan = self.plan();
        plan["goesBack"] = true.into();
        self.store_plan(plan);
    }
}

#[test]
fn status_has_enum_values_beside_the_sentences() {
    let (code, status) = Api::start().json("rollout status");
    assert_eq!((code, &status["state"]), (3, &json!("running")));
    assert_eq!(status["node_states"]["node1"], json!({ "state": "waiting-to-download", "reason": null }));
    assert!(status["nodes"]["node1"].is_string());
}

#[test]
fn an_accepted_request_exits_with_0_and_its_dry_run_writes_nothing() {
    let api = Api::start();
    for command in ["rollout pause", "rollout abort"] {
        assert_eq!(api.json(&format!("{command} --dry-run")).0, 0);
        assert_eq!(*api.writes.lock().unwrap(), [""; 0]);
        assert_eq!(api.json(command).0, 0);
        let writes = std::mem::take(&mut *api.writes.lock().unwrap());
        assert_eq!(writes, ["PATCH /api/v1/namespaces/kube-system/configmaps/kindling-upgrade HTTP/1.1"]);
    }
}

#[test]
fn a_plan_lists_its_steps_and_the_reason_of_each_refusal_and_warning() {
    let api = Api::start();
    std::fs::create_dir(api.scratch.path("update")).unwrap();
    api.scratch.write(
        "update/SHA256SUMS",
        &format!("{}  kindling_1.33.4-991231.0000-0000000.efi\n", "0".repeat(64)),
    );
    let values = |list: &Value, key: &str| -> Vec<Value> {
        list.as_array().unwrap().iter().map(|it| it[key].clone()).collect()
    };

    let (code, plan) = api.json("upgrade update --dry-run --drain-timeout 90s");
    assert_eq!((code, &plan["state"], &plan["drain_timeout_minutes"]), (78, &json!("refused"), &json!(2)));
    assert_eq!(values(&plan["refusals"], "reason")[0], "upgrade-in-progress");
    assert_eq!(values(&plan["warning_details"], "reason"), ["no-cluster-file"]);
    assert_eq!(
        values(&plan["steps"], "action"),
        ["download", "reboot-control-plane", "upgrade-control-plane", "upgrade-workers"]
    );

    let (_, plan) = api.json("upgrade update --dry-run --drain-timeout 40m --nodes-only");
    assert_eq!((&plan["drain_timeout_minutes"], &plan["warnings"]), (&json!(40), &json!([])));
    assert_eq!(*api.writes.lock().unwrap(), [""; 0]);
}

#[test]
fn pause_resume_and_abort_follow_the_transition_table() {
    let api = Api::start();
    api.store_rollback();
    // The state after pause, resume and abort. "=" is success without a write.
    for (phase, desired_state, results) in [
        ("running", "run", ["paused", "running", "aborting"]),
        ("running", "pause", ["=", "running", "aborting"]),
        ("stopped", "run", ["=", "running", "aborting"]),
        ("running", "abort", ["refused", "refused", "="]),
        ("done", "abort", ["refused", "refused", "="]),
        ("done", "run", ["refused", "refused", "refused"]),
    ] {
        for (command, expected) in
            ["rollout pause", "rollout resume", "rollout abort"].into_iter().zip(results)
        {
            api.set("phase", phase.into());
            api.set("wish", desired_state.into());
            let output = api.run(command);
            let wrote = !std::mem::take(&mut *api.writes.lock().unwrap()).is_empty();
            let result = match (output.status.code(), wrote) {
                (Some(0), true) => api.json("rollout status").1["state"].clone(),
                (Some(0), false) => "=".into(),
                (Some(78), false) => "refused".into(),
                _ => panic!("{command}: {output:?}"),
            };
            assert_eq!(result, expected, "{command} in phase {phase} with {desired_state}");
        }
    }
}

#[test]
fn resume_and_rollback_refuse_a_changed_plan() {
    let api = Api::start();
    api.store_rollback();
    let mut plan = api.plan();
    plan["drain"] = 1.into();
    api.set("plan", plan);
    for command in ["rollout resume", "upgrade rollback --yes"] {
        let output = api.run(command);
        assert_eq!(output.status.code(), Some(78), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr)
                .contains("the stored upgrade plan does not match its signature")
        );
    }
    assert_eq!(*api.writes.lock().unwrap(), [""; 0]);
}

#[test]
fn resume_stores_valid_overrides_and_lists_all_invalid_ones() {
    let api = Api::start();
    api.store_rollback();
    let output = api.run("rollout resume --skip master1 --skip typo --force-drain ha1");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(78), "{errors}");
    for error in ["--skip master1: a control plane node", "--skip typo: ", "--force-drain ha1: "] {
        assert!(errors.contains(error), "{errors}");
    }
    assert_eq!(*api.writes.lock().unwrap(), [""; 0]);

    let (code, status) = api.json("rollout resume --skip node1 --force-drain master1");
    assert_eq!((code, &status["node_states"]["node1"]["state"]), (0, &json!("skipped")));
    api.json("rollout resume --force-drain node1");
    assert_eq!(
        (&api.plan()["skip"], &api.plan()["forceDrain"]),
        (&Value::Null, &json!(["master1", "node1"]))
    );
}

#[test]
fn damaged_update_is_refused_until_its_files_are_copied_again() {
    let api = Api::start();
    let names = ["kindling_1.33.4-261226.2327-4ec3b52.efi", "missing.gz", "endless.gz", "intact.gz"];
    let path = |name: &str| format!("update/{name}");
    let list: String = names.iter().map(|name| format!("{}  {name}\n", sha256(name))).collect();
    std::fs::create_dir(api.scratch.path("update")).unwrap();
    api.scratch.write("update/SHA256SUMS", &list);
    api.scratch.write(&path(names[0]), "damaged");
    std::os::unix::fs::symlink("/dev/zero", api.scratch.path(&path(names[2]))).unwrap();
    api.scratch.write(&path(names[3]), names[3]);
    let mut plan = api.plan();
    plan["source"]["sums"] = sha256(&list).into();
    plan["image"] = "1.33.4-261226.2327-4ec3b52".into();
    api.store_plan(plan);

    let resume = "rollout resume update --listen 127.0.0.1:0";
    for line in [format!("{resume} --dry-run"), resume.to_owned()] {
        let (code, result) = api.json(&line);
        let cause = result["error"]["cause"].as_str().unwrap();
        assert_eq!(code, 78, "{result}");
        for problem in
            [".efi does not match its checksum", "missing.gz is missing", "endless.gz is not a regular file"]
        {
            assert!(cause.contains(problem), "{cause}");
        }
        assert!(!cause.contains("intact.gz"), "{cause}");
    }
    assert_eq!(*api.writes.lock().unwrap(), [""; 0]);

    std::fs::remove_file(api.scratch.path(&path(names[2]))).unwrap();
    for name in names {
        api.scratch.write(&path(name), name);
    }
    assert_eq!(api.json(&format!("{resume} --dry-run")).0, 0);
}

#[test]
fn version_is_a_source_only_if_the_nodes_report_it_as_staged() {
    let api = Api::start();
    let image = api.plan()["image"].as_str().unwrap().to_owned();
    for (source, expected) in
        [(image.as_str(), "did not report it as staged"), ("1.33.9-1", "the source has image 1.33.9-1")]
    {
        let (code, result) = api.json(&format!("rollout resume {source}"));
        assert!(code == 78 && result["error"]["cause"].as_str().unwrap().contains(expected), "{result}");
    }
    assert_eq!(*api.writes.lock().unwrap(), [""; 0]);
}

#[test]
fn resume_and_abort_clear_the_cause_of_the_stop() {
    let api = Api::start();
    api.store_rollback();
    for (command, state) in [("rollout resume", "running"), ("rollout abort", "aborting")] {
        api.stop("node1: the drain timed out");
        let (_, status) = api.json(command);
        assert_eq!((&status["state"], &status["message"]), (&json!(state), &json!("")));
    }
}

#[test]
fn stopped_upgrade_suggests_a_retry_unless_its_remedy_includes_one() {
    let api = Api::start();
    let retry = "; run `kindling rollout resume` to retry";
    for (message, addition) in [
        ("node1: the drain timed out", retry),
        ("node1 is not Ready; to continue without it, run `kindling rollout resume --skip node1`", retry),
        ("node1: no upload; run `kindling rollout resume SOURCE`, which uploads it", ""),
        ("node1: the task has expired; check the clocks, then run `kindling rollout resume`", ""),
    ] {
        api.stop(message);
        let text = String::from_utf8(api.command("rollout status").output().unwrap().stdout).unwrap();
        assert!(text.contains(&format!(": stopped: {message}{addition}\n")), "{text}");
    }
}

#[test]
fn status_reads_every_page_of_a_compressed_node_list() {
    let (_, status) = Api::start().json("rollout status");
    for node in ["master1", "master2", "master3", "node1"] {
        assert!(status["nodes"][node].is_string(), "{node}: {status}");
    }
}

#[test]
fn status_reports_a_missing_coordinator_after_five_minutes() {
    let api = Api::start();
    for (minutes, is_reported) in [(4, false), (6, true)] {
        api.set("since", (NOW - minutes * 60).into());
        let message = api.json("rollout status").1["message"].to_string();
        assert_eq!(
            message.contains("no control plane node has coordinated the upgrade"),
            is_reported,
            "{message}"
        );
    }
}
