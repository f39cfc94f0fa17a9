//! No secret is in anything that is printed, in no form, wherever the operator wrote it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::support::*;
use model::role::types::Secret;
use workstation::project::new;
use workstation::project::secrets::Secrets;
use workstation::project::seeds;

const REGISTRY: &str = "pa\"ss\\w'rd+1";

/// Every secret of the cluster.
pub fn all(secrets: &Secrets) -> Vec<String> {
    // The token's id is public.
    let mut all = vec![secrets.token.expose()[7..].to_owned()];
    all.extend(
        secrets.registries.values().flat_map(|it| [it.expose().to_owned(), format!("admin:{}", it.expose())]),
    );
    all.extend(secrets.node_api.iter().map(|it| it.key.expose().to_owned()));
    all.extend([&secrets.vrrp_password, &secrets.stats_password].map(|secret| secret.expose().to_owned()));
    let pairs = [&secrets.ca, &secrets.front_proxy_ca, &secrets.etcd_ca, &secrets.admin];
    all.extend(pairs.map(|pair| pair.key.expose().to_owned()));
    all.push(secrets.service_account.key.expose().to_owned());
    all
}

/// Runs the program, and returns all that it printed.
fn printed(args: &[&str]) -> String {
    // The example's endpoint may be a real host on this machine's network.
    let output = Command::new(env!("CARGO_BIN_EXE_kindling"))
        .args(args)
        .env("KINDLING_NO_ENDPOINT_CHECK", "1")
        .output()
        .unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn no_command_prints_a_secret_in_any_form() {
    let scratch = Scratch::new();
    let text = new::EXAMPLES[1].1.replace("# username", "username");
    let file = scratch.write("cluster.toml", &text);
    let now = time::OffsetDateTime::now_utc();
    let registries = [("harbor.kang.org".to_owned(), Secret::new(REGISTRY))].into();
    let secrets = Secrets { registries, ..Secrets::generate(now).unwrap() };
    let toml = secrets.to_toml().expose().to_owned();
    let forms: Vec<String> = all(&secrets).iter().flat_map(|secret| forms(secret)).collect();
    #[expect(deprecated, reason = "Kindling uses X25519 keys")]
    let identity = age::x25519::Identity::generate();
    let identity = age::secrecy::ExposeSecret::expose_secret(&identity.to_string()).to_owned();
    let token = secrets.token.expose();
    let made = toml.lines().find(|line| line.starts_with("made = ")).unwrap();
    let (ca, key) = (secrets.ca.certificate.trim_end(), secrets.ca.key.expose().trim_end());
    // What is right, and each way in which a secret comes to stand in the wrong place.
    let mut files = vec![
        toml.clone(),
        toml.replace('\n', "\r\n"),
        toml.replace(made, &format!("made = \"{token}\"")),
        toml.replace("version = 2", &format!("version = \"{token}\"")),
        toml.replace("version = 2", &format!("version = 2\nage_recipients = [\"{identity}\"]")),
        toml.replace("version = 2", &format!("version = 2\nage_recipients = \"{token}\"")),
        toml.replace(&format!("value = \"{token}\""), &format!("value = [\"{token}\"]")),
        toml.replace(ca, &format!("{ca}\n{key}")),
        toml.replace(ca, key),
        toml.replace(key, &key.replace('\n', "\n ")),
        toml.replace(key, &key[..key.len() - 40]),
        toml.replace("password = ", "password = 1"),
        toml.replace("'''", "\""),
        toml.lines().rev().map(|line| format!("{line}\n")).collect(),
    ];
    files.push(toml.replace("[vrrp]", "[vrpp]"));
    let file = file.to_str().unwrap();
    for (n, text) in files.iter().enumerate() {
        let path = scratch.write("secrets.toml", text);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        let path = path.to_str().unwrap();
        let out = scratch.path(&format!("out{n}"));
        let common = ["--cluster", file, "--secrets", path];
        let mut said = vec![
            printed(&["check", file, "--secrets", path]),
            printed(&["check", file, "--secrets", path, "--json"]),
            printed(&[&["render", "--out", out.to_str().unwrap()], &common[..]].concat()),
            printed(&["secrets", "renew", "--secrets", scratch.path("secrets.toml").to_str().unwrap()]),
        ];
        fs::write(path, text).unwrap();
        for node in ["master1", "node1", "ha1"] {
            said.push(printed(&[&["plan", "--node", node], &common[..]].concat()));
        }
        if n == 0 {
            assert!(
                said.iter().any(|said| said.contains("lines with secrets)")),
                "no plan was made: {said:?}"
            );
        }
        said.push(printed(&["plan", path]));
        for said in said {
            let shown = forms.iter().chain([&identity]).find(|form| said.contains(form.as_str()));
            assert_eq!(shown, None, "file {n}:\n{said}");
        }
    }
    // On a machine there is only its role file.
    let cluster = cluster(&text);
    for node in &cluster.nodes {
        let role = seeds::role_file(&cluster, &secrets, node).to_toml();
        for text in [role.clone(), role.replace("\"\"\"", "\""), role.replace("token = ", "token_expires = ")]
        {
            let path = scratch.write("role.toml", &text);
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
            for command in ["check", "plan"] {
                let said = printed(&[command, path.to_str().unwrap()]);
                assert_eq!(
                    forms.iter().find(|form| said.contains(form.as_str())),
                    None,
                    "{}:\n{said}",
                    node.name
                );
            }
        }
    }
}
