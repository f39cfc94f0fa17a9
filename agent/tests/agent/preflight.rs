//! What is wrong with a machine, told before anything is changed on it.

use crate::support::{
    Told, facts, kubernetes, machine, registry_with_login, role_text, run, spec, with_runtime,
};
use host::fake::Fake;
use model::role::NodeSpec;
use model::role::etcd_version::EtcdVersion;
use model::role::types::RuntimeName;
use model::status::{State, StepState};
use model::text::input::Source;
use node::bootstrap::apply::apply;
use node::bootstrap::plan::plan;
use node::bootstrap::preflight;
use node::bootstrap::steps::preflight::Severity;
use node::system::facts::{Disk, Facts};

#[test]
fn a_machine_of_an_external_etcd_refuses_an_image_whose_etcd_is_too_old_or_missing() {
    const NONE: &str = "etcd is missing from the node image or cannot be run";
    for (node, etcd, cause) in [
        (
            "etcd1@v1.32.3",
            "3.5.9",
            "the node image has etcd 3.5.9, but kubeadm v1.32.3 requires external etcd 3.5.11 or later",
        ),
        (
            "etcd1@v1.34.0",
            "3.5.16",
            "the node image has etcd 3.5.16, but kubeadm v1.34.0 requires external etcd 3.5.21 or later",
        ),
        (
            "etcd1@v1.37.2",
            "3.5.16",
            "the node image has etcd 3.5.16, but kubeadm v1.37.2 requires external etcd 3.5.24 or later",
        ),
        ("etcd1", "", NONE),
    ] {
        let (spec, host) = (spec(node), machine(node));
        let facts = Facts { etcd: EtcdVersion::read(etcd), ..facts(&spec, &host) };
        let findings = preflight::check(&spec, &facts);
        assert_eq!(findings.iter().map(|f| f.message.as_str()).collect::<Vec<_>>(), [cause]);
        assert_eq!(findings[0].weight, Severity::Permanent);
        let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
        let failure = status.failure.expect("it must fail");
        assert!(
            failure.step == "preflight" && failure.cause.contains(cause) && !failure.retry,
            "{failure:?}"
        );
    }
    let (spec, host) = (spec("etcd1@v1.32.3"), machine("etcd1@v1.32.3"));
    let facts = Facts { etcd: EtcdVersion::read("3.5.16"), ..facts(&spec, &host) };
    assert_eq!(preflight::check(&spec, &facts), []);
}

#[test]
fn preflight_names_everything_at_once_and_nothing_is_changed() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    let facts = Facts {
        interfaces: Vec::new(),
        cpus: 1,
        memory_mb: 900,
        machine_id: None,
        listening: [6443, 10250].into(),
        firewalls: vec!["ufw".into()],
        kubeadm: Some("v1.31.0".parse().expect("a version")),
        ..facts(&spec, &host)
    };
    let before = host.outcome();
    let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
    let failure = status.failure.expect("it must fail");
    for part in
        ["10.0.0.11", "machine-id", "ufw", "CPUs: found 1,", "900 MiB", "v1.31.0", "port 6443", "port 10250"]
    {
        assert!(failure.cause.contains(part), "{part} is not in: {}", failure.cause);
    }
    assert!(!failure.retry);
    assert!(host.outcome() == before);
    assert_eq!(status.steps[0].state, StepState::Failed);
}

/// An image with another minor version boots on a machine that is in the cluster, as an update and the way back do.
#[test]
fn another_minor_version_is_a_warning_where_the_machine_has_joined_and_refused_where_it_has_not() {
    for (node, image, word) in [
        ("cp2@v1.36.3", "v1.37.2", "newer than the API servers"),
        ("w1@v1.36.3", "v1.37.2", "newer than the API servers"),
        ("cp2@v1.36.3", "v1.35.4", "too old to write manifests"),
        ("w1@v1.36.3", "v1.35.4", "too old to write manifests"),
    ] {
        let (spec, host) = (spec(node), machine(node));
        let other = |host: &Fake| Facts { kubeadm: Some(image.parse().unwrap()), ..facts(&spec, host) };
        let boot = |host: &Fake| {
            let facts = other(host);
            apply(&spec, &facts, &plan(&spec, &facts), host, &mut Told::default())
        };
        if (node, image) == ("w1@v1.36.3", "v1.35.4") {
            // A kubelet may be older than the API servers, so this worker may join.
            assert_eq!(boot(&machine(node)).state, State::Done);
        } else {
            let failure = boot(&host).failure.expect("it has not joined");
            assert_eq!(
                failure.cause,
                format!(
                    "the node image has kubeadm {image}, but the cluster file specifies Kubernetes v1.36.3"
                )
            );
            assert!(!failure.retry && failure.remedy.contains("render again"), "{failure:?}");
            assert!(failure.remedy.starts_with("boot a node image with Kubernetes v1.36.3"), "{failure:?}");
        }

        assert_eq!(run(&spec, &host).state, State::Done);
        host.boot();
        let efi = "/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";
        host.put(efi, "");
        let status = boot(&host);
        assert_eq!(status.state, State::Done, "{node} {image}: {:?}", status.failure);
        let remark = status.steps[0].detail.clone().unwrap_or_default();
        assert!(remark.contains(&format!("Kubernetes {image}, but the cluster runs v1.36.3")), "{remark}");
        assert!(remark.contains(word), "{remark}");
    }
    // Two are too many for a kubelet beside these API servers, or for the way back.
    let (spec, host) = (spec("w1@v1.34.4"), machine("w1@v1.34.4"));
    run(&spec, &host);
    let facts = Facts { kubeadm: Some("v1.36.3".parse().unwrap()), ..facts(&spec, &host) };
    let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
    assert_eq!(status.failure.map(|failure| failure.step).as_deref(), Some("preflight"));
}

#[test]
fn cgroup_v1_is_the_hosts_in_a_system_container_and_refused_elsewhere() {
    for (node, container, refused) in
        [("w1@v1.34.4", false, false), ("w1@v1.35.4", false, true), ("w1", false, true), ("w1", true, false)]
    {
        let (spec, host) = (spec(node), machine(node));
        let mut facts = facts(&spec, &host);
        facts.cgroup_v1 = true;
        facts.modules = ["overlay".into(), "br_netfilter".into()].into();
        facts.container = container.then(|| "systemd-nspawn".to_owned());
        let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
        let told = status.steps[0].detail.clone().unwrap_or_default();
        assert!(told.contains("cgroup v1"), "{node} {container}: {told}");
        assert_eq!(status.state == State::Failed, refused, "{node} {container}: {:?}", status.failure);
    }
    // The image's kubelet runs: after an update its version is not the role file's.
    let (spec, host) = (spec("w1@v1.34.4"), machine("w1@v1.34.4"));
    let kubeadm = "v1.35.4".parse().ok();
    let updated = Facts { cgroup_v1: true, joined: true, kubeadm, ..facts(&spec, &host) };
    let findings = preflight::check(&spec, &updated);
    let refusal = findings.iter().find(|finding| finding.weight == Severity::Permanent);
    assert!(
        refusal.is_some_and(|finding| finding.message.contains("kubelet v1.35.4 does not support")),
        "{findings:?}"
    );
}

#[test]
fn a_runtime_that_this_image_cannot_run_is_refused_with_the_reason() {
    let host = machine("w1");
    let docker = |version| Facts {
        docker: true,
        cri_dockerd: true,
        docker_version: Some(version),
        ..Facts::default()
    };
    for version in [(26, 1, 5), (27, 5, 1), (29, 1, 2)] {
        assert_eq!(node::bootstrap::runtime::docker::unmet_requirement(&docker(version)), None);
    }
    for (runtime, have, says) in [
        (RuntimeName::Docker, Facts::default(), "Docker is missing from the node image"),
        (
            RuntimeName::Docker,
            Facts { docker: true, ..Facts::default() },
            "cri-dockerd is missing from the node image",
        ),
        (RuntimeName::Docker, docker((28, 0, 0)), "misreads preloaded container images"),
        (RuntimeName::Docker, docker((29, 1, 1)), "misreads preloaded container images"),
        (RuntimeName::Crio, Facts::default(), "CRI-O is missing from the node image"),
    ] {
        let spec = with_runtime("w1", runtime);
        let facts = Facts {
            docker: have.docker,
            cri_dockerd: have.cri_dockerd,
            docker_version: have.docker_version,
            ..facts(&spec, &host)
        };
        let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
        let failure = status.failure.expect("it must fail");
        assert!(failure.step == "preflight" && failure.cause.contains(says), "{}", failure.cause);
        assert!(!failure.retry && failure.remedy.contains("runtime = \"containerd\""), "{}", failure.remedy);
    }
}

/// kube-proxy and what it opens are on control planes, too.
#[test]
fn a_port_that_another_program_holds_is_refused_with_who_needs_it() {
    for (node, port, who) in [
        ("cp1", 10249, Some("kube-proxy")),
        ("cp1", 10256, Some("kube-proxy")),
        ("cp1", 30080, Some("NodePort services")),
        ("cp1", 2381, Some("etcd")),
        ("cp1", 8888, Some("the API server proxy's stats page")),
        ("xcp1", 2379, None),
        ("w1", 10248, Some("the kubelet")),
        ("w1", 6443, None),
        ("etcd1", 2380, Some("etcd")),
        ("etcd1", 10250, None),
        ("ha1", 6443, Some("the API server proxy")),
    ] {
        let (spec, host) = (spec(node), machine(node));
        let facts = Facts { listening: [port].into(), ..facts(&spec, &host) };
        let messages: Vec<String> =
            preflight::check(&spec, &facts).into_iter().map(|finding| finding.message).collect();
        let expected: Vec<String> = who
            .iter()
            .map(|who| format!("port {port} is already in use, but is required by {who}"))
            .collect();
        assert_eq!(messages, expected, "{node}");
    }
}

#[test]
fn a_disk_is_too_full_by_the_thresholds_that_its_kubelet_has() {
    for (free, settings, says) in [
        (
            14,
            "",
            Some(
                "low disk space: only 14 % is free; the kubelet removes images if less than 15 % is free and pods if less than 10 % is free",
            ),
        ),
        (15, "", None),
        (14, "imageGCHighThresholdPercent = 95\nevictionHard = { \"nodefs.available\" = \"3%\" }", None),
        (
            20,
            "evictionHard = { \"imagefs.available\" = \"25%\" }",
            Some("low disk space: only 20 % is free; the kubelet removes images if less than 25 % is free"),
        ),
    ] {
        let text = role_text("w1") + "[kubelet]\n" + settings;
        let (spec, _) = NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|e| panic!("{e}"));
        let disk = Some(Disk { bytes: 20 << 30, free });
        let facts = Facts { disk, ..facts(&spec, &machine("w1")) };
        let found = preflight::check(&spec, &facts);
        assert_eq!(found.first().map(|finding| finding.message.as_str()), says, "{settings}");
        let inside = Facts { container: Some("systemd-nspawn".into()), ..facts };
        assert!(preflight::check(&spec, &inside).iter().all(|finding| !finding.message.contains("disk")));
    }
}

/// kubeadm pulls for a control plane before its kubelet runs, and cri-dockerd the sandbox image of every machine.
#[test]
fn a_login_that_docker_does_not_bring_is_refused_where_the_images_are_not_baked_in() {
    let images = ["kube-apiserver:v1", "etcd:3", "pause:3"].map(|name| format!("harbor.test/k8s/{name}"));
    for (node, baked, lacks) in [
        (
            "cp1",
            &images[..0],
            "harbor.test/k8s/kube-apiserver:v1, harbor.test/k8s/etcd:3, harbor.test/k8s/pause:3",
        ),
        ("xcp1", &images[2..], "harbor.test/k8s/kube-apiserver:v1"),
        ("cp1", &images[..], ""),
        ("w1", &images[..2], "harbor.test/k8s/pause:3"),
        ("w1", &images[2..], ""),
    ] {
        let mut spec = with_runtime(node, RuntimeName::Docker);
        kubernetes(&mut spec).unwrap().images.image_repository = Some("harbor.test/k8s".into());
        let facts = Facts {
            docker: true,
            cri_dockerd: true,
            kubeadm_images: images.to_vec(),
            pause_image: Some(images[2].clone()),
            baked_images: baked.to_vec(),
            ..facts(&spec, &machine(node))
        };
        assert_eq!(preflight::check(&spec, &facts), [], "{node}: the registry needs no login");

        kubernetes(&mut spec).unwrap().registries = vec![registry_with_login("harbor.test")];
        let found = preflight::check(&spec, &facts);
        let message = found.first().map_or("", |finding| finding.message.as_str());
        assert_eq!(message.split_once(" are not preloaded: ").map_or("", |(_, list)| list), lacks, "{node}");
        assert!(found.iter().all(|finding| finding.weight == Severity::Permanent), "{found:?}");
        for later in [Facts { joined: true, ..facts.clone() }, Facts { has_archives: true, ..facts }] {
            assert_eq!(preflight::check(&spec, &later), [], "{node}");
        }
    }
}
