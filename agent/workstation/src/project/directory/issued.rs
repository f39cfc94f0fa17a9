//! Records each issued credential in a file of its own, so that git can merge the records of two clones.
//!
//! A record contains no secret. It makes a credential revocable by name, even if the cluster never learns of it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::project::files::{self, FileError};
use model::config::FirstVersion;
use model::error::CliError;
use model::node_api::Id;
use model::node_api::operator::{Access, Operator};
use model::role::types::DnsName;

const REMEDY: &str = "restore the file from git, or from a colleague's copy";

#[derive(Deserialize)]
struct Record {
    #[serde(rename = "version")]
    _version: FirstVersion,
    name: DnsName,
    role: Access,
    id: Id,
    expires: Option<String>,
}

/// The directory of the records.
pub struct Records(pub(super) PathBuf);

impl Records {
    pub fn path(&self, operator: &Operator) -> PathBuf {
        self.0.join(format!("{}.{}.json", operator.name, operator.id))
    }

    pub fn write(&self, operator: &Operator) -> Result<(), FileError> {
        let mut record = json!(operator);
        record["version"] = json!(FirstVersion);
        files::write_record(&self.path(operator), &record)
    }

    /// The error lists every record that cannot be read.
    pub fn read(&self) -> Result<Vec<Operator>, CliError> {
        let listed = self.0.read_dir().and_then(|list| list.map(|it| Ok(it?.path())).collect());
        let mut paths: Vec<PathBuf> = match listed {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(|source| FileError::Io { path: self.0.clone(), source })?,
        };
        paths.retain(|path| path.extension().is_some_and(|it| it == "json"));
        paths.sort();
        let mut errors = Vec::new();
        let records = paths.iter().filter_map(|path| read(path).map_err(|error| errors.push(error)).ok());
        let operators = records.collect();
        if errors.is_empty() { Ok(operators) } else { Err(CliError::InvalidFiles(errors)) }
    }
}

fn read(path: &Path) -> Result<Operator, model::text::input::Report> {
    let invalid =
        |why: String| files::problem(path, format!("invalid record of a credential: {why}"), REMEDY);
    let Record { name, role, id, expires, .. } =
        serde_json::from_str(&files::read(path, REMEDY)?.text).map_err(|error| invalid(error.to_string()))?;
    let expires = expires.map(|text| OffsetDateTime::parse(&text, &Rfc3339)).transpose();
    Ok(Operator { name, role, id, expires: expires.map_err(|error| invalid(format!("`expires`: {error}")))? })
}
