//! Reads the keys `kernel_modules` and `sysctls`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::text::input::Section;

/// The kubelet sets these at each start, or exits if they differ and `protectKernelDefaults` is set
/// (`setupKernelTunables` in pkg/kubelet/cm).
pub const KUBELET_SYSCTLS: [(&str, &str); 6] = [
    ("kernel.keys.root_maxbytes", "25000000"),
    ("kernel.keys.root_maxkeys", "1000000"),
    ("kernel.panic", "10"),
    ("kernel.panic_on_oops", "1"),
    ("vm.overcommit_memory", "1"),
    ("vm.panic_on_oom", "0"),
];
const NETWORK_SYSCTLS: [(&str, &str); 2] = [("net.ipv4.ip_forward", "1"), ("net.ipv4.ip_nonlocal_bind", "1")];

fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-".contains(&b))
}

/// Returns the names with underscores, as /proc/modules lists them.
pub fn modules(s: &mut Section<'_, '_>) -> BTreeSet<String> {
    const REMEDY: &str = "use a list of module names without parameters, such as [\"dm_crypt\"]";
    let names: Vec<String> = s.optional("kernel_modules", REMEDY).unwrap_or_default();
    for name in names.iter().filter(|name| !is_word(name)) {
        s.error("kernel_modules", format!("`{name}` is not a valid module name"), REMEDY);
    }
    names.iter().map(|name| name.replace('-', "_")).collect()
}

pub fn sysctls(s: &mut Section<'_, '_>) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    s.section("sysctls").into_iter().for_each(|table| read_sysctls(table, "", &mut found));
    found
}

/// TOML turns an unquoted dotted key into nested tables.
fn read_sysctls(mut s: Section<'_, '_>, prefix: &str, found: &mut BTreeMap<String, String>) {
    const REMEDY: &str =
        "use a dotted name and a whole number or a text, such as \"vm.max_map_count\" = 262144";
    for key in s.keys() {
        let name = format!("{prefix}{key}");
        let value = match s.optional::<Value>(&key, REMEDY) {
            None => continue,
            Some(Value::Object(_)) => {
                s.section(&key).into_iter().for_each(|table| read_sysctls(table, &format!("{name}."), found));
                continue;
            }
            Some(Value::Number(number)) if !number.is_f64() => number.to_string(),
            Some(Value::String(text)) => Vec::from_iter(text.split_whitespace()).join(" "),
            Some(_) => String::new(),
        };
        let required =
            KUBELET_SYSCTLS.iter().chain(&NETWORK_SYSCTLS).find(|it| it.0 == name && it.1 != value);
        if !name.contains('.') || !name.split('.').all(is_word) {
            s.error(&key, "is not a valid sysctl name", REMEDY);
        } else if value.is_empty() {
            s.error(&key, "must be a whole number or a text that is not empty", REMEDY);
        } else if let Some((_, required)) = required {
            s.error(&key, format!("the cluster depends on the value {required}"), "remove this key");
        } else if found.insert(name, value).is_some() {
            s.error(&key, "this sysctl is set twice", "remove one of the two entries");
        }
    }
}
