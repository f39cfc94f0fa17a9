//! A node repeats a dry run of kubeadm only if its inputs have changed.

use super::*;
use host::Host;
use model::paths::{KUBEADM_PREVIEW_CACHE, PATCHES};

#[test]
fn cached_dry_run_follows_the_settings_and_the_patches() {
    let Some(node) = Running::new("cp1", "") else { return };
    let (host, directory) = (&node.host, Path::new(KUBEADM_PREVIEW_CACHE));
    let cached = |edit: &str| (node.compare(edit).actions.is_empty(), host.list(directory).unwrap().len());
    assert_eq!([cached(""), cached("")], [(true, 1); 2]);
    assert_eq!([cached("scheduler_args.v = '2'"), cached("")], [(false, 2), (true, 2)]);

    for name in host.list(directory).unwrap() {
        host.put(&format!("{KUBEADM_PREVIEW_CACHE}/{name}"), "damaged");
    }
    assert_eq!(cached(""), (true, 2));
    host.put(&format!("{PATCHES}/kube-scheduler.yaml"), "spec: { priority: 1 }");
    assert_eq!(cached("").1, 3);
}
