//! The real kubeadm on control planes in memory whose certificates have ended, or whose files a power cut left empty. All
//! else is the fake's. Root is needed, for a mount namespace.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::repair::written;
use crate::scratch::{Scratch, here};
use crate::support::{facts, machine, run, secrets, spec};
use host::fake::Fake;
use host::{Command, Host, date};
use model::paths::{CERTS_CONFIG, KUBELET_CERTIFICATE};
use model::pki::{Leaf, issue};
use model::status::State;
use node::bootstrap::plan::plan;
use node::system::certificates::list::invalid;

const FOLDERS: [&str; 3] = ["etc", "var/lib", "run"];
/// Runs what follows with the machine's files.
const INSIDE: &str = "mount --make-rprivate / && for folder in etc var/lib run; do mount --bind \"$0/$folder\" \"/$folder\" || exit; done; exec \"$@\"";

/// Answers for the commands of a repair alone.
fn real(host: &Fake, command: &Command) -> Option<Result<String, String>> {
    let is_repair = ["init phase", "certs renew"].contains(&command.args.get(..2)?.join(" ").as_str());
    if command.program != "kubeadm" || !is_repair {
        return None;
    }
    let scratch = Scratch::new();
    let root = scratch.0.clone();
    for folder in FOLDERS.into_iter().chain(["bin"]) {
        fs::create_dir_all(root.join(folder)).unwrap();
    }
    // This machine's own services are left alone.
    let systemctl = scratch.write("bin/systemctl", "#!/bin/sh\n");
    fs::set_permissions(systemctl, fs::Permissions::from_mode(0o755)).unwrap();
    let is_inside = |path: &Path| FOLDERS.iter().any(|folder| path.starts_with(Path::new("/").join(folder)));
    let disk = host.disk.borrow().clone();
    for (path, (content, mode)) in disk.files.iter().filter(|(path, _)| is_inside(path)) {
        // What the fake keeps of etcd is a file and a folder at once.
        let path = root.join(path.strip_prefix("/").unwrap());
        if fs::create_dir_all(path.parent()?).is_ok() && fs::write(&path, content).is_ok() {
            fs::set_permissions(&path, fs::Permissions::from_mode(*mode)).unwrap();
        }
    }
    let output = process::Command::new("unshare")
        .args(["--mount", "/bin/sh", "-c", INSIDE])
        .arg(&root)
        .arg(here::kubeadms().pop()?)
        .args(&command.args)
        .env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", root.join("bin").display()))
        .output()
        .unwrap();
    let folders = ["/etc/kubernetes", "/var/lib/kubelet"].map(Path::new);
    let mut files = Vec::new();
    folders.iter().for_each(|folder| read(&root, folder, &mut files));
    let mut disk = host.disk.borrow_mut();
    disk.files.retain(|path, _| !folders.iter().any(|folder| path.starts_with(folder)));
    disk.files.extend(files);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Some(if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) })
}

/// Reads all files below a folder.
fn read(root: &Path, folder: &Path, files: &mut Vec<(PathBuf, (Vec<u8>, u32))>) {
    for entry in fs::read_dir(root.join(folder.strip_prefix("/").unwrap())).into_iter().flatten().flatten() {
        let path = folder.join(entry.file_name());
        if entry.path().is_dir() {
            read(root, &path, files);
        } else {
            let mode = entry.metadata().unwrap().permissions().mode() & 0o7777;
            files.push((path, (fs::read(entry.path()).unwrap(), mode)));
        }
    }
}

/// A control plane with kubeadm's own files, whose certificates have ended.
fn slept(node: &str) -> Fake {
    let (spec, host) = (spec(node), machine(node));
    // kubeadm goes by the real time.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    host.wrong_clock.set(Some((now, Duration::MAX)));
    assert_eq!(run(&spec, &host).state, State::Done, "{node}");
    host.real.set(Some(real));
    let steps = plan(&spec, &facts(&spec, &host));
    let repair = steps.iter().find(|step| step.id == "repair").expect("it has joined");
    let config = repair.files().into_iter().find(|file| file.path == Path::new(CERTS_CONFIG)).unwrap();
    let kind = "kind: \"ClusterConfiguration\"\n";
    assert!(config.content.contains(kind));
    let short = config.content.replace(kind, &format!("{kind}certificateValidityPeriod: 1s\n"));
    host.put("/run/short.yaml", &short);
    host.put("/run/long.yaml", &config.content);
    let has_etcd = !node.starts_with('x');
    let mut others = vec!["/kubelet.conf", "/kubelet-client"];
    others.extend((!has_etcd).then_some("apiserver-etcd-client"));
    for path in written(&host).iter().filter(|path| !others.iter().any(|other| path.contains(other))) {
        host.disk.borrow_mut().files.remove(Path::new(path));
    }
    let mut phases = vec![
        ("certs all", "short"),
        ("kubeconfig admin", "short"),
        ("kubeconfig controller-manager", "short"),
        ("kubeconfig scheduler", "short"),
        // The controller manager signs for as long as its configuration says.
        ("control-plane all", "long"),
        ("kubelet-start", "long"),
    ];
    phases.extend(has_etcd.then_some(("etcd local", "long")));
    for (phase, config) in phases {
        let config = format!("--config=/run/{config}.yaml");
        let words = ["init", "phase"].into_iter().chain(phase.split(' ')).chain([config.as_str()]);
        host.run(&Command::new("kubeadm", words)).unwrap_or_else(|e| panic!("{node}, {phase}: {e}"));
    }
    let leaf = Leaf {
        common_name: "system:node:x",
        organization: Some("system:nodes"),
        names: &[],
        server: false,
        life: time::Duration::seconds(1),
    };
    let kubelets = issue(&secrets().ca, &leaf, date(&host)).unwrap();
    host.put(KUBELET_CERTIFICATE, kubelets.in_one().expose());
    std::thread::sleep(Duration::from_secs(2));
    // However long kubeadm took, by whose clock they end.
    host.sleep(Duration::from_secs(86_400));
    host.boot();
    host
}

#[test]
fn the_real_kubeadm_renews_what_has_ended_and_writes_again_what_was_left_empty() {
    if !nix::unistd::geteuid().is_root() {
        return here::skip("a mount namespace needs root");
    }
    if here::kubeadms().is_empty() {
        return;
    }
    for node in ["cp1", "cp2", "xcp1"] {
        let (spec, host) = (spec(node), slept(node));
        let count = invalid(&host).len();
        assert!(count >= 7, "{node}: only {count} certificates have ended");
        let empty = |path: &str| host.put(path, "");
        // Beside those that have ended.
        empty("/etc/kubernetes/pki/apiserver.crt");
        empty("/etc/kubernetes/scheduler.conf");
        let status = run(&spec, &host);
        assert_eq!(status.state, State::Done, "{node}: {:?}", status.failure);
        let left: Vec<String> = invalid(&host).iter().map(|it| it.describe(host::date(&host))).collect();
        assert_eq!(left, Vec::<String>::new(), "{node}");

        // The fake has no links: this is where the kubelet's certificate leads to.
        let mut paths = written(&host);
        paths.retain(|path| !path.ends_with("kubelet-client-kindling.pem"));
        let before: Vec<_> = paths.iter().map(|path| (path, host.text(path).unwrap_or_default())).collect();
        paths.iter().for_each(|path| empty(path));
        host.boot();
        let status = run(&spec, &host);
        assert_eq!(status.state, State::Done, "{node}: {:?}", status.failure);
        for (path, before) in before {
            let now = host.text(path).unwrap_or_default();
            assert!(!now.is_empty(), "{node}: {path}");
            // Keys and certificates are new.
            if path.contains("/manifests/") || path.starts_with("/var/lib/kubelet/c") {
                assert!(now == before, "{node}: {path}:\n{before}\n{now}");
            }
        }
    }
}
