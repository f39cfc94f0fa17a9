//! An administrator's commands, against an API server that is busy.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use crate::token::{asked_within_a_minute, folder, tls};
use rustls::{ServerConnection, StreamOwned};

#[test]
fn an_answer_that_takes_longer_than_a_survey_waits_is_heard() {
    let (scratch, secrets) = folder(time::Duration::ZERO);
    let kindling = |args: &[&str]| {
        Command::new(env!("CARGO_BIN_EXE_kindling")).args(args).current_dir(&scratch.0).output().unwrap()
    };
    assert!(kindling(&["render"]).status.success());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let here = format!("server: https://{}", listener.local_addr().unwrap());
    let rendered = std::fs::read_to_string(scratch.path("seeds/admin.conf")).unwrap();
    let line = rendered.lines().map(str::trim).find(|line| line.starts_with("server:")).unwrap();
    scratch.write("busy.conf", &rendered.replace(line, &format!("{here}\n    tls-server-name: kubernetes")));

    let config = tls(&secrets.ca);
    std::thread::spawn(move || {
        // Its version, and then the upgrade's ConfigMap.
        for (seconds, status) in [(0, "200 OK"), (12, "404 Not Found")] {
            let connection = ServerConnection::new(config.clone()).unwrap();
            let mut stream = StreamOwned::new(connection, asked_within_a_minute(&listener));
            BufReader::new(&mut stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            std::thread::sleep(Duration::from_secs(seconds));
            write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}")
                .unwrap();
            stream.flush().unwrap();
        }
    });
    let said =
        String::from_utf8(kindling(&["rollout", "status", "--kubeconfig", "busy.conf"]).stderr).unwrap();
    assert!(said.contains("no rollout found in the cluster"), "{said}");
}
