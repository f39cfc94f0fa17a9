//! Amounts of CPU, memory and other resources.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

use super::or_default;
use model::text::go;

/// Amounts by resource name, in thousandths of the resource's unit.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Quantities(Vec<(Box<str>, i64)>);

impl<'de> Deserialize<'de> for Quantities {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let texts: BTreeMap<Box<str>, String> = or_default(from)?;
        let amount = |text: &str| (go::quantity(text).unwrap_or_default() * 1000.0).round() as i64;
        Ok(Self(texts.into_iter().map(|(name, text)| (name, amount(&text))).collect()))
    }
}

impl Quantities {
    /// What every pod takes from a node's or a quota's `pods`.
    pub fn one_pod() -> Self {
        Self(vec![("pods".into(), 1000)])
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, i64)> {
        self.0.iter().map(|(name, amount)| (&**name, *amount))
    }

    pub fn get(&self, name: &str) -> i64 {
        self.iter().find(|(it, _)| *it == name).map_or(0, |(_, amount)| amount)
    }

    pub fn add(&mut self, other: &Self) {
        self.merge(other, i64::saturating_add);
    }

    pub fn raise_to(&mut self, other: &Self) {
        self.merge(other, i64::max);
    }

    fn merge(&mut self, other: &Self, combine: fn(i64, i64) -> i64) {
        for (name, amount) in &other.0 {
            match self.0.iter_mut().find(|(it, _)| it == name) {
                Some((_, own)) => *own = combine(*own, *amount),
                None => self.0.push((name.clone(), *amount)),
            }
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Resources {
    pub requests: Quantities,
    pub limits: Quantities,
}
