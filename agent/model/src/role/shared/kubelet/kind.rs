//! The kinds of values that fields of KubeletConfiguration have.

use std::fmt;
use std::ops::RangeInclusive;

use toml::Value;

use crate::text::go;

#[derive(Debug, PartialEq)]
pub enum Kind {
    /// A field that Kindling or kubeadm sets, see [`super::owned`].
    Owned,
    Bool,
    Int(RangeInclusive<i64>),
    /// A number above 0 and at most 1.
    Factor,
    Duration {
        least: Option<&'static str>,
        most: Option<&'static str>,
    },
    Quantity,
    Text,
    Word(Vec<&'static str>),
    /// A list of processors and ranges of them.
    Cpus,
    Ints,
    Texts,
    /// The IP addresses of DNS servers. resolv.conf(5) allows three.
    Servers,
    Words(Vec<&'static str>),
    Map(Entry),
}

/// The entries of a table whose keys are not fields.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Entry {
    /// Values by the names of options.
    Option,
    /// Quantities or percentages, by signals of eviction.
    Threshold,
    /// Times, by signals of eviction.
    Grace,
    /// Quantities, by what can be reserved.
    Resource,
    Quantity,
    Percent,
    Gate,
}

/// The signals of eviction (kubelet's pkg/kubelet/eviction/helpers.go).
const SIGNALS: [&str; 8] = [
    "memory.available",
    "nodefs.available",
    "nodefs.inodesFree",
    "imagefs.available",
    "imagefs.inodesFree",
    "containerfs.available",
    "containerfs.inodesFree",
    "pid.available",
];

/// The resources that can be reserved (kubelet's cmd/kubelet/app/server.go, parseResourceList).
const RESOURCES: [&str; 4] = ["cpu", "memory", "ephemeral-storage", "pid"];

const I32: RangeInclusive<i64> = i32::MIN as i64..=i32::MAX as i64;

impl Kind {
    /// Reads a kind from its word in `kubelet-fields.txt`.
    pub fn parse(text: &'static str) -> Option<Self> {
        let (name, rest) = text.split_once(':').unwrap_or((text, ""));
        let words = || rest.split(',').collect();
        let bounds = || rest.split_once("..");
        let within = |whole: RangeInclusive<i64>| {
            let (least, most) = bounds()?;
            let most = if most.is_empty() { *whole.end() } else { most.parse().ok()? };
            Some(Self::Int(least.parse().ok()?..=most))
        };
        Some(match name {
            "owned" => Self::Owned,
            "bool" => Self::Bool,
            "int" => return within(I32),
            "int64" => return within(i64::MIN..=i64::MAX),
            "factor" => Self::Factor,
            "duration" => {
                let given = |text: &'static str| (!text.is_empty()).then_some(text);
                let (least, most) = bounds().unwrap_or_default();
                Self::Duration { least: given(least), most: given(most) }
            }
            "quantity" => Self::Quantity,
            "text" => Self::Text,
            "word" => Self::Word(words()),
            "cpus" => Self::Cpus,
            "ints" => Self::Ints,
            "texts" => Self::Texts,
            "servers" => Self::Servers,
            "words" => Self::Words(words()),
            "options" => Self::Map(Entry::Option),
            "thresholds" => Self::Map(Entry::Threshold),
            "graces" => Self::Map(Entry::Grace),
            "resources" => Self::Map(Entry::Resource),
            "quantities" => Self::Map(Entry::Quantity),
            "percents" => Self::Map(Entry::Percent),
            "gates" => Self::Map(Entry::Gate),
            _ => return None,
        })
    }

    /// Whether the kubelet accepts the value.
    pub fn takes(&self, value: &Value) -> bool {
        let text = |takes: &dyn Fn(&str) -> bool| value.as_str().is_some_and(takes);
        let each =
            |takes: &dyn Fn(&Value) -> bool| value.as_array().is_some_and(|list| list.iter().all(takes));
        match self {
            Self::Owned | Self::Map(_) => false,
            Self::Bool => value.is_bool(),
            Self::Int(bounds) => value.as_integer().is_some_and(|n| bounds.contains(&n)),
            Self::Factor => {
                let number = value.as_float().or(value.as_integer().map(|n| n as f64));
                number.is_some_and(|n| n > 0.0 && n <= 1.0)
            }
            Self::Duration { least, most } => text(&|text| {
                let bound = |bound: &Option<&str>| bound.and_then(go::seconds);
                go::seconds(text).is_some_and(|seconds| {
                    bound(least).is_none_or(|least| seconds >= least)
                        && bound(most).is_none_or(|most| seconds <= most)
                })
            }),
            Self::Quantity => text(&|text| go::quantity(text).is_some_and(|quantity| quantity > 0.0)),
            Self::Text => text(&|text| !text.is_empty()),
            Self::Word(words) => text(&|text| words.contains(&text)),
            Self::Cpus => text(&is_cpu_set),
            Self::Ints => each(&|item| item.as_integer().is_some_and(|n| I32.contains(&n))),
            Self::Texts => each(&Value::is_str),
            Self::Servers => {
                value.as_array().is_some_and(|list| (1..=3).contains(&list.len()))
                    && each(&|item| {
                        item.as_str().is_some_and(|text| text.parse::<std::net::IpAddr>().is_ok())
                    })
            }
            Self::Words(words) => each(&|item| item.as_str().is_some_and(|text| words.contains(&text))),
        }
    }
}

impl Entry {
    /// The allowed keys of the table; empty if any key is allowed.
    pub fn keys(self) -> &'static [&'static str] {
        match self {
            Self::Threshold | Self::Grace => &SIGNALS,
            Self::Resource => &RESOURCES,
            Self::Percent => &["memory"],
            Self::Option | Self::Quantity | Self::Gate => &[],
        }
    }

    pub fn takes(self, value: &Value) -> bool {
        let text = |takes: &dyn Fn(&str) -> bool| value.as_str().is_some_and(takes);
        match self {
            Self::Option => value.is_str(),
            Self::Threshold => {
                text(&|text| is_percentage(text) || go::quantity(text).is_some_and(|quantity| quantity > 0.0))
            }
            Self::Grace => text(&|text| go::seconds(text).is_some()),
            Self::Resource | Self::Quantity => text(&|text| go::quantity(text).is_some()),
            Self::Percent => text(&is_percentage),
            Self::Gate => value.is_bool(),
        }
    }

    /// The description of one entry, for errors with "must be ...".
    pub fn one(self) -> &'static str {
        match self {
            Self::Option => "a quoted string",
            Self::Threshold => "a quoted quantity or percentage, such as \"500Mi\" or \"10%\"",
            Self::Grace => "a quoted duration, such as \"1m30s\"",
            Self::Resource | Self::Quantity => "a quoted quantity, such as \"500m\" or \"1Gi\"",
            Self::Percent => "a quoted percentage, such as \"50%\"",
            Self::Gate => "true or false",
        }
    }
}

fn is_percentage(text: &str) -> bool {
    let number = text.strip_suffix('%').and_then(|number| number.parse::<f64>().ok());
    number.is_some_and(|number| (0.0..=100.0).contains(&number))
}

/// Whether a text is a set of processors, as in `0-3,8` (k8s.io/utils' cpuset).
fn is_cpu_set(text: &str) -> bool {
    let number = |text: &str| text.parse::<u32>().ok();
    text.split(',').all(|part| match part.split_once('-') {
        Some((first, last)) => number(first).zip(number(last)).is_some_and(|(first, last)| first <= last),
        None => number(part).is_some(),
    })
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Owned => f.write_str("unset, because Kindling or kubeadm manages this field"),
            Self::Bool => f.write_str("true or false"),
            Self::Int(bounds) if *bounds.end() >= *I32.end() && bounds.start() <= I32.start() => {
                f.write_str("an integer")
            }
            Self::Int(bounds) if *bounds.end() >= *I32.end() => {
                write!(f, "an integer, {} or more", bounds.start())
            }
            Self::Int(bounds) => write!(f, "an integer from {} to {}", bounds.start(), bounds.end()),
            Self::Factor => f.write_str("a number greater than 0 and at most 1"),
            Self::Duration { least, most } => {
                f.write_str("a quoted duration, such as \"1m30s\"")?;
                match (least, most) {
                    (Some(least), Some(most)) => write!(f, ", from {least} to {most}"),
                    (Some(least), None) => write!(f, ", {least} or more"),
                    _ => Ok(()),
                }
            }
            Self::Quantity => f.write_str("a quoted quantity, such as \"50Mi\""),
            Self::Text => f.write_str("a quoted string"),
            Self::Word(words) => write!(f, "one of {}", words.join(", ")),
            Self::Cpus => f.write_str("a quoted CPU list, such as \"0-3,8\""),
            Self::Ints => f.write_str("a list of integers"),
            Self::Texts => f.write_str("a list of strings"),
            Self::Servers => f.write_str("a list of one to three IP addresses"),
            Self::Words(words) => write!(f, "a list containing any of {}", words.join(", ")),
            Self::Map(entry) => {
                write!(f, "a table in which each value is {}", entry.one())?;
                match entry.keys() {
                    [] => Ok(()),
                    keys => write!(f, "; the valid keys are {}", keys.join(", ")),
                }
            }
        }
    }
}
