//! Checks that kubeadm and the upgrade's health gate accept a real etcd cluster.

use super::*;

/// kubeadm's own preflight reaches every member with the certificate that the agent issued, and its API
/// server is started with it.
pub fn kubeadm_takes_it(world: &World, spec: &NodeSpec, disk: &Disk) {
    let Some(kubeadm) = kubeadms().pop() else { return };
    let facts = Facts { kubeadm: Some("v1.37.2".parse().unwrap()), ..Facts::default() };
    for step in plan(spec, &facts).iter().filter(|step| ["pki", "init"].contains(&step.id)) {
        for file in step.files() {
            disk.write(&file.path, file.content.as_bytes(), file.mode).unwrap();
        }
    }
    let client = disk.read(Path::new("/etc/kubernetes/pki/apiserver-etcd-client.crt")).unwrap();
    let phase = |words: &[&str]| {
        let args = [&["init", "phase"], words, &["--config", "/etc/kindling/kubeadm.yaml"]].concat();
        let command = Command::new(kubeadm.to_str().unwrap(), args).timeout(Duration::from_secs(120));
        world.inside("cp1", || disk.run(&command))
    };
    // Preflight fails here for want of a runtime and a kubelet, and reports everything that it finds.
    let said = phase(&["preflight"]).expect_err("there is no runtime here");
    let said = said.output().unwrap().stderr.clone();
    assert!(said.contains("[ERROR") && !said.contains("ExternalEtcd"), "{said}");
    phase(&["certs", "all"]).unwrap();
    phase(&["control-plane", "apiserver"]).unwrap();
    let read = |path: &str| disk.read(Path::new(path)).unwrap();
    assert_eq!(read("/etc/kubernetes/pki/apiserver-etcd-client.crt"), client, "it is the agent's");
    assert_eq!(read("/etc/kubernetes/pki/etcd/server.crt"), None, "no etcd of its own");
    let manifest = String::from_utf8(read("/etc/kubernetes/manifests/kube-apiserver.yaml").unwrap()).unwrap();
    for flag in [
        "--etcd-servers=https://10.77.0.21:2379,https://10.77.0.22:2379,https://10.77.0.23:2379",
        "--etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt",
        "--etcd-certfile=/etc/kubernetes/pki/apiserver-etcd-client.crt",
    ] {
        assert!(manifest.contains(flag), "{flag} is not in\n{manifest}");
    }
}

/// With each of these faults all three members answer a read.
pub fn an_upgrade_sees_what_is_amiss(world: &World, disk: &Disk, client: &str) {
    let machines = ETCDS.map(|name| world.spec(name).address());
    let sees = |what: &str| {
        let look = || {
            Etcd::new(disk, &world.secrets.etcd_ca)
                .unwrap()
                .check_health(&machines.into())
                .map_err(|error| error.to_string())
        };
        world.wait_for(what, || world.inside("cp1", look).err().as_deref().unwrap_or("whole").contains(what));
    };
    // etcd changes its members only when all have seen each other for some seconds.
    let ctl = |args: &[&str]| {
        world.wait_for(&args.join(" "), || etcdctl(world, "cp1", disk, machines[0], client, args).is_ok());
    };
    let listed = || world.inside("cp1", || ask_first(world, disk, |etcd, at| etcd.members(at))).unwrap();
    sees("whole");

    for (flag, why) in [("--learner=true", "is still a learner"), ("--learner=false", "is not responding")] {
        ctl(&["member", "add", "stray", "--peer-urls=https://10.77.0.11:2380", flag]);
        sees(&format!("etcd member https://10.77.0.11:2380 {why}"));
        let stray = listed().into_iter().find(|member| !member.started).unwrap();
        ctl(&["member", "remove", &format!("{:x}", stray.id)]);
    }

    let alarm = json!({ "action": "ACTIVATE", "alarm": "NOSPACE", "memberID": listed()[0].id.to_string() });
    let request = Request { method: Method::Post, path: "/v3/maintenance/alarm", body: Some(&alarm) };
    let server = Server::at(&world.secrets.etcd_ca.certificate, machines[0], 2379);
    let own = identity(disk, client).unwrap();
    world.inside("cp1", || disk.request(&server, &own, &request, Duration::from_secs(10))).unwrap();
    sees("NOSPACE");
    ctl(&["alarm", "disarm"]);
    sees("whole");
}
