//! `kindling node probe` against servers on loopback, and `kindling node network`.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;

use serde_json::{Value, json};

use super::Site;
use model::role::NodeSpec;
use model::role::types::Secret;
use model::text::input::Source;
use workstation::project::seeds::role_file;

/// Starts a server that sends `response` to each request. Returns its port, and the requests.
fn serve(response: &'static str) -> (u16, mpsc::Receiver<String>) {
    let (listener, (sender, requests)) = (TcpListener::bind("10.0.0.1:0").unwrap(), mpsc::channel());
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let respond = |mut stream: TcpStream| {
            let mut request = [0; 4096];
            if let Ok(length @ 1..) = stream.read(&mut request) {
                let _ = sender.send(String::from_utf8_lossy(&request[..length]).into_owned());
                let _ = stream.write_all(response.as_bytes());
            }
        };
        listener.incoming().flatten().for_each(respond);
    });
    (port, requests)
}

fn probe(site: &Site, target: &str, code: i32) -> Value {
    let output = site.expect(&format!("node probe {target} --node master1 --json"), code, "");
    assert!(!output.contains("confidential"), "{output}");
    serde_json::from_str::<Value>(&output).unwrap()["nodes"][0]["result"].take()
}

fn configure(site: &Site, edit: impl FnOnce(&mut model::role::RoleFile)) {
    let mut role = role_file(&site.cluster, &site.secrets, site.cluster.node("master1").unwrap());
    edit(&mut role);
    site.script.lock().unwrap().spec =
        Some(NodeSpec::parse(Source::new("role.toml", role.to_toml())).unwrap().0);
}

#[test]
fn probe_names_the_stage_that_fails() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let (web, _) = serve("HTTP/1.1 401 Unauthorized\r\nContent-Length: 12\r\n\r\nconfidential");
    let (broken, _) = serve("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 12\r\n\r\nconfidential");
    let (address, port) = site.address("master1");
    assert!(probe(&site, "localhost", 0)["addresses"].as_array().unwrap().contains(&json!("127.0.0.1")));
    assert_eq!(probe(&site, &format!("10.0.0.1:{web}"), 0)["connected_to"], format!("10.0.0.1:{web}"));
    assert_eq!(probe(&site, &format!("http://10.0.0.1:{web}/v2/"), 0)["http_status"], 401);
    for (target, stage) in [
        ("nowhere.invalid".into(), "dns"),
        ("https://nowhere.invalid".into(), "dns"),
        ("10.0.0.1:1".into(), "tcp"),
        (format!("https://10.0.0.1:{web}"), "tls"),
        (format!("https://{address}:{port}"), "tls"),
        (format!("http://10.0.0.1:{broken}"), "http"),
    ] {
        assert_eq!(probe(&site, &target, 1)["failure"]["stage"], stage, "{target}");
    }
    site.expect("node probe 10.0.0.1:1 master1", 1, "tcp failed");
    let refused = site.command("node probe https://user:hunter2@example.org").output().unwrap();
    assert!(
        refused.status.code() == Some(2) && !String::from_utf8_lossy(&refused.stderr).contains("hunter2")
    );
}

#[test]
fn probe_uses_the_proxy_of_an_image_pull() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let (proxy, requests) = serve("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n");
    let url = format!("http://10.0.0.1:{proxy}");
    configure(&site, |role| {
        let proxies = &mut role.network.proxies;
        (proxies.https_proxy, proxies.no_proxy) =
            (url.parse().ok(), vec![".direct.invalid".parse().unwrap()]);
        (proxies.proxy_username, proxies.proxy_password) =
            (Some("user".into()), Some(Secret::new("confidential")));
    });
    let result = probe(&site, "https://registry.invalid/v2/", 1);
    assert_eq!((&result["proxy"], &result["failure"]["stage"]), (&json!(url), &json!("proxy")));
    let request = requests.try_recv().unwrap();
    assert!(
        request.starts_with("CONNECT registry.invalid:443")
            && request.contains("Basic dXNlcjpjb25maWRlbnRpYWw="),
        "{request}"
    );
    for bypassed in ["https://a.direct.invalid", "http://registry.invalid"] {
        let result = probe(&site, bypassed, 1);
        assert_eq!((&result["proxy"], &result["failure"]["stage"]), (&Value::Null, &json!("dns")));
    }
}

#[test]
fn network_shows_the_resolvers_and_the_clock() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    let text = site.expect("node network master1", 0, "synchronized with 10.0.0.123, offset 0.250 s");
    assert!(text.contains("resolvers:\n  10.0.0.53"), "{text}");
}
