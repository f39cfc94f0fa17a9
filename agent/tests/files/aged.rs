//! Runs every command with the files of a cluster's third day, and of its 400th. No command may fail on an expired
//! credential that it does not use.

use std::fs;

use time::{Duration, OffsetDateTime};

use crate::cli::Workstation;
use crate::support::example;
use workstation::project::secrets::Secrets;
use workstation::project::{files, new, seeds};

/// The arguments of each command that needs some. A command may have several lines.
const LINES: &[&str] = &[
    "adopt other --kubeconfig missing --from missing --gateway 10.0.0.2/24 --external-endpoint",
    "apply --cluster --dry-run",
    "apply --direct node1 --dry-run",
    "check",
    "check --secrets secrets.toml",
    "completions bash",
    "doctor up",
    "etcd remove-member master3 --dry-run",
    "image build --help",
    "man pages --dry-run",
    "new other --dry-run",
    "node cancel master1 k3v9x0q7mb",
    "node dmesg master1",
    "node logs master1",
    "node probe localhost --node master1",
    "node prune node1 --dry-run",
    "node rejoin master1 --dry-run",
    "node remove node1 --dry-run",
    "node renew-certs --all --dry-run",
    "node replace node1 --dry-run",
    "node reset node1 --dry-run",
    "node restart kubelet node1",
    "node shutdown --all --dry-run",
    "node unfence master1",
    "node update-kubelet node1",
    "operator add on-call --role viewer",
    "operator login alice",
    "operator revoke admin --dry-run",
    "plan --node master1",
    "power on master1",
    "reboot --dry-run",
    "reboot node1 --direct --dry-run",
    "render --dry-run",
    "render --node node1 --rescue",
    "reset --dry-run",
    "restore cluster.toml --dry-run",
    "schema cluster",
    "secrets destroy-encryption-key key-00000000 --dry-run",
    "secrets recipients add age1k4swehlvh267eecal4ppkf3tjn50ktek060y2uhsadr3h3evysrq8td5ms --dry-run",
    "secrets recipients remove age1k4swehlvh267eecal4ppkf3tjn50ktek060y2uhsadr3h3evysrq8td5ms --dry-run",
    "secrets recover --secrets recovered.toml",
    "snapshot verify cluster.toml",
    "up --dry-run",
    "upgrade update --dry-run",
];

/// Only the bootstrap of a new cluster uses the token in the secrets file.
const USES_TOKEN: &str = "render --dry-run";
/// The commands that use the admin kubeconfig. The `snapshot` commands do so only if no node responds.
const USE_KUBECONFIG: [&str; 7] =
    ["apply --cluster", "reboot --dry-run", "rollout", "status", "upgrade", "snapshot now", "snapshot list"];

/// Returns a line for each command that has a man page and no subcommands.
fn all_lines(workstation: &Workstation) -> Vec<String> {
    workstation.expect("man man", 0, "");
    let mut lines = Vec::from_iter(LINES.iter().map(|line| (*line).to_owned()));
    for page in fs::read_dir(workstation.0.path("man")).unwrap().map(|it| it.unwrap().path()) {
        let stem = page.file_stem().unwrap().to_str().unwrap();
        let Some(name) = stem.strip_prefix("kindling-") else { continue };
        let is_listed =
            lines.iter().any(|line| format!("{}-", line.replace(' ', "-")).starts_with(&format!("{name}-")));
        if !is_listed && !fs::read_to_string(&page).unwrap().contains(".SH SUBCOMMANDS") {
            lines.push(name.replacen('-', " ", if name.starts_with("secrets-recipients") { 2 } else { 1 }));
        }
    }
    lines
}

/// Returns the exit code and the output of each line, each from unchanged files of this age.
fn run_all(lines: &[String], days: i64) -> Vec<(Option<i32>, String)> {
    let (workstation, now) = (Workstation::empty().unwrap(), OffsetDateTime::now_utc());
    let secrets = Secrets::generate(now - Duration::days(days)).unwrap();
    workstation.0.write("cluster.toml", new::EXAMPLES[1].1);
    files::write(&workstation.0.path("secrets.toml"), secrets.to_toml().expose().as_bytes(), 0o600).unwrap();
    seeds::write(&example("lecture"), &secrets, &workstation.0.path("seeds"), None, None, false).unwrap();
    let original = workstation.files();
    let run = |line: &String| {
        for (path, content) in original.iter().filter(|(path, _)| path.is_file()) {
            fs::write(path, content).unwrap();
        }
        let output = workstation.command(line).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    lines.iter().map(run).collect()
}

#[test]
fn no_command_fails_on_an_expired_credential_that_it_does_not_use() {
    let Some(workstation) = Workstation::empty() else { return };
    let lines = &all_lines(&workstation);
    assert!(lines.len() > 60, "{lines:?}");
    let [new, two_days, old] = std::thread::scope(|scope| {
        [0, 2, 400].map(|days| scope.spawn(move || run_all(lines, days))).map(|it| it.join().unwrap())
    });
    let mut wrong = Vec::new();
    for (days, aged) in [(2, two_days), (400, old)] {
        for (line, ((code, before), (aged_code, text))) in lines.iter().zip(new.iter().zip(aged)) {
            assert!(
                !before.contains("Usage:") || line.ends_with("--help"),
                "{line} needs arguments in LINES: {before}"
            );
            let may_fail =
                line == USES_TOKEN || (days == 400 && USE_KUBECONFIG.iter().any(|it| line.starts_with(it)));
            let [had_remedy, has_remedy] = [before, &text].map(|it| it.contains("kindling secrets renew"));
            let is_same = aged_code == *code
                && (*code == Some(0) || has_remedy == had_remedy || text.contains("warning"));
            if !(is_same || may_fail && has_remedy) {
                wrong.push(format!("{days} days: {line}: exit {aged_code:?} instead of {code:?}:\n{text}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn renewal_repairs_the_rendered_kubeconfig() {
    let Some(workstation) = Workstation::empty() else { return };
    new::create(&workstation.0.0, Some("lecture"), OffsetDateTime::now_utc() - Duration::days(400)).unwrap();
    let source = model::text::input::Source::new(
        "secrets.toml",
        fs::read_to_string(workstation.0.path("secrets.toml")).unwrap(),
    );
    let (secrets, _) = Secrets::parse(source, None, OffsetDateTime::now_utc() - Duration::days(400)).unwrap();
    seeds::write(&example("lecture"), &secrets, &workstation.0.path("seeds"), None, None, false).unwrap();
    workstation.expect("rollout status", 78, "kindling secrets renew");
    workstation.expect("secrets renew", 0, "updated");
    workstation.expect("rollout status", 1, "10.0.0.10:6443");
}
