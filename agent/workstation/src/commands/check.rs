//! Implements `kindling check`.

use std::path::{Path, PathBuf};

use time::OffsetDateTime;

use super::flags::{AgeIdentity, ClusterFile, Context};
use crate::console;
use crate::project::secrets::sealed::SecretsFile;
use crate::project::secrets::{Expired, Secrets};
use crate::project::{cluster_file, files, user_data};
use host::linux::Linux;
use model::error::Exit;
use model::role::RoleFile;
use model::text::input::{Report, Severity, top_keys};
use model::text::shell;

#[derive(clap::Args)]
pub struct CheckOptions {
    /// Cluster files, role files or user-data to check, instead of the default cluster file
    files: Vec<PathBuf>,
    #[command(flatten)]
    cluster_file: ClusterFile,
    /// Also check this secrets file against the cluster file
    #[arg(long, value_name = "FILE")]
    secrets: Option<PathBuf>,
    #[command(flatten)]
    identity: AgeIdentity,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl CheckOptions {
    pub fn run(mut self, cx: &Context) -> Exit {
        if self.files.is_empty() || self.cluster_file.is_given() {
            self.files.push(self.cluster_file.path().into());
        }
        let secrets = self.secrets.as_deref().map(|path| cx.secrets(path));
        check(&self.files, secrets.as_ref(), self.json)
    }
}

fn check(files: &[PathBuf], secrets: Option<&SecretsFile>, json: bool) -> Exit {
    let mut reports = Vec::new();
    let mut last = None;
    for file in files {
        let loaded = match kind_of(file) {
            Kind::Cluster => cluster_file::load(file),
            Kind::Role => {
                let loaded = host::role_file::load(file, &Linux::default());
                reports.push(loaded.map_or_else(|e| e, |(_, report)| report));
                continue;
            }
            Kind::Secrets => {
                let remedy = format!("run `kindling check --secrets {}`", shell::argument(file));
                reports.push(files::problem(
                    file,
                    "this is a secrets file, which is checked against its cluster file",
                    &remedy,
                ));
                continue;
            }
            Kind::UserData => {
                reports.extend(user_data::check(file));
                continue;
            }
        };
        match loaded {
            Ok((cluster, report)) => {
                if !json && !top_keys(&report.source.text).contains("security") {
                    console::note(format!(
                        "{} uses kubeadm's security defaults; `kindling explain security` describes the hardened profile",
                        file.display()
                    ));
                }
                last = Some(cluster);
                reports.push(report);
            }
            Err(report) => reports.push(report),
        }
    }
    if let Some(path) = secrets {
        reports.push(
            Secrets::load_with(path, last.as_ref(), OffsetDateTime::now_utc(), Expired::Warned)
                .map_or_else(|e| e, |(_, report)| report),
        );
    }
    if json {
        let records: Vec<_> = reports.iter().flat_map(Report::records).collect();
        println!("{}", serde_json::to_string_pretty(&records).expect("records serialize to JSON"));
    } else {
        for report in &reports {
            if !report.problems.is_empty() {
                println!("{report}");
            }
            if report.problems.iter().all(|problem| problem.severity == Severity::Note) {
                println!("{}: ok", report.source.path.display());
            }
        }
    }
    if reports.iter().any(Report::has_errors) { Exit::Config } else { Exit::Done }
}

enum Kind {
    Cluster,
    Role,
    Secrets,
    UserData,
}

/// Recognises a file by its content or, if that is ambiguous, by its name.
fn kind_of(path: &Path) -> Kind {
    // A pipe can be read only once.
    let text = path.is_file().then(|| host::input_file::read_text(path).ok()).flatten();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let keys = text.as_deref().map(top_keys).unwrap_or_default();
    let is_secrets = keys.contains("pki") && keys.contains("stats") && !keys.contains("role");
    match text.and_then(|text| RoleFile::is_in(&text)) {
        _ if is_secrets || name.ends_with(".age") => Kind::Secrets,
        Some(true) => Kind::Role,
        Some(false) => Kind::Cluster,
        None if name == "role.toml" => Kind::Role,
        None if name.starts_with("user-data") || user_data::is_in(path) => Kind::UserData,
        None => Kind::Cluster,
    }
}
