use std::time::Duration;

use serde_json::json;

use super::{containers, file_systems, servers, units};
use host::fake::Fake;
use host::{Command, Host};
use model::health::{PreviousRun, Space};

/// Returns a host on which a program prints the file /out/PROGRAM/FIRST-ARGUMENT, and fails without that file.
fn scripted(outputs: &[(&str, &str)]) -> Fake {
    let host = Fake::new();
    host.real.set(Some(|host: &Fake, command: &Command| {
        Some(host.text(&format!("/out/{}/{}", command.program, command.args[0])).ok_or("failed".into()))
    }));
    outputs.iter().for_each(|(path, text)| host.put(&format!("/out/{path}"), text));
    host
}

#[test]
fn topmost_mount_decides_whether_a_disk_is_writable() {
    let host = scripted(&[("stat/--file-system", "4096 100 7 50 3\n")]);
    let table = [
        "1 0 8:1 / /a ro,relatime - ext4 /dev/a rw",
        "2 1 0:9 / /a rw shared:1 - tmpfs tmpfs rw",
        "3 0 8:2 / /b rw - ext4 /dev/b ro",
        "4 0 8:3 / /c rw - ext4 /dev/c rw,errors=remount-ro,emergency_ro",
        "5 0 8:4 / /d rw - ext4 /dev/d rw,errors=remount-ro",
    ];
    host.put("/proc/1/mountinfo", &table.join("\n"));
    let list = file_systems::measure_all(&host, ["/a", "/b", "/c", "/d", "/e"]).unwrap();
    assert_eq!(
        Vec::from_iter(list.iter().map(|it| (it.mounted, it.read_only))),
        [(true, false), (true, true), (true, true), (true, false), (false, false)]
    );
    assert_eq!(list[0].space, Some(Space { bytes: 409_600, free_bytes: 28_672, inodes: 50, free_inodes: 3 }));
    assert_eq!(file_systems::measure_all(&scripted(&[]), ["/var"]).unwrap()[0].space, None);
}

#[test]
fn restart_times_come_from_the_journal_and_count_as_recent_without_it() {
    let show = "Id=kubelet.service\nLoadState=loaded\nActiveState=active\nNRestarts=19\nActiveEnterTimestampMonotonic=98000000\n";
    let host = scripted(&[("systemctl/list-units", ""), ("systemctl/show", show)]);
    host.sleep(Duration::from_secs(100) - host.now());
    let restarts = || units::list(&host, None).unwrap().remove(0).recent_restarts;
    assert_eq!(restarts(), [2, 2, 2]);
    let entries =
        [10, 20, 98].map(|secs| json!({ "__MONOTONIC_TIMESTAMP": format!("{secs}000000") }).to_string());
    host.put("/out/journalctl/--boot", &entries.join("\n"));
    assert_eq!(restarts(), [2, 80, 90]);
}

#[test]
fn time_server_that_misses_two_polls_is_dead_although_chrony_still_selects_it() {
    let host = scripted(&[]);
    let state = |reach: &str| {
        host.put("/out/chronyc/-c", &format!("^,?,pool.test,0,6,0,-\n^,*,pool.test,2,10,{reach},31\n"));
        let list = servers::time_servers(&host, vec!["pool.test".into(), "unresolved.test".into()]).unwrap();
        Vec::from_iter(list.iter().map(|it| (it.responds, it.has_responded)))
    };
    assert_eq!(state("0"), [(false, false), (false, false)]);
    assert_eq!(state("376"), [(true, true), (false, false)]);
    assert_eq!(state("374"), [(false, true), (false, false)]);
}

#[test]
fn previous_container_of_a_static_pod_counts_only_if_it_ran_in_this_boot() {
    // In a container, init starts long after the kernel.
    for (kernel_secs, init_secs, is_known) in
        [(100, 100, true), (30, 30, false), (900, 100, true), (900, 30, false)]
    {
        let host = scripted(&[]);
        host.sleep(Duration::from_secs(kernel_secs) - host.now());
        let ticks = (kernel_secs - init_secs) * 100;
        let stat =
            format!("1 (systemd) S 0 1 1 0 -1 4194560 9 8 7 6 5 4 3 2 20 0 1 0 {ticks} 23588864 3500\n");
        host.put("/proc/1/stat", &stat);
        let ago = |secs| host.wall_clock() - secs;
        let container = |attempt: u32, secs| {
            json!({
                "id": attempt.to_string(), "createdAt": format!("{}000000000", ago(secs)),
                "labels": { "io.kubernetes.pod.namespace": "kube-system" }, "metadata": { "name": "etcd", "attempt": attempt },
            })
        };
        host.put("/out/crictl/ps", &json!({ "containers": [container(2, 45), container(3, 1)] }).to_string());
        let finished = host::date(&host) - Duration::from_secs(41);
        let finished = finished.format(&time::format_description::well_known::Rfc3339).unwrap();
        host.put(
            "/out/crictl/inspect",
            &json!({ "status": { "exitCode": 1, "finishedAt": finished } }).to_string(),
        );
        let pod = containers::static_pod(&host, "etcd", &containers::list(&host).unwrap());
        assert_eq!(pod.container_id.as_deref(), Some("3"));
        assert_eq!(
            pod.previous,
            is_known.then_some(PreviousRun { exit_code: 1, run_secs: 4, backoff_secs: 40 })
        );
    }
}
