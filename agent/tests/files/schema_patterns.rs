//! The pattern of each string type in the schemas agrees with its parser.

use serde_json::Value;

use crate::json::validate;
use model::role::types::*;
use workstation::project::cluster_file::schema;

/// Texts of a type: those that it takes, those that neither it nor its pattern takes, and those that only arithmetic refuses.
struct Samples {
    /// Where its schema stands in that of the role file.
    place: &'static str,
    takes: fn(&str) -> bool,
    good: &'static [&'static str],
    bad: &'static [&'static str],
    beyond: &'static [&'static str],
}

fn parses<T: std::str::FromStr>(text: &str) -> bool {
    text.parse::<T>().is_ok()
}

const LONG: &str = "a23456789-123456789-123456789-123456789-123456789-123456789-123";
const TOO_LONG: &str = "a23456789-123456789-123456789-123456789-123456789-123456789-1234";

const SAMPLES: &[Samples] = &[
    Samples {
        place: "/properties/cluster",
        takes: parses::<ClusterName>,
        good: &["a", "kang", "a-1", "1a", LONG],
        bad: &["", "A", "a.b", "-a", "a-", "a_b", "ä", TOO_LONG],
        beyond: &[],
    },
    Samples {
        place: "/properties/dns_domain",
        takes: parses::<DnsName>,
        good: &["cluster.local", "a", "a.b-c.1", LONG],
        bad: &["", "A.b", "a..b", ".a", "a.", "a.-b", TOO_LONG],
        beyond: &["10.0.0.1"],
    },
    Samples {
        place: "/properties/endpoint/properties/host",
        takes: parses::<HostOrAddress>,
        good: &["kubeapi.kang.org", "10.0.0.1", "a"],
        bad: &["", "https://a", "a:6443", "A", "fe80::1"],
        beyond: &[],
    },
    Samples {
        place: "/properties/network/properties/address",
        takes: parses::<HostAddress>,
        good: &["10.0.0.101/24", "192.168.1.1/31", "10.0.0.1/8"],
        bad: &["10.0.0.101", "10.0.0.256/24", "10.0.0.1/33", "10.0.0/24", "a/24", "10.0.0.1/24 "],
        beyond: &["10.0.0.0/24", "10.0.0.255/24", "127.0.0.1/8", "224.0.0.1/4"],
    },
    Samples {
        place: "/properties/pods",
        takes: parses::<Subnet>,
        good: &["10.244.0.0/16", "0.0.0.0/0", "10.0.0.1/32"],
        bad: &["10.244.0.0", "10.244.0.0/", "10.244.0.0/64", "fd00::/8"],
        beyond: &["10.244.1.0/16"],
    },
    Samples {
        place: "/properties/kubernetes",
        takes: parses::<KubernetesVersion>,
        good: &["v1.37.2", "1.32.0"],
        bad: &["", "v1.37", "1", "v1.37.0-rc.1", "v1.37.2+a", "latest"],
        beyond: &["v2.0.0", "v1.99999999999.0"],
    },
    Samples {
        place: "/properties/token",
        takes: parses::<BootstrapToken>,
        good: &["abcdef.0123456789abcdef"],
        bad: &[
            "",
            "abcdef-0123456789abcdef",
            "ABCDEF.0123456789abcdef",
            "abcdef.0123456789abcde",
            "abcdef.0123456789abcdef0",
        ],
        beyond: &[],
    },
    Samples {
        place: "/properties/node/properties/taints/items",
        takes: parses::<Taint>,
        good: &[
            "gpu=yes:NoSchedule",
            "spot:NoExecute",
            "kang.org/a=:PreferNoSchedule",
            "a=b.c_d-e:NoSchedule",
        ],
        bad: &[
            "",
            "gpu",
            "gpu=yes",
            "gpu=yes:Never",
            "=a:NoSchedule",
            "a=b=c:NoSchedule",
            "a b:NoSchedule",
            "-a:NoSchedule",
        ],
        beyond: &[],
    },
];

#[test]
fn the_pattern_of_a_type_takes_what_its_parser_takes() {
    let role = schema::role();
    let mac = Samples {
        place: "",
        takes: parses::<MacAddress>,
        good: &["52:54:00:12:34:56", "52-54-00-ab-CD-ef"],
        bad: &[
            "",
            "52:54:00:12:34",
            "52:54:00:12:34:56:78",
            "53:54:00:12:34:56",
            "5254.0012.3456",
            "g2:54:00:12:34:56",
        ],
        beyond: &["00:00:00:00:00:00"],
    };
    let macs = schema::cluster();
    let nodes =
        macs["properties"]["nodes"]["patternProperties"].as_object().unwrap().values().next().unwrap();
    let of_macs = (&mac, &nodes["properties"]["mac"]);
    let of_role = SAMPLES.iter().map(|samples| (samples, role.pointer(samples.place).unwrap()));
    for (samples, schema) in of_role.chain([of_macs]) {
        assert!(schema["pattern"].is_string(), "{}: {schema}", samples.place);
        for (texts, by_type, by_pattern) in
            [(samples.good, true, true), (samples.bad, false, false), (samples.beyond, false, true)]
        {
            for text in texts {
                assert_eq!((samples.takes)(text), by_type, "{}: {text:?} by its parser", samples.place);
            }
            let documents: Vec<Value> = texts.iter().map(|text| Value::from(*text)).collect();
            let Some(told) = validate(schema, &documents) else { return };
            for (text, told) in texts.iter().zip(told) {
                assert_eq!(
                    told.is_empty(),
                    by_pattern,
                    "{}: {text:?} by its pattern: {told:?}",
                    samples.place
                );
            }
        }
    }
}
