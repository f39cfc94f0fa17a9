//! The seed beside a site's own user-data. The installed cloud-init merges the parts.

use std::fs;
use std::path::{Path, PathBuf};

use crate::boot::{Agent, start_agent};
use crate::scratch::{Scratch, here, run};
use crate::support::{cluster, machine, secrets};
use host::fake::Fake;
use model::error::Exit;
use model::paths::{NODE_API_FILE, ROLE_FILE, SEED, SEED_IS_READ};
use model::status::State;
use model::text::input::{Reason, Report, Severity};
use model::user_data::MERGE_AFTER;
use workstation::project::{seeds, user_data};

const INSTANCE: &str = "/var/lib/cloud/instances/i-1";

fn tool(name: &str) -> String {
    format!("{}/../tests/lib/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn entries(directory: &Path) -> Vec<(String, PathBuf)> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.file_name().unwrap().to_str().unwrap().replace('%', "/"), path)).collect()
}

fn render(scratch: &Scratch, node: &str) -> PathBuf {
    seeds::write(&cluster(node, "haproxy"), secrets(), &scratch.path("seeds"), Some(node), None, false)
        .unwrap();
    scratch.path("seeds").join(node).join("user-data")
}

/// Returns the directory with the output of tests/lib/user-data-cases, or `None` if cloud-init is missing.
fn cases(scratch: &Scratch, node: &str) -> Option<PathBuf> {
    let (seed, out) = (render(scratch, node), scratch.path("cases"));
    let (passed, output) = run(&tool("user-data-cases"), &[seed.to_str()?, out.to_str()?, MERGE_AFTER])?;
    assert!(passed, "{output}");
    if output.starts_with("skipped") {
        here::skip(&output);
        return None;
    }
    Some(out)
}

/// Gives the node the files that cloud-init leaves. The fake host has no links, so the instance directory exists twice.
fn attach(host: &Fake, case: &Path) {
    host.disk.borrow_mut().files.retain(|path, _| !path.starts_with("/var/lib/cloud"));
    host.put(SEED, "");
    for (name, path) in entries(&case.join("instance")) {
        [SEED, INSTANCE].iter().for_each(|it| host.put(&format!("{it}/{name}"), &fs::read(&path).unwrap()));
    }
    entries(&case.join("written")).iter().for_each(|(to, from)| host.put(to, &fs::read(from).unwrap()));
}

fn new_node(node: &str, case: &Path) -> Fake {
    let host = machine(node);
    host.disk.borrow_mut().files.remove(Path::new(ROLE_FILE));
    attach(&host, case);
    host
}

fn find_secrets(directory: &Path) -> String {
    let (passed, output) = run(&tool("find-secrets"), &[directory.to_str().unwrap()]).unwrap();
    assert!(passed, "{output}");
    output
}

#[test]
fn node_joins_and_keeps_no_secret_whatever_the_encoding_and_order() {
    for node in ["cp1", "w1"] {
        let scratch = Scratch::new();
        let Some(cases) = cases(&scratch, node) else { return };
        let before = find_secrets(&cases);
        for (name, case) in entries(&cases).into_iter().filter(|(name, _)| name != "no-seed") {
            for file in ["user-data.txt", "user-data.txt.i", "obj.pkl"] {
                assert!(
                    before.contains(&format!("/{name}/instance/{file}\n")),
                    "{name}: no secret found in {file}"
                );
            }
            let host = new_node(node, &case);
            let mut agent = Agent::on(&host);
            assert_eq!(agent.run(), Exit::Done, "{name}: {:?}", agent.console.0);
            assert!(host.text(NODE_API_FILE).unwrap().contains("PRIVATE KEY"), "{name}");
            let warns = agent.console.0.iter().any(|line| line.contains("cloud-init has not written /etc/"));
            assert_eq!(warns, name.starts_with("drops-"), "{name}: {:?}", agent.console.0);

            let scrubbed = scratch.path("scrubbed").join(&name);
            fs::create_dir_all(&scrubbed).unwrap();
            for (path, (content, _)) in
                host.disk.borrow().files.iter().filter(|it| it.0.starts_with(INSTANCE))
            {
                fs::write(scrubbed.join(path.file_name().unwrap()), content).unwrap();
            }
        }
        assert_eq!(find_secrets(&scratch.path("scrubbed")), "", "{node}");
    }
}

#[test]
fn check_predicts_which_files_cloud_init_writes() {
    let scratch = Scratch::new();
    let Some(cases) = cases(&scratch, "w1") else { return };
    for (name, case) in entries(&cases) {
        let reports = user_data::check(&case.join("user-data"));
        let text = reports[0].to_string();
        for path in ["/etc/a", "/etc/b"] {
            let is_written = entries(&case.join("written")).iter().any(|(written, _)| written == path);
            assert_eq!(text.contains(&format!("the node gets {path}")), is_written, "{name}: {text}");
        }
        let has_seed = name != "no-seed";
        assert_eq!(text.contains("the role file of w1 (worker) in cluster test"), has_seed, "{name}: {text}");
        assert_eq!(text.contains("cloud-init drops /etc/"), name.starts_with("drops-"), "{name}: {text}");
        assert_eq!(
            reports.iter().any(Report::has_errors),
            name.starts_with("drops-") || !has_seed,
            "{name}: {text}"
        );
        assert_eq!(seeds::existing::read(&case.join("user-data")).is_ok(), has_seed, "{name}");
    }
}

#[test]
fn console_reports_user_data_without_a_role_file() {
    const MESSAGE: &str = "has received user-data, but no valid part of it has a role file";
    let scratch = Scratch::new();
    let Some(cases) = cases(&scratch, "w1") else { return };
    let failure = start_agent(&new_node("w1", &cases.join("no-seed"))).failure.unwrap();
    assert!(failure.cause.contains(MESSAGE) && !failure.cause.contains("attached"), "{failure:?}");

    let host = machine("w1");
    start_agent(&host);
    attach(&host, &cases.join("no-seed"));
    let mut agent = Agent::on(&host);
    assert_eq!(agent.run(), Exit::Done);
    assert!(agent.console.0[0].contains(MESSAGE), "{:?}", agent.console.0);
}

#[test]
fn dropped_role_file_is_written_once_and_never_from_a_redacted_copy() {
    let scratch = Scratch::new();
    let Some(cases) = cases(&scratch, "w1") else { return };
    let host = new_node("w1", &cases.join("terraform-site-last"));
    assert_eq!(start_agent(&host).state, State::Done);
    assert!(host.log.take().iter().any(|line| line.contains("restart --no-block kindling-api.service")));
    let files = || [ROLE_FILE, NODE_API_FILE].map(|path| host.text(path));
    let before = files();
    let unchanged_by_the_next_boot = || {
        crate::boot::reboot_and_recover(&host).unwrap();
        assert!(files() == before);
    };
    unchanged_by_the_next_boot();
    // The first release wrote no marker.
    host.disk.borrow_mut().files.remove(Path::new(SEED_IS_READ));
    host.put(&format!("{SEED}/user-data.txt.i"), &host.text(&format!("{INSTANCE}/user-data.txt.i")).unwrap());
    unchanged_by_the_next_boot();
}

#[test]
fn check_reports_what_the_image_ignores_with_its_line() {
    let scratch = Scratch::new();
    let seed = fs::read_to_string(render(&scratch, "w1")).unwrap();
    let check = |site: &str| {
        let parts = [site, &seed].map(|part| format!("--B\nContent-Type: text/plain\n\n{part}\n")).concat();
        let text = format!("Content-Type: multipart/mixed; boundary=B\nMIME-Version: 1.0\n\n{parts}--B--\n");
        let report = user_data::check(&scratch.write("user-data", &text)).remove(0);
        let records = report.records();
        let of_site = records
            .iter()
            .filter(|it| !it.message.contains("role file of") && !it.message.contains("node API"));
        Vec::from_iter(of_site.map(|it| (it.line - 6, it.severity, it.reason)))
    };
    let (ignored, refused) = ((Severity::Warning, Reason::Ignored), (Severity::Error, Reason::Ignored));
    let applied = (Severity::Note, Reason::Applied);
    for (site, line, (severity, reason)) in [
        ("#cloud-config\n\nruncmd: [date]", 3, ignored),
        ("#cloud-config\npackages: [jq]", 2, ignored),
        ("#cloud-config\nhostname: other", 2, ignored),
        ("#cloud-config\nusers:\n- name: operator", 3, applied),
        ("#cloud-config\nwrite_files:\n- {path: /etc/a, defer: true}", 3, applied),
        ("#cloud-config\nwrite_files:\n- {path: /usr/local/bin/a}", 3, refused),
        ("#cloud-config\nwrite_files:\n- {path: /etc/a, encoding: b64, content: '%'}", 3, refused),
        ("#cloud-config\na: 1\n  b: 2", 3, (Severity::Error, Reason::SyntaxError)),
        ("#!/bin/sh\ndate", 1, ignored),
        ("#cloud-boothook\ndate", 1, applied),
        ("#include\nhttp://site.example/data", 1, (Severity::Warning, Reason::Unchecked)),
        ("\u{feff}#cloud-config\n{}", 1, refused),
    ] {
        assert_eq!(check(site), [(line, severity, reason)], "{site}");
    }
    assert_eq!(
        check("#cloud-config\nbootcmd: [date]\ncloud_init_modules: [bootcmd, write-files, users-groups]"),
        []
    );
    assert_eq!(check(&seed).iter().filter(|it| it.1 == Severity::Error).count(), 2, "two seeds");
}

#[test]
fn check_refuses_damaged_user_data_without_quoting_it() {
    let scratch = Scratch::new();
    let path = render(&scratch, "cp1");
    let seed = fs::read_to_string(&path).unwrap();
    let gzip = |script: &str| {
        std::process::Command::new("sh").args(["-c", script]).arg(&path).output().unwrap().stdout
    };
    for (content, cause) in [
        (gzip("gzip <$0 | head -c 2000"), "truncated or corrupt gzip data"),
        (gzip("head -c 20M /dev/zero | gzip"), "larger than 16 MiB"),
        (
            format!("Content-Type: multipart/mixed; boundary=B\nMIME-Version: 1.0\n\n{seed}").into(),
            "not a valid MIME message",
        ),
        (seed[..3000].into(), "has invalid YAML"),
        (seed.replace("0600", "0644").into(), "readable by other users"),
        (Vec::new(), "no valid part has a role file"),
    ] {
        fs::write(scratch.path("damaged"), content).unwrap();
        let report = user_data::check(&scratch.path("damaged")).remove(0);
        let text = report.to_string();
        assert!(report.has_errors() && text.contains(cause), "{cause}: {text}");
        assert!(!text.contains(&seed[1000..1020]), "{cause}");
    }
}

#[test]
fn check_knows_the_modules_of_the_image() {
    let path =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../image/mkosi.extra/etc/cloud/cloud.cfg.d/95-kindling.cfg");
    let config: serde_json::Value = model::text::yaml::read(&fs::read_to_string(path).unwrap()).unwrap();
    for (key, modules) in user_data::image::MODULES {
        assert_eq!(config[key].to_string().replace('-', "_"), serde_json::json!(modules).to_string());
    }
}

/// Returns the report on a site's part that precedes the seed, and the site's files that the node gets.
fn check_site(site: &str) -> (Report, Vec<String>) {
    let scratch = Scratch::new();
    let seed = fs::read_to_string(render(&scratch, "w1")).unwrap();
    let parts =
        [site, &seed].map(|part| format!("--B\nContent-Type: text/cloud-config\n\n{part}\n")).concat();
    let text = format!("Content-Type: multipart/mixed; boundary=B\nMIME-Version: 1.0\n\n{parts}--B--\n");
    let report = user_data::check(&scratch.write("user-data", &text)).remove(0);
    let records = report.records();
    let files = records.iter().filter_map(|it| it.message.strip_prefix("the node gets /")).map(str::to_owned);
    let files = files.collect();
    (report, files)
}

#[test]
fn check_stops_at_an_owner_that_does_not_exist_yet() {
    let accounts = "users: [{name: ops, groups: 'a, b'}]\ngroups: [{admins: [ops]}]";
    for (entry, written, remedy) in [
        ("owner: 'root:adm'", &["etc/a", "etc/ca"][..], ""),
        ("owner: ':none'", &["etc/a", "etc/ca"], ""),
        ("owner: 'ops:b', defer: true", &["etc/a", "etc/ca"], ""),
        ("owner: 'ops:ops'", &[], "set `defer: true`"),
        ("owner: 'root:admins'", &[], "set `defer: true`"),
        ("owner: '1000:1000'", &[], "create the owner"),
        ("owner: ubuntu, defer: true", &["etc/ca"], "create the owner"),
    ] {
        let (report, files) =
            check_site(&format!("{accounts}\nwrite_files: [{{path: /etc/a, {entry}}}, {{path: /etc/ca}}]"));
        assert_eq!(files, written, "{entry}: {report}");
        assert_eq!(report.has_errors(), !remedy.is_empty(), "{entry}: {report}");
        assert!(report.to_string().contains(remedy), "{entry}: {report}");
    }
}

#[test]
fn check_names_the_key_for_a_file_that_the_agent_overwrites() {
    for (path, key) in [("/etc/hosts", "`extra_hosts`"), ("/etc//containerd/config.toml", "[[containerd]]")] {
        let (report, files) =
            check_site(&format!("write_files: [{{path: {path}}}, {{path: /etc/nginx/nginx.conf}}]"));
        assert!(report.has_errors() && report.to_string().contains(key), "{report}");
        assert_eq!(files, ["etc/nginx/nginx.conf"], "a worker runs no proxy");
    }
}

#[test]
fn console_reports_lost_vendor_data_and_files_that_cloud_init_skipped() {
    let scratch = Scratch::new();
    let seed = fs::read_to_string(render(&scratch, "w1")).unwrap();
    let site = "#cloud-config\nusers: [ops]\nwrite_files: [{path: /etc/a}]\n";
    for (user, vendor, warnings) in [
        (&*seed, site, ["/etc/a, because the user-data's `write_files` list replaces", "ignored `users`"]),
        (site, &*seed, ["cloud-init has not written /etc/a: ", "ignored `users`"]),
    ] {
        let host = machine("w1");
        host.disk
            .borrow_mut()
            .files
            .retain(|path, _| !path.starts_with("/var/lib/cloud") && path != Path::new(ROLE_FILE));
        host.put(SEED, "");
        for (name, text) in [
            ("user-data.txt.i", user),
            ("cloud-config.txt", user),
            ("vendor-data.txt.i", vendor),
            ("vendor-cloud-config.txt", vendor),
        ] {
            host.put(&format!("{SEED}/{name}"), text);
        }
        let mut agent = Agent::on(&host);
        assert_eq!(agent.run(), Exit::Done, "{:?}", agent.console.0);
        let console = agent.console.0.join("\n");
        assert!(
            warnings.iter().all(|it| console.contains(it)) && !console.contains("no valid part"),
            "{console}"
        );
    }
}
