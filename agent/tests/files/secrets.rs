//! `kindling new` and the secrets file: what is made, what is refused, and in which words.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::*;
use model::error::Diagnostic;
use model::text::input::{Report, Source};
use time::Duration;
use workstation::project::cluster_file::Cluster;
use workstation::project::new;
use workstation::project::secrets::Secrets;
use workstation::project::secrets::change;
use workstation::project::secrets::sealed::SecretsFile;

fn parse(text: &str, cluster: Option<&Cluster>) -> Result<(Secrets, Report), Report> {
    Secrets::parse(Source::new("secrets.toml", text), cluster, NOW)
}

/// Real secrets in which `change` was done to the text; what is said of them, without the places.
fn told(cluster: Option<&Cluster>, change: impl FnOnce(String) -> String) -> Vec<String> {
    let text = change(REAL.to_toml().expose().to_owned());
    let report = match parse(&text, cluster) {
        Ok((_, report)) | Err(report) => report,
    };
    assert!(!report.to_string().contains(REAL.token.expose()), "the token was shown");
    report.problems.iter().map(|p| format!("{}: {}", p.key, p.message)).collect()
}

fn swap(text: String, one: &str, other: &str) -> String {
    assert!(text.contains(one), "nothing to change");
    text.replace(one, other)
}

#[test]
fn what_is_made_is_valid_and_reads_back() {
    let text = REAL.to_toml();
    let (read, report) = parse(text.expose(), Some(&example("lecture"))).unwrap_or_else(|r| panic!("{r}"));
    assert!(report.problems.is_empty(), "{report}");
    assert_eq!(read.to_toml(), text);
    assert_eq!(read.vrrp_password.expose().len(), 8);
    assert_eq!(read.token_made, NOW);
}

#[test]
fn debug_shows_no_secret() {
    let shown = format!("{:?}", *REAL);
    for secret in
        [REAL.token.expose(), REAL.vrrp_password.expose(), REAL.ca.key.expose().lines().nth(1).unwrap()]
    {
        assert!(!shown.contains(secret));
    }
}

#[test]
fn openssl_reads_the_certificates_as_kubeadm_makes_them() {
    let scratch = Scratch::new();
    let ca = scratch.write("ca.crt", &REAL.ca.certificate);
    let admin = scratch.write("admin.crt", &REAL.admin.certificate);
    let show = ["x509", "-noout", "-subject", "-ext", "basicConstraints,keyUsage,extendedKeyUsage", "-in"];
    let Some((good, text)) = run("openssl", &[&show[..], &[ca.to_str().unwrap()]].concat()) else { return };
    assert!(good, "{text}");
    // openssl 3.2 has no spaces around the sign
    let text = text.replace(" = ", "=");
    for part in ["CN=kubernetes", "CA:TRUE", "Digital Signature, Key Encipherment, Certificate Sign"] {
        assert!(text.contains(part), "no {part} in {text}");
    }
    let (_, text) = run("openssl", &[&show[..], &[admin.to_str().unwrap()]].concat()).unwrap();
    let text = text.replace(" = ", "=");
    for part in ["CN=kubernetes-admin", "O=system:masters", "TLS Web Client Authentication"] {
        assert!(text.contains(part), "no {part} in {text}");
    }
    let at = NOW.unix_timestamp().to_string();
    let verify = ["verify", "-attime", &at, "-CAfile", ca.to_str().unwrap(), admin.to_str().unwrap()];
    let (good, text) = run("openssl", &verify).unwrap();
    assert!(good, "{text}");
}

#[test]
fn a_bad_token_is_not_quoted() {
    let said = told(None, |t| swap(t, REAL.token.expose(), "abcdef.0123"));
    assert_eq!(
        said,
        [
            "token.value: not a bootstrap token (expected 6 characters, a dot and 16 characters, using only a-z and 0-9)"
        ]
    );
}

#[test]
fn a_token_that_expired_is_refused_unless_it_lives_for_ever() {
    let cluster = example("lecture");
    let said =
        told(Some(&cluster), |t| swap(t, "made = 2026-01-31T12:00:00Z", "made = 2026-01-30T06:00:00Z"));
    assert_eq!(
        said,
        [
            "token.made: the bootstrap token expired: it was created 30 hours ago and its TTL is 24 hours (`token_ttl_hours` in the cluster file)"
        ]
    );
    let for_ever =
        self::cluster(&new::EXAMPLES[1].1.replace("services =", "token_ttl_hours = 0\nservices ="));
    let said =
        told(Some(&for_ever), |t| swap(t, "made = 2026-01-31T12:00:00Z", "made = 2020-01-30T06:00:00Z"));
    assert!(said.is_empty(), "{said:?}");
    let said = told(None, |t| swap(t, "made = 2026-01-31T12:00:00Z", "made = 2026-01-31"));
    assert_eq!(said, ["token.made: is not a date and time with a UTC offset, such as 2026-01-31T12:00:00Z"]);
}

#[test]
fn a_ca_must_match_its_key() {
    let said = told(None, |t| swap(t, REAL.ca.key.expose().trim_end(), REAL.etcd_ca.key.expose().trim_end()));
    assert_eq!(said, ["pki.ca_key: does not match the certificate: their public keys differ"]);
    let said = told(None, |t| swap(t, REAL.ca.key.expose().trim_end(), "lost"));
    assert_eq!(said, ["pki.ca_key: is not a PEM private key (PKCS#8, PKCS#1 for RSA, or SEC 1 for ECDSA)"]);
}

#[test]
fn a_certificate_that_is_no_ca_is_refused() {
    let said = told(None, |t| {
        let t = swap(t, REAL.front_proxy_ca.certificate.trim_end(), REAL.admin.certificate.trim_end());
        swap(t, REAL.front_proxy_ca.key.expose().trim_end(), REAL.admin.key.expose().trim_end())
    });
    assert_eq!(
        said,
        ["pki.front_proxy_ca: is not a CA certificate (basic constraints are missing or CA:FALSE)"]
    );
    let said = told(None, |t| swap(t, REAL.etcd_ca.certificate.trim_end(), "-----BEGIN NOTHING-----"));
    assert_eq!(said, ["pki.etcd_ca: is not a PEM certificate"]);
}

#[test]
fn certificates_that_ended_are_refused_and_those_that_soon_will_are_told() {
    let at = |days: i64| {
        let text = REAL.to_toml();
        let source = Source::new("secrets.toml", text.expose());
        let (Ok((_, report)) | Err(report)) = Secrets::parse(source, None, NOW + Duration::days(days));
        report.problems.iter().map(|p| format!("{}: {}", p.key, p.message)).collect::<Vec<_>>()
    };
    assert!(at(300).is_empty());
    assert_eq!(at(366), ["pki.admin: has expired"]);
    assert_eq!(
        at(3600)[0],
        "pki.ca: the CA certificate expires in 50 days, which invalidates every certificate that it signed"
    );
    assert_eq!(
        at(4000),
        [
            "pki.ca: has expired",
            "pki.front_proxy_ca: has expired",
            "pki.etcd_ca: has expired",
            "pki.admin: has expired"
        ]
    );
    assert_eq!(at(-1).len(), 4, "not valid yet");
}

#[test]
fn the_administrator_must_be_of_this_ca() {
    let other = Secrets::generate(NOW).unwrap();
    let said = told(None, |t| {
        let t = swap(t, REAL.admin.certificate.trim_end(), other.admin.certificate.trim_end());
        swap(t, REAL.admin.key.expose().trim_end(), other.admin.key.expose().trim_end())
    });
    assert_eq!(said, ["pki.admin: was not signed by `pki.ca`"]);
}

#[test]
fn the_service_account_keys_must_be_a_pair() {
    let said = told(None, |t| {
        swap(t, REAL.service_account.key.expose().trim_end(), REAL.ca.key.expose().trim_end())
    });
    assert_eq!(said, ["pki.sa_key: the private key does not match `pki.sa_public`"]);
}

#[test]
fn passwords_fit_their_programs() {
    for password in ["more than eight", "eight888 ", "seven77", "1234567é", ""] {
        let said = told(None, |t| swap(t, REAL.vrrp_password.expose(), password));
        assert_eq!(said, ["vrrp.password: must be 8 characters long and contain only letters and digits"]);
    }
    let said = told(None, |t| swap(t, REAL.stats_password.expose(), "1234567"));
    assert_eq!(said, ["stats.password: must be 8 to 64 characters long and contain only letters and digits"]);
}

#[test]
fn logins_of_registries_are_whole_or_absent() {
    let cluster = cluster(&new::EXAMPLES[1].1.replace("# username", "username"));
    let said = told(Some(&cluster), |t| t);
    assert_eq!(
        said,
        [
            "registries: missing password for registry harbor.kang.org, which has a `username` in the cluster file"
        ]
    );
    let with = |t: String| {
        t.replace("\n[pki]", "\n[registries.\"harbor.kang.org\"]\npassword = \"123456\"\n\n[pki]")
    };
    assert!(told(Some(&cluster), with).is_empty());
    let said = told(Some(&example("lecture")), with);
    assert_eq!(
        said,
        ["registries: registry harbor.kang.org has a password, but no `username` in the cluster file"]
    );
}

#[test]
fn new_writes_its_files_and_overwrites_none() {
    for (name, _) in new::EXAMPLES {
        let scratch = Scratch::new();
        let folder = scratch.path("cluster");
        let written = new::create(&folder, Some(name), NOW).unwrap();
        let names = ["cluster.toml", "secrets.toml", "cluster.schema.json", ".gitignore"];
        assert_eq!(written, names.map(|name| folder.join(name)));
        let text = fs::read_to_string(&written[0]).unwrap();
        assert!(text.starts_with("#:schema ./cluster.schema.json\n"), "editors find the schema by it");
        let mode = fs::metadata(folder.join("secrets.toml")).unwrap().permissions().mode();
        assert_eq!(mode & 0o7777, 0o600);
        let (cluster, report) =
            workstation::project::cluster_file::load(&written[0]).unwrap_or_else(|r| panic!("{r}"));
        assert!(report.problems.is_empty(), "{report}");
        Secrets::load(&written[1], Some(&cluster), NOW).unwrap_or_else(|r| panic!("{r}"));
    }
    for there in ["cluster.toml", "secrets.toml"] {
        let scratch = Scratch::new();
        let path = scratch.write(there, "precious");
        let error = new::create(&scratch.0, None, NOW).unwrap_err().with_remedy();
        let expected = format!(
            "{} already exists\n  remedy: choose another directory; to renew only the bootstrap token and the admin certificate, run `kindling secrets renew`",
            path.display()
        );
        assert_eq!(error, expected);
        assert_eq!(fs::read_to_string(path).unwrap(), "precious");
        assert_eq!(fs::read_dir(&scratch.0).unwrap().count(), 1, "nothing was written");
    }
    let error = new::create(&Scratch::new().0, Some("huge"), NOW).unwrap_err().with_remedy();
    assert_eq!(
        error,
        "unknown example `huge`\n  remedy: choose one of template, lecture, stacked, single, demo, external-etcd, vsphere, libvirt, default"
    );
}

#[test]
fn renewing_replaces_what_ends_and_nothing_else() {
    let scratch = Scratch::new();
    let cluster = example("lecture");
    new::create(&scratch.path("c"), None, NOW).unwrap();
    let path = scratch.path("c/secrets.toml");
    let (old, _) = Secrets::load(&path, None, NOW).unwrap();
    let later = NOW + Duration::days(400);
    let report = Secrets::load(&path, Some(&cluster), later).unwrap_err().to_string();
    assert!(report.contains("the bootstrap token expired"), "{report}");
    change::renew(&SecretsFile::new(&path, None), later, false).unwrap();
    let (renewed, report) = Secrets::load(&path, Some(&cluster), later).unwrap_or_else(|r| panic!("{r}"));
    assert!(report.problems.is_empty(), "{report}");
    assert_ne!(renewed.token, old.token);
    assert_ne!(renewed.admin.certificate, old.admin.certificate);
    assert_eq!(renewed.ca.certificate, old.ca.certificate);
    assert_eq!(renewed.service_account.public, old.service_account.public);
    assert_eq!(renewed.vrrp_password, old.vrrp_password);
}

#[test]
fn rotating_replaces_the_passwords_too_and_keeps_the_cluster() {
    let scratch = Scratch::new();
    new::create(&scratch.path("c"), None, NOW).unwrap();
    let path = scratch.path("c/secrets.toml");
    let (old, _) = Secrets::load(&path, None, NOW).unwrap();
    change::rotate(&SecretsFile::new(&path, None), NOW, false).unwrap();
    let (new, _) = Secrets::load(&path, None, NOW).unwrap();
    assert_ne!(new.token, old.token);
    assert_ne!(new.vrrp_password, old.vrrp_password);
    assert_ne!(new.stats_password, old.stats_password);
    assert_eq!((new.ca.key, new.etcd_ca.key), (old.ca.key, old.etcd_ca.key));
    assert_eq!(new.service_account.key, old.service_account.key);
}

#[test]
fn a_file_that_others_may_read_is_refused() {
    let scratch = Scratch::new();
    let path = scratch.write("secrets.toml", REAL.to_toml().expose());
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    let report = Secrets::load(&path, None, NOW).unwrap_err().to_string();
    let expected = format!(
        "{}:1:1: error: permissions 0640 are too open: other users can read or modify the secrets in this file\n  \
         remedy: run `chmod 0600` on the file; if other users had access to it, generate new secrets",
        path.display()
    );
    assert_eq!(report, expected);
}

#[test]
fn a_file_that_is_not_there_or_empty_or_not_text_is_told() {
    let scratch = Scratch::new();
    let cases: [(&str, Option<&[u8]>, &str); 4] = [
        ("missing.toml", None, "file not found"),
        ("empty.toml", Some(b""), "the file is empty"),
        ("utf16.toml", Some(&[0xff, 0xfe, 0]), "the file is encoded as UTF-16"),
        (
            "latin1.toml",
            Some(b"version = 1\n# caf\xe9\n"),
            "the file is not UTF-8 text: line 2 has an invalid byte",
        ),
    ];
    for (name, bytes, message) in cases {
        let path = scratch.path(name);
        if let Some(bytes) = bytes {
            fs::write(&path, bytes).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        }
        for report in [
            Secrets::load(&path, None, NOW).unwrap_err(),
            workstation::project::cluster_file::load(&path).unwrap_err(),
        ] {
            let problems: Vec<_> = report.problems.iter().map(|p| p.message.as_str()).collect();
            assert_eq!(problems, [message], "{name}");
        }
    }
}
