//! What a node says of the image that it runs: on its Node, on the console, and in the survey of a cluster.

use crate::support::{Told, facts, machine, spec};
use host::fake::{Cut, Fake, Unsynced};
use host::{Command, Host};
use model::image::Image;
use model::paths::{ARCHIVES, PRELOADED_IMAGES};
use model::role::NodeSpec;
use model::status::{State, Status, StepState};
use node::bootstrap::apply::apply;
use node::bootstrap::banner;
use node::bootstrap::plan::plan;
use node::system::facts::Facts;
use node::system::images::{forgotten_by_docker, import, unpin_previous};

fn run(spec: &NodeSpec, host: &Fake, version: &str, root: Option<&str>) -> Status {
    let image = Some(Image { version: version.into(), root_hash: root.map(str::to_owned) });
    let facts = Facts { image, ..facts(spec, host) };
    apply(spec, &facts, &plan(spec, &facts), host, &mut Told::default())
}

fn state(status: &Status) -> StepState {
    status.steps.iter().find(|step| step.id == "image").expect("the step is there").state
}

#[test]
fn a_node_says_its_image_once_and_anew_after_an_update() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    let says = |key: &str| host.cluster.borrow().node_says.get(key).cloned().unwrap_or_default();
    let first = run(&spec, &host, "1.37.2-old", Some("sha256:aa"));
    assert_eq!((first.state, state(&first)), (State::Done, StepState::Done));
    assert_eq!(says("labels kindling/image"), "1.37.2-old");
    assert_eq!(says("annotations kindling/root-hash"), "sha256:aa");
    assert_eq!(state(&run(&spec, &host, "1.37.2-old", Some("sha256:aa"))), StepState::Unchanged);

    // The same version from another root is not the same image.
    assert_eq!(state(&run(&spec, &host, "1.37.2-old", Some("sha256:bb"))), StepState::Done);
    assert_eq!(says("annotations kindling/root-hash"), "sha256:bb");
    // A hash that is not verified any more must not stay there.
    assert_eq!(state(&run(&spec, &host, "1.37.3-new", None)), StepState::Done);
    assert_eq!(says("labels kindling/image"), "1.37.3-new");
    assert!(says("annotations kindling/root-hash").is_null());
    assert_eq!(state(&run(&spec, &host, "1.37.3-new", None)), StepState::Unchanged);
}

#[test]
fn a_control_plane_node_before_1_34_gets_the_cri_socket_annotation_that_kubeadm_upgrade_needs() {
    let socket = "unix:///run/containerd/containerd.sock";
    for (node, expected) in
        [("cp1@v1.32.3", Some(socket)), ("cp1@v1.33.4", Some(socket)), ("cp1@v1.34.4", None)]
    {
        let host = machine(node);
        assert_eq!(run(&spec(node), &host, "1", None).state, State::Done, "{node}");
        let annotation = host
            .cluster
            .borrow()
            .node_says
            .get("annotations kubeadm.alpha.kubernetes.io/cri-socket")
            .cloned();
        assert_eq!(annotation, expected.map(Into::into), "{node}");
    }
}

#[test]
fn the_login_banner_names_the_node_its_image_its_state_and_where_to_look() {
    let (spec, host) = (spec("w1"), Fake::new());
    let shown = || {
        let banner = host.text("/run/issue.d/kindling.issue").expect("it is written");
        assert_eq!(host.text("/run/motd.d/kindling").as_ref(), Some(&banner));
        assert!(banner.contains("kindling node status") && banner.contains("kindling node logs"), "{banner}");
        banner
    };
    banner::running(&host, &spec, None);
    assert!(shown().contains("Kindling: w1 (worker): bootstrap in progress\n"), "{}", shown());
    // No cluster ever answers.
    let status = run(&spec, &host, "1.37.2-old", None);
    banner::finished(&host, &status);
    assert!(shown().contains("Kindling: w1 (worker): FAILED in step join: the API server at"), "{}", shown());
    assert!(shown().contains("  remedy: ") && shown().contains("image 1.37.2-old\n"), "{}", shown());
}

/// Archives that an operator puts into /var/lib/kindling/images: no step waits for their import, and a failure stops no node.
#[test]
fn archives_that_come_later_are_imported_beside_all_else() {
    const UNIT: &str = "kindling-import.service";
    let (spec, host) = (spec("w1"), machine("w1"));
    host.cluster_is_up.set(true);
    let images = |status: &Status| {
        assert_eq!(status.state, State::Done, "{:?}", status.failure);
        let step = status.steps.iter().find(|step| step.id == "images").expect("the step is there");
        (step.state, step.detail.clone().unwrap_or_default())
    };
    let again = || images(&run(&spec, &host, "1.37.2-old", None));
    again();
    host.put("/var/lib/kindling/images/later.tar", "");
    let background = "importing later.tar in the background".to_owned();
    assert_eq!(again(), (StepState::Done, background.clone()));
    assert_eq!(again(), (StepState::Unchanged, background.clone()));
    host.run(&Command::new("systemctl", ["stop", UNIT])).expect("it ends");
    let (state, said) = again();
    assert_eq!(state, StepState::Unchanged);
    assert!(
        said.starts_with(
            "warning: failed to import later.tar; reboot to retry; to see the cause, run `kindling node logs"
        ),
        "{said}"
    );
    // Another one, and another boot.
    host.put("/var/lib/kindling/images/more.tar", "");
    assert_eq!(again().0, StepState::Done);
    host.boot();
    assert_eq!(again(), (StepState::Done, "importing later.tar, more.tar in the background".into()));
    host.put("/var/lib/kindling/images.imported", "later.tar\nmore.tar\n");
    assert_eq!(again(), (StepState::Unchanged, String::new()));
}

/// containerd syncs none of the layers that it unpacks.
#[test]
fn no_power_cut_leaves_an_archive_that_counts_as_imported_without_its_layers() {
    let has_layers = |host: &Fake| host.text("/var/lib/containerd/later").is_some();
    for n in 1.. {
        let host = machine("w1");
        host.unsynced.set(Unsynced::Lost);
        host.put("/var/lib/kindling/images/later.tar", "");
        host.cut_power_at(n, Cut::After);
        let _ = import(&host);
        if !host.was_cut() {
            assert!(n > 3, "only {n} effects");
            break;
        }
        host.boot();
        let imported = host.text("/var/lib/kindling/images.imported").unwrap_or_default();
        assert!(has_layers(&host) || !imported.contains("later.tar"), "effect {n}");
        import(&host).expect("it is imported now");
        assert!(has_layers(&host), "effect {n}");
    }
}

/// The fake names an image as its archive.
#[test]
fn an_update_leaves_pinned_what_runs_what_comes_and_the_operators_own() {
    let host = machine("w1");
    let bring = |name: &str| {
        host.put(&format!("{ARCHIVES}/{name}.tar"), "");
        import(&host).expect("it is imported");
        host.remove(format!("{ARCHIVES}/{name}.tar").as_ref()).expect("as kindling-slot does");
    };
    let update = |from: &str, to: &str| {
        host.put(PRELOADED_IMAGES, &format!(r#"[{{"name": "{from}"}}]"#));
        unpin_previous(&host).expect("containerd answers");
        bring(to);
        let images = host.disk.borrow().images.clone().into_iter();
        let pinned = images.filter(|(_, labels)| labels.contains("io.cri-containerd.pinned=pinned"));
        pinned.map(|(name, _)| name).collect::<Vec<_>>()
    };
    host.disk.borrow_mut().images.clear();
    bring("baked");
    bring("own");
    assert_eq!(update("baked", "kindling_2"), ["baked", "kindling_2", "own"]);
    assert_eq!(update("baked", "kindling_2"), ["baked", "kindling_2", "own"], "the same one again");
    assert_eq!(update("kindling_2", "kindling_3"), ["kindling_2", "kindling_3", "own"]);
    assert_eq!(update("kindling_2", "kindling_4"), ["kindling_2", "kindling_4", "own"], "one was given up");

    assert_eq!(forgotten_by_docker(&host).unwrap(), ["baked", "kindling_3"]);
    host.real.set(Some(|_, command| (command.program == "docker").then(|| Ok("baked\n".into()))));
    assert_eq!(forgotten_by_docker(&host).unwrap(), ["kindling_3"], "a container uses the other one");
}
