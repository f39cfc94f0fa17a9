//! What `kindling render --target` writes: goldens, who may know what, and what real tools say of it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::support::*;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::error::Diagnostic;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds;
use workstation::project::seeds::hypervisor::Target;

const VSPHERE: &str = r#"
[vsphere]
datacenter = "dc1"
datastore = "vsanDatastore"
folder = "/dc1/vm/kube's"
resource_pool = "/dc1/host/cluster1/Resources"
network = "VM Network"
cpus = 4
memory_mb = 8192
disk_gb = 40

"#;

const LIBVIRT: &str =
    "\n[libvirt]\nbridge = \"br0\"\nfolder = \"/srv/a&b/\"\ncpus = 4\nmemory_mb = 3072\ndisk_gb = 30\n\n";

/// The lecture with a table more.
fn lecture(table: &str) -> Cluster {
    let text = workstation::project::new::EXAMPLES[1].1;
    cluster(&text.replace("[nodes]", &format!("{}[nodes]", table.trim_start())))
}

fn value(outputs: &[seeds::Output], path: &str) -> String {
    let output = outputs.iter().find(|o| o.path.as_os_str() == path);
    let output = output.unwrap_or_else(|| panic!("no {path}"));
    String::from_utf8(output.bytes.clone()).unwrap()
}

fn decoded(outputs: &[seeds::Output], path: &str) -> String {
    String::from_utf8(STANDARD.decode(value(outputs, path)).unwrap()).unwrap()
}

fn outputs(cluster: &Cluster, secrets: &Secrets, target: Target) -> Vec<seeds::Output> {
    crate::support::rendered(cluster, secrets, None, Some(target)).unwrap()
}

#[test]
fn metadata_and_domains_are_as_recorded() {
    let golden = data("golden").join("hypervisor");
    let vsphere = outputs(&lecture(VSPHERE), &dummies(), Target::Vsphere);
    assert_golden(&golden.join("vsphere-metadata"), &decoded(&vsphere, "vsphere/node1/guestinfo.metadata"));
    let libvirt = outputs(&lecture(LIBVIRT), &dummies(), Target::Libvirt);
    assert_golden(&golden.join("libvirt-domain.xml"), &value(&libvirt, "libvirt/node1.xml"));
}

#[test]
fn guestinfo_is_the_seed() {
    let cluster = lecture(VSPHERE);
    let outputs = outputs(&cluster, &REAL, Target::Vsphere);
    for node in &cluster.nodes {
        let seed = seeds::seed_of(&cluster, &REAL, node).unwrap();
        let of = |key: &str| format!("vsphere/{}/guestinfo.{key}", node.name);
        assert_eq!(decoded(&outputs, &of("userdata")), seed.user_data.expose());
        assert!(decoded(&outputs, &of("metadata")).starts_with(&seed.meta_data));
        for key in ["userdata.encoding", "metadata.encoding"] {
            // No end of line: it would become a part of the value.
            assert_eq!(value(&outputs, &of(key)), "base64");
        }
        assert!(!decoded(&outputs, &of("metadata")).contains("PRIVATE KEY"));
    }
    let secret = REAL.token.expose().to_owned();
    assert!(!value(&outputs, "vsphere/deploy.sh").contains(&secret));
}

/// vCenter and ESXi take addresses that people give only from this block, unless told not to look.
#[test]
fn derived_addresses_are_of_vmwares_block() {
    let cluster = lecture(VSPHERE);
    for node in &cluster.nodes {
        let text = node.mac.to_string();
        let fourth = u8::from_str_radix(text.split(':').nth(3).unwrap(), 16).unwrap();
        assert!(text.starts_with("00:50:56:") && fourth <= 0x3f, "{text}");
    }
    assert!(lecture("").nodes.iter().all(|n| n.mac.to_string().starts_with("52:54:00:")));
    assert!(lecture(LIBVIRT).nodes.iter().all(|n| n.mac.to_string().starts_with("52:54:00:")));
}

#[test]
fn files_are_their_owners_alone_and_scripts_can_be_run() {
    let scratch = Scratch::new();
    let cluster = lecture("");
    for target in [Target::Vsphere, Target::Libvirt] {
        let written =
            seeds::write(&cluster, &dummies(), &scratch.path("seeds"), None, Some(target), false).unwrap();
        assert!(written.iter().any(|w| w.path.ends_with("node1/seed.img")), "the seeds are there, too");
        for file in &written {
            let mode = fs::metadata(&file.path).unwrap().permissions().mode() & 0o7777;
            let script = file.path.extension().is_some_and(|e| e == "sh");
            assert_eq!(mode, if script { 0o700 } else { 0o600 }, "{}", file.path.display());
        }
        let again =
            seeds::write(&cluster, &dummies(), &scratch.path("seeds"), None, Some(target), false).unwrap();
        assert!(again.iter().all(|w| !w.changed), "the same inputs give the same bytes");
    }
}

#[test]
fn one_node_is_rendered_alone() {
    let outputs =
        crate::support::rendered(&lecture(VSPHERE), &dummies(), Some("node1"), Some(Target::Vsphere))
            .unwrap();
    let values: Vec<_> = outputs.iter().filter(|o| o.path.to_string_lossy().contains("guestinfo")).collect();
    assert!(values.iter().all(|o| o.path.starts_with("vsphere/node1")) && values.len() == 4);
}

/// A registry's CA as large as a bundle: VMware's tools would cut it.
#[test]
fn a_seed_that_guestinfo_cannot_hold_is_refused_with_a_way_out() {
    let mut cluster = lecture("");
    // Random keys do not compress.
    let authority = |_| rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
    cluster.registries[0].ca = Some(String::from_iter((0..300).map(authority)).parse().unwrap());
    let error = crate::support::rendered(&cluster, &dummies(), None, Some(Target::Vsphere))
        .err()
        .unwrap()
        .with_remedy();
    assert!(error.contains("guestinfo.userdata for ") && error.contains("remedy: "), "{error}");
}

#[test]
fn libvirts_schema_accepts_every_domain() {
    let scratch = Scratch::new();
    for (name, table) in [("plain", ""), ("placed", LIBVIRT)] {
        let cluster = lecture(table);
        seeds::write(&cluster, &dummies(), &scratch.path(name), None, Some(Target::Libvirt), false).unwrap();
        for node in &cluster.nodes {
            let path = scratch.path(name).join(format!("libvirt/{}.xml", node.name));
            let Some((good, text)) = run("virt-xml-validate", &[path.to_str().unwrap(), "domain"]) else {
                return;
            };
            assert!(good && text.contains("validates"), "{text}");
        }
    }
}

/// The data source's own code reads the values, as it does where VMX_GUESTINFO is set, and its renderer writes
/// the network.
#[test]
fn cloud_inits_data_source_reads_guestinfo() {
    let script = r#"
import os, sys
sys.path.insert(0, "/usr/lib/python3/dist-packages")
try:
    from cloudinit import distros, helpers, stages
    from cloudinit.net import networkd, network_state
    from cloudinit.sources import DataSourceVMware as vmware
except ImportError as error:
    sys.exit(print(f"skipped: {error}"))
folder, out = sys.argv[1:]
os.environ["VMX_GUESTINFO"] = "1"
for name in os.listdir(folder):
    os.environ["VMX_" + name.upper().replace(".", "_")] = open(f"{folder}/{name}").read()
paths = helpers.Paths({"cloud_dir": out, "run_dir": out})
source = vmware.DataSourceVMware({}, distros.fetch("debian")("debian", {}, paths), paths)
assert source.get_data(), "the data source found nothing"
assert source.data_access_method == "envvar"
state = network_state.parse_net_config_data(source.network_config)
networkd.Renderer().render_network_state(state, target=out)
open(f"{out}/user-data", "w").write(source.get_userdata_raw())
print(source.get_instance_id(), source.metadata["local-hostname"])
"#;
    let scratch = Scratch::new();
    // With this many nodes, a seed fits only if it is compressed.
    let text = workstation::project::new::EXAMPLES[1]
        .1
        .replace("/24", "/16")
        .replace("10.244.0.0/16", "10.128.0.0/9");
    let workers = (0..1000).map(|n| {
        format!("worker-{n} = {{ role = 'worker', address = '10.0.{}.{}/16' }}\n", n / 200 + 1, n % 200 + 1)
    });
    let cluster = cluster(&(text + &String::from_iter(workers)));
    for (node, encoding) in [("master1", "gzip+base64"), ("node1", "base64"), ("ha1", "base64")] {
        seeds::write(&cluster, &REAL, &scratch.path("seeds"), Some(node), Some(Target::Vsphere), false)
            .unwrap();
        let userdata = scratch.path(&format!("seeds/vsphere/{node}/guestinfo.userdata"));
        assert_eq!(fs::read_to_string(userdata.with_extension("userdata.encoding")).unwrap(), encoding);
        assert!(seeds::existing::read(&userdata).is_ok());
        let (folder, out) = (scratch.path("seeds").join("vsphere").join(node), scratch.path(node));
        fs::create_dir_all(&out).unwrap();
        let output =
            Command::new("/usr/bin/python3").args(["-c", script]).arg(&folder).arg(&out).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
        if let Some(why) = text.strip_prefix("skipped: ") {
            return crate::support::here::skip(why.trim());
        }
        let seed = scratch.path("seeds").join(node);
        let meta_data = fs::read_to_string(seed.join("meta-data")).unwrap();
        let told: Vec<&str> = text.split_whitespace().collect();
        assert_eq!(meta_data, format!("instance-id: \"{}\"\nlocal-hostname: \"{}\"\n", told[0], told[1]));
        assert_eq!(fs::read(out.join("user-data")).unwrap(), fs::read(seed.join("user-data")).unwrap());
        let files: Vec<_> =
            fs::read_dir(out.join("etc/systemd/network")).unwrap().map(|f| f.unwrap().path()).collect();
        assert_eq!(files.len(), 1);
        let network = fs::read_to_string(&files[0]).unwrap();
        let node = cluster.node(node).unwrap();
        for line in [
            format!("MACAddress={}", node.mac),
            format!("Address={}", node.address),
            "Gateway=10.0.0.2".into(),
        ] {
            assert!(network.lines().any(|l| l == line), "no line {line} in\n{network}");
        }
    }
}

#[test]
fn scripts_refuse_unknown_arguments_before_they_run_anything() {
    let scratch = Scratch::new();
    let image = scratch.write("image", "");
    for (target, script) in [(Target::Libvirt, "libvirt/define.sh"), (Target::Vsphere, "vsphere/deploy.sh")] {
        seeds::write(&lecture(""), &dummies(), &scratch.path("seeds"), None, Some(target), false).unwrap();
        for word in ["--dry-run", "extra"] {
            let output = Command::new("bash")
                .arg(scratch.path("seeds").join(script))
                .arg(&image)
                .arg(word)
                .output()
                .unwrap();
            let text = String::from_utf8_lossy(&output.stderr);
            assert!(
                !output.status.success() && text.contains(word) && text.contains("usage: "),
                "{script}: {text}"
            );
        }
    }
}

/// An XML comment must not contain two hyphens.
#[test]
fn domain_is_well_formed_if_a_name_has_two_hyphens() {
    let (scratch, text) =
        (Scratch::new(), workstation::project::new::EXAMPLES[1].1.replace("node1  ", "gpu--a100"));
    seeds::write(
        &cluster(&text),
        &dummies(),
        &scratch.path("seeds"),
        Some("gpu--a100"),
        Some(Target::Libvirt),
        false,
    )
    .unwrap();
    let path = scratch.path("seeds/libvirt/gpu--a100.xml");
    let Some((is_valid, output)) = run("xmllint", &["--noout", path.to_str().unwrap()]) else { return };
    assert!(is_valid, "{output}");
}

#[test]
fn scripts_call_deploy_with_the_cluster_file_of_a_moved_directory() {
    let scratch = Scratch::new();
    let stub = scratch.write("kindling", "#!/bin/sh\nprintf '%s|' \"$@\"\n");
    fs::set_permissions(stub, fs::Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(scratch.path("old")).unwrap();
    for target in [Target::Vsphere, Target::Libvirt] {
        seeds::write(&lecture(""), &dummies(), &scratch.path("old/seeds"), None, Some(target), false)
            .unwrap();
    }
    fs::rename(scratch.path("old"), scratch.path("new dir")).unwrap();
    for (line, expected) in [
        ("vsphere/deploy.sh 'a b.ova'", "vsphere|--take-over|--yes|--no-apply|--no-wait|--image|a b.ova"),
        ("vsphere/deploy.sh --no-start", "vsphere|--take-over|--yes|--no-apply|--no-start"),
        ("vsphere/deploy.sh scrub", "vsphere|--take-over|--scrub"),
        ("libvirt/define.sh q --no-start", "libvirt|--take-over|--yes|--no-apply|--no-start|--image|q"),
    ] {
        let command = format!("cd \"$0\"; PATH=$PWD:$PATH bash 'new dir'/seeds/{line}");
        let (_, output) = run("sh", &["-c", &command, scratch.0.to_str().unwrap()]).unwrap();
        let file = scratch.path("new dir/cluster.toml");
        assert_eq!(output, format!("deploy|--target|{expected}|--cluster|{}|", file.display()));
    }
}
