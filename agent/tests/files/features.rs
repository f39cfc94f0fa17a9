//! The hardened profile, component files, manifests and host settings in the cluster file, the secrets and the seeds.

use std::fs;
use std::path::PathBuf;

use crate::support::{NOW, REAL, Scratch, assert_golden, bless, cluster_file, data, dummies, forms};
use model::role::{NodeSpec, RoleFile};
use model::text::input::Source;
use workstation::project::cluster_file::{self, Cluster};
use workstation::project::secrets::Secrets;
use workstation::project::seeds::hypervisor::Target;
use workstation::project::seeds::{self, role_file};
use workstation::project::{new, recover};

const BASE: &str =
    "version = 1\nname = 'c'\nkubernetes = 'v1.37.2'\nendpoint = { by = 'stacked', vip = '10.0.0.10' }
network.gateway = '10.0.0.2'\nnodes.cp1 = { role = 'control-plane', address = '10.0.0.11/24', taints = [] }";

const AWS: &str = "snapshots.s3 = { endpoint = 'https://s3.eu-central-1.amazonaws.com', bucket = 'etcd', access_key = 'A' }";

pub fn fixture(name: &str) -> PathBuf {
    data("../features").join(name)
}

fn parse(edit: &str) -> Result<Cluster, String> {
    let read = Cluster::parse(Source::new(fixture("cluster.toml"), cluster_file(&[BASE, edit])));
    read.map(|it| it.0).map_err(|report| report.to_string())
}

fn full() -> Cluster {
    cluster_file::load(&fixture("cluster.toml")).unwrap().0
}

fn secrets_with(tables: &str) -> Result<Secrets, String> {
    let text = Secrets { components: Default::default(), ..REAL.clone() }
        .to_toml()
        .expose()
        .replace("version = 2", "version = 3");
    Secrets::parse(Source::new("secrets.toml", text + tables), Some(&full()), NOW)
        .map(|it| it.0)
        .map_err(|report| report.to_string())
}

fn secrets() -> Secrets {
    secrets_with(&fs::read_to_string(fixture("secrets-3.toml")).unwrap()).unwrap()
}

#[test]
fn role_file_of_version_2_is_read_whole() {
    let (cluster, path) = (full(), fixture("role-2.toml"));
    if bless() && !path.exists() {
        let secrets = Secrets { components: secrets().components, ..dummies() };
        fs::write(&path, role_file(&cluster, &secrets, cluster.node("cp1").unwrap()).to_toml()).unwrap();
    }
    let source = Source::new(&path, fs::read_to_string(&path).unwrap());
    assert_eq!(RoleFile::parse(source.clone()).unwrap().0.to_toml(), source.text);
    let spec = NodeSpec::parse(source).unwrap().0;
    let setup = &spec.control_plane().unwrap().setup;
    assert_eq!(setup.manifests[0].text(), fs::read_to_string(fixture("team.yaml")).ok());
    // etcd stores the key names, so they are part of the format.
    assert_golden(&fixture("encryption.yaml"), &setup.encryption.file().unwrap().content);
    assert_golden(&fixture("metallb.yaml"), &cluster.setup.manifests[1].text().unwrap());
}

#[test]
fn role_file_keeps_version_1_unless_it_needs_a_new_table() {
    let versions =
        ["", "security.profile = 'kubeadm'", "security.profile = 'hardened'", "metrics.etcd = '0.0.0.0'"]
            .map(|edit| {
                let cluster = parse(edit).unwrap();
                role_file(&cluster, &REAL, &cluster.nodes[0]).version
            });
    assert_eq!(versions, [1, 1, 2, 2]);
}

#[test]
fn secrets_of_version_3_survive_a_rewrite_and_a_recovery_and_reach_no_worker() {
    let (secrets, scratch) = (secrets(), Scratch::new());
    seeds::write(&full(), &secrets, &scratch.path("seeds"), None, None, false).unwrap();
    let path =
        recover::recover(&scratch.path("seeds"), &scratch.path("secrets.toml"), Vec::new(), NOW, false)
            .unwrap();
    let [old, new] = [secrets, Secrets::load(&path, Some(&full()), NOW).unwrap().0].map(|it| it.components);
    assert!(
        old.encryption_keys.len() == 2
            && old.encryption_keys == new.encryption_keys
            && old.files == new.files
    );
    let [control_plane, worker] = ["cp1", "w1"]
        .map(|node| fs::read_to_string(scratch.path(&format!("seeds/{node}/role.toml"))).unwrap());
    for secret in ["canary-in-a-secret-file", "only-a-test-key-of-32-bytes"] {
        assert_eq!(
            [&control_plane, &worker].map(|text| forms(secret).iter().any(|form| text.contains(form))),
            [true, false]
        );
    }
}

#[test]
fn mistakes_in_the_secrets_are_reported_without_their_values() {
    for (tables, expected) in [
        ("", "kindling secrets rotate-encryption-key"),
        ("", "the secret file webhook.conf is missing"),
        ("[encryption]\nkeys = ['canary', 7]", "key 2 is invalid"),
        ("[encryption]\nkeys = 'canary'", "must be of type array"),
        ("[files]\nother = 'canary'", "does not declare this file"),
        ("[files]\nwebhook.conf = 'canary'", "quote the name"),
    ] {
        let report = secrets_with(tables).unwrap_err();
        assert!(report.contains(expected) && !report.contains("canary"), "{report}");
    }
}

#[test]
fn every_new_cluster_is_hardened_and_each_part_can_be_turned_off() {
    for example in new::names() {
        let scratch = Scratch::new();
        let cluster = cluster_file::load(&new::create(&scratch.0, Some(example), NOW).unwrap()[0]).unwrap().0;
        assert!(cluster.setup.encryption.encrypts && cluster.host.kubelet_certificates, "{example}");
    }
    let keys = workstation::reference::keys()
        .into_iter()
        .filter(|key| key.parent() == "security" && key.kind.to_string() == "true or false");
    let off: String = keys
        .inspect(|key| assert!(key.description.contains("Without it"), "{}", key.key))
        .map(|key| key.key + " = false\n")
        .collect();
    assert_eq!(
        format!("{:?}", parse(&(off + "security.profile = 'hardened'")).unwrap()),
        format!("{:?}", parse("").unwrap())
    );
    let own = parse(
        "security.profile = 'hardened'\napi_server_args.audit-log-maxage = '90'\nkubelet.podPidsLimit = 9999",
    )
    .unwrap();
    assert_eq!(
        (own.arguments.api_server_args["audit-log-maxage"].as_str(), own.kubelet.get("podPidsLimit")),
        ("90", Some(&9999.into()))
    );
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let file = |flag: &str, kind: &str| {
        format!(
            "{flag} = '/etc/kubernetes/files/a'\nfiles = [{{ name = 'a', content = '--- {{apiVersion: v1, kind: {kind}}}' }}]"
        )
    };
    let pool = |list: &str| format!("addons = ['metallb']\nmetallb.addresses = [{list}]");
    let disk = |keys: &str| format!("nodes.cp1.disks = [{{ {keys} }}]");
    #[rustfmt::skip]
    let cases: &[(&str, &str)] = &[
        ("api_server_args.encryption-provider-config = '/etc/kubernetes/pki/enc.yaml'", "nothing delivers /etc/kubernetes/pki/enc.yaml"),
        ("api_server_args.audit-policy-file = 'audit.yaml'", "nothing delivers audit.yaml"),
        ("api_server_args.tls-sni-cert-key = '/etc/kubernetes/pki/apiserver.crt,/etc/kubernetes/pki/b.key:a.test'", "nothing delivers /etc/kubernetes/pki/b.key to"),
        ("etcd_args.client-crl-file = '/etc/crl'", "nothing delivers"),
        (&file("api_server_args.audit-policy-file", "Pod"), "not the kind of file"),
        (&file("api_server_args.audit-policy-file", "Policy"), "has no rules"),
        (&file("api_server_args.audit-policy-file", "Policy").replace("--- ", ""), "not valid JSON"),
        (&file("api_server_args.peer-ca-file", "Policy"), "contains no certificate"),
        (&file("api_server_args.token-auth-file", "Policy"), "contains secrets"),
        (&file("api_server_args.authentication-config", "AuthenticationConfiguration, anonymous: {enabled: false}"), "limits anonymous requests"),
        (&file("api_server_args.oidc-username-claim = 'a'\napi_server_args.authentication-config", "AuthenticationConfiguration"), "both this flag and authentication-config"),
        (&file("api_server_args.authorization-config", "AuthorizationConfiguration, authorizers: [{type: RBAC}]"), "lacks an authorizer"),
        (&file("scheduler_args.config", "KubeSchedulerConfiguration"), "without credentials"),
        (&file("security.profile = 'hardened'\napi_server_args.admission-control-config-file", "AdmissionConfiguration"), "set pod_security = false"),
        (&file("security.profile = 'hardened'\napi_server_args.encryption-provider-config", "EncryptionConfiguration"), "set encrypt_secrets = false"),
        ("security.profile = 'hardened'\napi_server_args.enable-admission-plugins = 'NodeRestriction,EventRateLimit'", "configuration for EventRateLimit"),
        ("api_server_args = { enable-admission-plugins = 'NodeRestriction,Priority', disable-admission-plugins = 'Priority' }", "both enabled and disabled"),
        ("api_server_args.oidc-issuer-url = 'https://a.test'", "unless oidc-client-id is set"),
        ("api_server_args.authorization-mode = 'Node,RBAC,Webhook'", "authorization-webhook-config-file"),
        ("api_server_args.kubelet-certificate-authority = '/etc/kubernetes/pki/ca.crt'", "self-signed"),
        ("api_server_args.tls-cipher-suites = 'TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384'", "HTTP/2"),
        ("scheduler_args.tls-min-version = '1.3'", "not a valid TLS version"),
        ("scheduler_args.bind-address = '10.0.0.11'", "at most one of them"),
        ("etcd_args.listen-metrics-urls = 'http://10.0.0.11:2381'", "[metrics]"),
        ("files = [{ source = 'absent' }]", "cannot read"),
        ("files = [{ source = '/dev/zero' }]", "larger than 16 MiB"),
        ("files = [{ name = '../a', content = '' }]", "a name has up to"),
        ("files = [{ name = 'kindling-a', content = '' }]", "reserved"),
        ("files = [{ name = 'a' }]", "exactly one of"),
        ("files = [{ name = 'a', content = '-----BEGIN PRIVATE KEY-----' }]", "private key"),
        (&format!("files = [{{ name = 'a', content = '{}' }}]", "a".repeat(400 << 10)), "the limit is 384 KiB"),
        ("manifests = [{ source = 'team.yaml' }, { source = 'team.yaml' }]", "used twice"),
        ("manifests = [{ source = 'audit.yaml' }]", "no `metadata.name` in object 1"),
        ("manifests = [{ name = 'a', content = \"a: 1\\n---\\nb: c: d\" }]", "at line 3"),
        ("manifests = [{ name = 'a', content = \"---\\n# nothing\\n---\" }]", "contains no object"),
        ("containerd = [{ source = 'team.yaml' }]", "not valid TOML at line 1"),
        ("containerd = [{ name = 'a', content = 'root = \"/a\"' }]", "preloaded images"),
        ("kubernetes = 'v1.38.0'\nruntime = 'docker'", "Docker works only up to Kubernetes v1.37"),
        (&AWS.replace(" }", ", region = 'us-east-1' }"), "the endpoint is in the region eu-central-1"),
        ("kube_proxy.enabled = false", "flannel needs kube-proxy"),
        ("addons = ['metallb']\nkube_proxy.mode = 'ipvs'", "strict_arp"),
        ("metallb.addresses = ['10.0.0.77']", "not listed in `addons`"),
        (&pool("'10.0.0.9-10.0.0.10'"), "the API endpoint"),
        (&pool("'10.0.0.11'"), "the address of cp1"),
        (&pool("'10.0.0.240/28'"), "broadcast"),
        (&pool("'10.0.1.7'"), "not within the subnet"),
        (&pool("'10.0.0.64/28', '10.0.0.77'"), "overlaps"),
        (&pool("'10.0.0.90-10.0.0.80'"), "not a valid range"),
        ("sysctls.net.ipv4.ip_forward = 0", "depends on the value 1"),
        ("sysctls = { '../a.b' = 1 }", "not a valid sysctl name"),
        ("kernel_modules = ['-r']", "not a valid module name"),
        (&disk("device = '/dev/sdb', mount = '/var/mnt/a'"), "different disk at each boot"),
        (&disk("mount = '/var/mnt/a'"), "exactly one of"),
        (&disk("serial = 'a', mount = '/var/mnt/../lib'"), "cannot be mounted here"),
        (&disk("serial = 'a', mount = '/var/mnt/a' }, { serial = 'b', mount = '/var/mnt/a/b'"), "overlaps the mount point"),
        ("nodes.e = { role = 'etcd', address = '10.0.0.41/24', kernel_modules = ['a'] }", "applies only to"),
        ("security.profile = 'hardened'\nnodes.kubernetes = { role = 'worker', address = '10.0.0.41/24' }", "impersonate"),
    ];
    let results = cases.iter().map(|(edit, expected)| (expected, parse(edit).err().unwrap_or_default()));
    assert_eq!(Vec::from_iter(results.filter(|(expected, report)| !report.contains(**expected))), []);
}

#[test]
fn missing_file_does_not_prevent_access_to_the_nodes() {
    let edit = "manifests = [{ source = 'absent' }]\napi_server_args.encryption-provider-config = '/etc/kubernetes/pki/enc.yaml'";
    let scratch = Scratch::new();
    let path = scratch.write("cluster.toml", &cluster_file(&[BASE, edit]));
    assert_eq!(cluster_file::load(&path).unwrap_err().problems.len(), 2);
    assert_eq!(cluster_file::load_for_access(&path).unwrap().1.problems.len(), 2);
}

#[test]
fn manifests_that_exceed_guestinfo_are_left_to_the_node_api() {
    let userdata = |edit: &str| {
        let cluster = parse(&format!("security.profile = 'hardened'\n{edit}")).unwrap();
        let outputs = crate::support::rendered(&cluster, &REAL, None, Some(Target::Vsphere)).unwrap();
        outputs.into_iter().find(|it| it.path.ends_with("guestinfo.userdata")).unwrap().bytes
    };
    let manifest = |length| {
        format!(
            "manifests = [{{ name = 'a', content = '{{apiVersion: v1, kind: A, metadata: {{name: a{}}}}}' }}]",
            model::pki::password(length).unwrap()
        )
    };
    assert!(userdata(&manifest(100)) != userdata("") && userdata(&manifest(100_000)) == userdata(""));
}

#[test]
fn s3_region_follows_an_aws_endpoint_also_in_a_stored_role_file() {
    let cluster = parse(AWS).unwrap();
    assert_eq!(cluster.snapshots.s3.as_ref().unwrap().region, "eu-central-1");
    let secrets = Secrets { s3_key: Some(model::role::types::Secret::new("secret")), ..REAL.clone() };
    let text = role_file(&cluster, &secrets, &cluster.nodes[0]).to_toml();
    let stored = text.replace("region = \"eu-central-1\"", "region = \"us-east-1\"");
    assert_ne!(stored, text);
    let (file, _) = RoleFile::parse(Source::new("role.toml", stored)).unwrap();
    assert_eq!(file.to_toml(), text);
}

#[test]
fn long_serial_number_is_a_warning_except_on_vsphere() {
    let disk = "nodes.cp1.disks = [{ serial = '123456789012345678901', mount = '/var/mnt/a' }]";
    let warnings = |edit: &str| {
        Cluster::parse(Source::new("c", cluster_file(&[BASE, disk, edit]))).unwrap().1.to_string()
    };
    assert!(warnings("").contains("longer than 20 bytes"));
    assert!(!warnings("vsphere.network = 'a'").contains("longer"));
}

#[test]
fn metallb_announces_each_subnet_only_from_its_nodes() {
    let cluster = parse(
        "addons = ['flannel', 'metallb']\nmetallb.addresses = ['10.0.0.77', '10.0.1.77', '10.0.0.88']
network.subnets = [{ cidr = '10.0.1.0/24', gateway = '10.0.1.1' }]
nodes.w1 = { role = 'worker', address = '10.0.1.21/24' }
nodes.w2 = { role = 'worker', address = '10.0.0.22/24', cards = [{ mac = '52:54:00:00:00:99', address = '10.0.1.22/24' }] }",
    );
    let text = cluster.unwrap().setup.manifests[0].text().unwrap();
    let objects = text.split("---\n").map(|it| model::text::yaml::read::<serde_json::Value>(it).unwrap());
    let summary = objects.map(|it| {
        let values = it["spec"]
            .get("addresses")
            .unwrap_or(&it["spec"]["nodeSelectors"][0]["matchExpressions"][0]["values"]);
        format!("{} {values}", it["metadata"]["name"].as_str().unwrap())
    });
    let expected = [
        r#"kindling ["10.0.0.77-10.0.0.77","10.0.0.88-10.0.0.88"]"#,
        r#"kindling ["cp1","w2"]"#,
        r#"kindling-10-0-1-0 ["10.0.1.77-10.0.1.77"]"#,
        r#"kindling-10-0-1-0 ["w1","w2"]"#,
    ];
    assert_eq!(Vec::from_iter(summary), expected);
}
