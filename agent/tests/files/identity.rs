//! `render` and `new` never mix up two cluster identities, and `secrets recover` recreates a lost secrets file.
//! Every endpoint in these tests is on loopback.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock};

use crate::support::{Scratch, forms};
use model::identity::Part;
use model::pki::{Leaf, Pair, issue};
use model::role::types::Secret;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection};
use time::{Duration, OffsetDateTime};
use workstation::project::secrets::Secrets;

static OLD: LazyLock<Secrets> = LazyLock::new(generate);
static NEW: LazyLock<Secrets> = LazyLock::new(generate);
/// The discard port, on which nothing listens.
const CLOSED_PORT: u16 = 9;

fn generate() -> Secrets {
    Secrets {
        registries: [("harbor.example".to_owned(), Secret::new("registry-password"))].into(),
        s3_key: Some(Secret::new("bucket-secret")),
        ..Secrets::generate(OffsetDateTime::now_utc()).unwrap()
    }
}

struct Workstation(Scratch);

impl Workstation {
    fn new(port: u16, secrets: &Secrets) -> Self {
        let this = Self(Scratch::new());
        let cluster = format!(
            r#"version = 1
name = "identity"
kubernetes = "v1.37.2"
endpoint = {{ by = "external", host = "127.1", port = {port} }}
network = {{ gateway = "10.0.0.2" }}
registries = [{{ host = "harbor.example", username = "admin" }}]
snapshots.s3 = {{ endpoint = "https://s3.example", bucket = "snapshots", access_key = "id" }}
[nodes]
cp1 = {{ role = "control-plane", address = "10.0.0.11/24" }}
w1 = {{ role = "worker", address = "10.0.0.21/24" }}
etcd1 = {{ role = "etcd", address = "10.0.0.41/24" }}
"#
        );
        this.0.write("cluster.toml", &cluster);
        this.use_secrets(secrets);
        this
    }

    /// A directory with the seeds of the old cluster.
    fn rendered() -> Self {
        let this = Self::new(CLOSED_PORT, &OLD);
        this.succeeds(&["render", "--target", "vsphere"]);
        this
    }

    fn use_secrets(&self, secrets: &Secrets) {
        let path = self.0.write("secrets.toml", secrets.to_toml().expose());
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
    }

    fn run(&self, args: &[&str], code: i32) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kindling"));
        // The nodes' addresses may exist outside.
        let offline = args.starts_with(&["secrets", "recover"]).then_some("--offline");
        let output = command
            .args(args)
            .args(offline)
            .current_dir(&self.0.0)
            .env_remove("KINDLING_NO_ENDPOINT_CHECK")
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {text}");
        assert!(!forms(OLD.ca.key.expose()).iter().any(|form| text.contains(form)), "{args:?} printed a key");
        text
    }

    fn succeeds(&self, args: &[&str]) -> String {
        self.run(args, 0)
    }

    /// Asserts that the command fails with this message and changes no file.
    fn refuses(&self, args: &[&str], message: &str) -> String {
        let before = files(&self.0.0);
        let text = self.run(args, 78);
        assert!(text.contains(message), "{args:?}: {text}");
        assert!(files(&self.0.0) == before, "{args:?} changed a file");
        text
    }

    /// Removes every file of the seeds but one.
    fn keep_only(&self, name: &str) {
        let seeds = self.0.path("seeds");
        let all = files(&seeds);
        assert!(all.contains_key(Path::new(name)), "{name}");
        for path in all.into_keys().filter(|path| path != Path::new(name)) {
            fs::remove_file(seeds.join(path)).unwrap();
        }
    }

    fn secrets(&self) -> Secrets {
        let loaded = Secrets::load(&self.0.path("secrets.toml"), None, OffsetDateTime::now_utc());
        loaded.unwrap_or_else(|report| panic!("{report}")).0
    }
}

/// All files below a directory, by relative path.
fn files(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut all, mut directories) = (BTreeMap::new(), vec![root.to_path_buf()]);
    while let Some(directory) = directories.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                directories.push(path);
            } else {
                all.insert(path.strip_prefix(root).unwrap().to_path_buf(), fs::read(path).unwrap());
            }
        }
    }
    all
}

/// Serves TLS handshakes with a certificate that `ca` issued `age` ago for one day. Returns the port.
fn serve(ca: &Pair, age: Duration) -> u16 {
    serve_at("127.0.0.1:0", ca, age)
}

fn serve_at(address: &str, ca: &Pair, age: Duration) -> u16 {
    let names = ["kubernetes".to_owned()];
    let leaf =
        Leaf { common_name: "api", organization: None, names: &names, server: true, life: Duration::DAY };
    let pair = issue(ca, &leaf, OffsetDateTime::now_utc() - age).unwrap();
    let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(pair.key.expose().as_bytes()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![certificate], key).unwrap());
    let listener = TcpListener::bind(address).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = ServerConnection::new(config.clone()).unwrap().complete_io(&mut stream);
        }
    });
    port
}

const RENDERS: [&[&str]; 5] = [
    &["render"],
    &["render", "--target", "vsphere"],
    &["render", "--target", "libvirt"],
    &["render", "--node", "w1"],
    &["render", "--node", "etcd1"],
];

#[test]
fn render_refuses_to_replace_seeds_of_another_identity() {
    let workstation = Workstation::rendered();
    workstation.use_secrets(&NEW);
    for args in RENDERS {
        let text = workstation.refuses(args, "/role.toml belongs to another cluster");
        assert!(text.contains("from a backup") && text.contains("--new-cluster"), "{text}");
    }
    workstation.refuses(&["render", "--no-endpoint-check"], "seeds/cp1/role.toml belongs to another cluster");
    for (part, secrets) in [
        (Part::FrontProxyCa, Secrets { front_proxy_ca: NEW.front_proxy_ca.clone(), ..OLD.clone() }),
        (Part::EtcdCa, Secrets { etcd_ca: NEW.etcd_ca.clone(), ..OLD.clone() }),
        (Part::ServiceAccount, Secrets { service_account: NEW.service_account.clone(), ..OLD.clone() }),
    ] {
        workstation.use_secrets(&secrets);
        workstation.refuses(&["render"], &format!("its {part} is sha256:"));
    }
    workstation.use_secrets(&OLD);
    workstation.succeeds(&["secrets", "rotate"]);
    workstation.succeeds(&["render"]);
}

#[test]
fn any_remaining_file_identifies_the_cluster() {
    for name in
        ["admin.conf", "w1/role.toml", "cp1/user-data", "cp1/seed.img", "vsphere/cp1/guestinfo.userdata"]
    {
        let workstation = Workstation::rendered();
        workstation.keep_only(name);
        workstation.use_secrets(&NEW);
        workstation
            .refuses(&["render", "--node", "etcd1"], &format!("seeds/{name} belongs to another cluster"));

        fs::write(workstation.0.path("seeds").join(name), "damaged").unwrap();
        workstation.refuses(&["render"], &format!("cannot determine which cluster seeds/{name} belongs to"));
    }
}

#[test]
fn new_cluster_keeps_the_previous_seeds_in_a_backup() {
    let workstation = Workstation::rendered();
    let seeds = workstation.0.path("seeds");
    fs::rename(seeds.join("cp1"), seeds.join("removed-node")).unwrap();
    let before = files(&seeds);
    workstation.use_secrets(&NEW);
    let text = workstation.succeeds(&["render", "--new-cluster"]);
    let backup = text.split([' ', ';']).find(|word| word.starts_with("seeds/replaced_")).expect(&text);
    assert!(files(&workstation.0.path(backup)) == before);
    assert_eq!(fs::metadata(workstation.0.path(backup)).unwrap().permissions().mode() & 0o777, 0o700);

    // The directory now belongs to the new cluster, and the flag has nothing more to move.
    for args in [&["render"][..], &["render", "--new-cluster"]] {
        let text = workstation.succeeds(args);
        assert!(!text.contains("wrote") && !text.contains("moved"), "{text}");
    }
    fs::remove_file(workstation.0.path("secrets.toml")).unwrap();
    workstation.succeeds(&["secrets", "recover", "--from", backup]);
    assert_eq!(workstation.secrets().ca, OLD.ca);
}

#[test]
fn render_refuses_an_endpoint_with_another_ca_even_if_its_certificate_expired() {
    for age in [Duration::ZERO, Duration::days(2)] {
        let port = serve(&OLD.ca, age);
        let workstation = Workstation::new(port, &NEW);
        for args in RENDERS {
            workstation.refuses(args, &format!("the server at 127.1:{port} does not belong to this cluster"));
        }
        workstation.succeeds(&["render", "--new-cluster"]);
        workstation.succeeds(&["render", "--no-endpoint-check"]);
        Workstation::new(port, &OLD).succeeds(&["render"]);
    }
}

#[test]
fn endpoint_that_closes_is_no_cluster_and_one_that_stalls_is_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let workstation = Workstation::new(listener.local_addr().unwrap().port(), &NEW);
    // As a load balancer without backends does.
    std::thread::scope(|scope| {
        scope.spawn(|| drop(crate::token::asked_within_a_minute(&listener)));
        workstation.succeeds(&["render"]);
    });
    workstation.refuses(&["render"], "the TLS handshake timed out");
}

#[test]
fn lost_secrets_lead_to_the_backup_and_not_to_new_secrets() {
    let workstation = Workstation::rendered();
    let remedy = "remedy: restore the secrets file from a backup";
    workstation.0.write("secrets.toml", "");
    workstation.refuses(&["render"], remedy);
    fs::remove_file(workstation.0.path("secrets.toml")).unwrap();
    let text = workstation.refuses(&["render"], remedy);
    assert!(!text.contains("kindling new"), "{text}");
    workstation.refuses(&["new"], "kindling secrets recover");
    fs::remove_file(workstation.0.path("cluster.toml")).unwrap();
    workstation.refuses(&["new"], "contains the seeds of an existing cluster");
}

#[test]
fn secrets_are_recovered_from_every_form_of_a_control_plane_seed() {
    let workstation = Workstation::rendered();
    assert!(workstation.succeeds(&["secrets", "recover"]).contains("nothing was changed"));
    workstation.use_secrets(&NEW);
    workstation.refuses(&["secrets", "recover"], "secrets.toml already exists");
    for from in
        ["", "cp1", "cp1/role.toml", "cp1/user-data", "cp1/seed.img", "vsphere/cp1/guestinfo.userdata"]
    {
        fs::remove_file(workstation.0.path("secrets.toml")).unwrap();
        workstation.succeeds(&["secrets", "recover", "--from", &format!("seeds/{from}")]);
        let secrets = workstation.secrets();
        assert_eq!(
            [&secrets.ca, &secrets.front_proxy_ca, &secrets.etcd_ca],
            [&OLD.ca, &OLD.front_proxy_ca, &OLD.etcd_ca]
        );
        assert_eq!(secrets.service_account.key, OLD.service_account.key, "{from}");
        assert_eq!(secrets.registries, OLD.registries, "{from}");
        // With an external etcd, only the seeds of its members have the bucket's key.
        assert_eq!(secrets.s3_key, OLD.s3_key.clone().filter(|_| from.is_empty()), "{from}");
        if from.is_empty() {
            workstation.succeeds(&["render"]);
        }
    }
}

#[test]
fn recover_reads_a_pki_directory_and_can_encrypt() {
    let workstation = Workstation::new(CLOSED_PORT, &NEW);
    fs::remove_file(workstation.0.path("secrets.toml")).unwrap();
    fs::create_dir_all(workstation.0.path("pki/etcd")).unwrap();
    for (name, pair) in [("ca", &OLD.ca), ("front-proxy-ca", &OLD.front_proxy_ca), ("etcd/ca", &OLD.etcd_ca)]
    {
        workstation.0.write(&format!("pki/{name}.crt"), &pair.certificate);
        workstation.0.write(&format!("pki/{name}.key"), pair.key.expose());
    }
    workstation.0.write("pki/sa.pub", &OLD.service_account.public);
    let recover = ["secrets", "recover", "--from", "pki"];
    workstation.refuses(&recover, "pki contains no valid `sa_key`");
    workstation.0.write("pki/sa.key", NEW.service_account.key.expose());
    workstation.refuses(&recover, "the recovered secrets are invalid");
    workstation.0.write("pki/sa.key", OLD.service_account.key.expose());
    workstation.succeeds(&recover);
    assert_eq!(workstation.secrets().identity(), OLD.identity());

    #[expect(deprecated, reason = "Kindling uses X25519 keys")]
    let recipient = age::x25519::Identity::generate().to_public().to_string();
    workstation
        .succeeds(&[&recover[..], &["--secrets", "other.toml", "--age-recipient", &recipient]].concat());
    assert!(fs::read_to_string(workstation.0.path("other.toml.age")).unwrap().starts_with("-----BEGIN AGE"));
    assert!(!workstation.0.path("other.toml").exists());
}

#[test]
fn recover_refuses_seeds_without_keys_and_seeds_of_two_clusters() {
    let (workstation, other) = (Workstation::rendered(), Workstation::new(CLOSED_PORT, &NEW));
    fs::remove_file(workstation.0.path("secrets.toml")).unwrap();
    workstation.refuses(&["secrets", "recover", "--from", "seeds/w1"], "seeds/w1 contains no valid `ca_key`");
    other.succeeds(&["render"]);
    fs::rename(other.0.path("seeds/cp1"), workstation.0.path("seeds/cp2")).unwrap();
    workstation.refuses(&["secrets", "recover"], "belong to different clusters");
}

#[test]
fn foreign_server_at_the_vip_of_a_running_cluster_is_not_taken_for_another_cluster() {
    if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
        return crate::support::here::skip("a network namespace needs root");
    }
    let script = "ip link set lo up && ip address add 10.0.0.1/24 dev lo";
    assert!(Command::new("sh").args(["-c", script]).status().unwrap().success());
    let workstation = Workstation::new(8443, &NEW);
    let file = fs::read_to_string(workstation.0.path("cluster.toml")).unwrap();
    let stacked = r#"by = "stacked", vip = "10.0.0.10", proxy = "haproxy""#;
    workstation.0.write("cluster.toml", &file.replace(r#"by = "external", host = "127.1""#, stacked));
    serve_at("10.0.0.10:8443", &OLD.ca, Duration::ZERO);
    workstation.refuses(&["render", "--node", "w1"], "--new-cluster");
    serve_at("10.0.0.11:6443", &NEW.ca, Duration::ZERO);
    for args in RENDERS {
        let text = workstation.refuses(args, "another server responds at the endpoint 10.0.0.10:8443");
        assert!(
            text.contains("--server https://10.0.0.11:6443")
                && !text.contains("recover")
                && !text.contains("--new-cluster"),
            "{text}"
        );
    }
}
