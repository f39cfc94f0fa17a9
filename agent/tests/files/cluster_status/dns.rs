//! The findings about cluster DNS.

use super::*;

/// What CoreDNS ends with, as the API has it.
fn looping(pod: &mut Pod) {
    pod.status = of(json!({ "phase": "Running", "containerStatuses": [
        { "ready": false, "state": { "waiting": { "reason": "CrashLoopBackOff" } } }] }));
}

#[test]
fn cluster_dns_that_is_not_available_is_told_once_and_a_part_of_it_by_its_pod() {
    let all = after(|a| dns_pods(&mut a.pods).for_each(looping));
    assert_eq!(all, ["cluster DNS: not available: CrashLoopBackOff"]);

    let one = after(|a| dns_pods(&mut a.pods).take(1).for_each(looping));
    assert!(one.len() == 1 && one[0].starts_with("pod coredns-"), "{one:?}");

    let unled = after(|a| a.dns_slices.clear());
    assert!(
        unled.len() == 1 && unled[0].contains("has not added them to the endpoints of the kube-dns Service"),
        "{unled:?}"
    );

    let gone = after(|a| {
        a.deployments.clear();
        a.pods.retain(|pod| !pod.metadata.is_labelled("k8s-app", "kube-dns"));
    });
    assert_eq!(gone, ["cluster DNS: not available: the coredns Deployment does not exist in kube-system"]);

    let mut answers = answers();
    answers.deployments.clear();
    dns_pods(&mut answers.pods).for_each(|pod| pod.metadata.labels.clear());
    let config = answers.kubeadm.as_mut().expect("it was recorded");
    let text = "dns:\n  disabled: true\nkubernetesVersion: v1.37.2\n";
    config.data.insert("ClusterConfiguration".into(), text.into());
    let survey = evaluate(&answers);
    assert!(survey.findings.is_empty() && survey.to_string().contains("cluster DNS: disabled"), "{survey}");
}

#[test]
fn cluster_dns_on_one_machine_alone_is_noted_where_another_one_could_have_a_part_of_it() {
    let mut answers = answers();
    for pod in dns_pods(&mut answers.pods) {
        pod.spec.node_name = Some("cp1".into());
        pod.spec.affinity = of(json!({ "podAntiAffinity": {} }));
    }
    let survey = evaluate(&answers);
    assert!(
        survey.findings.is_empty()
            && survey.notes.iter().any(|n| n.starts_with("all CoreDNS pods run on cp1")),
        "{survey}"
    );
}
