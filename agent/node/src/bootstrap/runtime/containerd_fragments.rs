//! Merges the fragments of `[[containerd]]` into containerd's configuration.
//!
//! containerd's own `imports` cannot do this: in 1.7, an import replaces a plugin's whole section.

use toml::Table;

use model::render::WRITTEN_BY;
use model::role::setup::File;
use model::role::shared::kubelet::merge;

/// The CRI settings that have stayed under the plugin name of containerd 1.
const UNMOVED_PREFIXES: [&str; 4] =
    ["disable_tcp_service", "stream_", "enable_tls_streaming", "x509_key_pair_streaming"];

fn parse(text: &str) -> Table {
    text.parse().expect("the TOML has been validated")
}

/// Returns the major version of containerd that a fragment is written for, if it works only with one.
fn target(fragment: &Table) -> Option<u32> {
    let plugins = fragment.get("plugins").and_then(|it| it.as_table());
    if plugins.is_some_and(|it| it.keys().any(|name| name.starts_with("io.containerd.cri.v1."))) {
        return Some(2);
    }
    let mut keys = plugins?.get("io.containerd.grpc.v1.cri")?.as_table()?.keys();
    keys.any(|key| !UNMOVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))).then_some(1)
}

/// Whether this containerd would ignore all CRI settings. Fragments for both versions may coexist, for an upgrade.
pub fn are_for_another_version(fragments: &[File], major: u32) -> bool {
    let targets = Vec::from_iter(fragments.iter().filter_map(|it| target(&parse(it.encoded.expose()))));
    !targets.is_empty() && !targets.contains(&major.min(2))
}

pub fn merged(config: String, fragments: &[File], major: u32) -> String {
    if fragments.is_empty() {
        return config;
    }
    let mut config = parse(&config);
    for mut fragment in fragments.iter().map(|it| parse(it.encoded.expose())) {
        fragment.remove("version");
        if target(&fragment).is_none_or(|target| target == major.min(2)) {
            merge(&mut config, &fragment);
        }
    }
    format!("{WRITTEN_BY}{config}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::role::types::Encoded;

    #[test]
    fn fragments_for_this_version_are_merged_key_by_key() {
        let [first, second] =
            ["[plugins.'io.containerd.grpc.v1.cri']", "[plugins.'io.containerd.cri.v1.runtime']"];
        let fragments = [
            format!("version = 2\n{first}\nold = 1"),
            format!("{second}\nnew = 1"),
            "version = 2\ndebug.level = 'warn'".into(),
        ]
        .map(|text| File { name: "a".parse().unwrap(), secret: false, encoded: Encoded::new(text) });
        assert_eq!(
            parse(&merged(format!("version = 3\n{second}\nown = 1"), &fragments, 2)),
            parse(&format!("version = 3\ndebug.level = 'warn'\n{second}\nown = 1\nnew = 1"))
        );
        assert!(are_for_another_version(&fragments[..1], 2) && are_for_another_version(&fragments[1..], 1));
        assert!(!are_for_another_version(&fragments, 1) && !are_for_another_version(&fragments[2..], 2));
    }
}
