//! Describes a running kubeadm cluster in a new cluster directory. It only reads from the cluster.
//!
//! [`observed`] reads the cluster, and [`checks`] and [`endpoint`] find what cannot be migrated. [`flags`], [`kubelet`] and
//! [`topology`] translate the settings. The cluster file's own validation then decides which of them Kindling supports
//! ([`document`]). Each observed setting is carried over, equals a known default, or is reported.

mod checks;
mod document;
mod endpoint;
mod files;
mod flags;
mod kubelet;
mod labels;
mod notes;
mod observed;
mod remaining;
mod site;
mod topology;

use std::fmt;
use std::path::{Path, PathBuf};

use serde::Serialize;
use time::OffsetDateTime;

use crate::client::kubernetes::local_data::LocalData;
use crate::console;
use crate::project::cluster_file::{Cluster, schema};
use crate::project::directory::{
    CLUSTER_FILE, CREDENTIAL, KUBECONFIG, SEALED_SECRETS_FILE, SECRETS_FILE, SEEDS,
};
use crate::project::files::{FileError, create_private_directory, write, write_new};
use crate::project::{recover, seeds};
use files::{FILES, Files};
use host::api::read::Reader;
use host::input_file;
use model::error::CliError;
use model::text::output::DRY_RUN;
use notes::{NEW_CLUSTER, Note, Notes};
use observed::Observed;
pub use site::Site;

/// Leaves room for the keys that the operator adds.
const MAX_CLUSTER_FILE_BYTES: usize = input_file::WRITTEN as usize - (64 << 10);
const EXISTS_REMEDY: &str = "choose another directory; `kindling adopt` never overwrites a file";

pub struct Adoption {
    cluster: Cluster,
    text: String,
    files: Files,
    pki: PathBuf,
    not_carried_over: Vec<Note>,
    local_data: Vec<LocalData>,
}

#[derive(Serialize)]
pub struct Summary {
    version: u32,
    dry_run: bool,
    files: Vec<PathBuf>,
    not_carried_over: Vec<Note>,
    local_data: Vec<LocalData>,
}

pub fn check_unused(directory: &Path) -> Result<(), FileError> {
    let mut paths = [CLUSTER_FILE, SECRETS_FILE, SEALED_SECRETS_FILE, SEEDS, FILES]
        .into_iter()
        .map(|name| directory.join(name));
    paths
        .find(|path| path.symlink_metadata().is_ok())
        .map_or(Ok(()), |path| Err(FileError::Exists { path, remedy: EXISTS_REMEDY.into() }))
}

/// Fails with all reasons why the cluster cannot be migrated safely.
pub fn prepare(kube: &(impl Reader + Sync), site: &Site) -> Result<Adoption, CliError> {
    console::progress("reading the cluster's configuration");
    let (observed, mut notes) = (Observed::read(kube)?, Notes::default());
    checks::design(&observed, &mut notes);
    notes.result()?;
    endpoint::check(&observed, site, &mut notes);
    checks::cluster(&observed, &mut notes);
    checks::keys(&observed, &site.copy.join("pki"), &mut notes);

    let (mut table, mut files) = (topology::describe(&observed, site, &mut notes), Files::new(&site.copy));
    remaining::report(&observed, site, &mut notes);
    flags::carry(&observed, &mut table, &mut files, &mut notes);
    kubelet::carry(&observed, &mut table, &mut notes);
    loop {
        let cluster = document::validate(&mut table, &files, &mut notes)?;
        let not_carried_over = notes.result()?;
        let (comment, settings) = (document::comment(&not_carried_over), document::text(&table));
        let text = format!("#:schema ./{}\n{comment}{settings}", schema::FILE);
        if text.len() <= MAX_CLUSTER_FILE_BYTES {
            let (cluster, pki) =
                (cluster.expect("an invalid cluster file has been refused"), site.copy.join("pki"));
            return Ok(Adoption {
                cluster,
                text,
                files,
                pki,
                not_carried_over,
                local_data: observed.local_data,
            });
        }
        if !labels::remove_largest(&mut table, &mut notes) {
            let cause = format!(
                "the nodes' settings need {} KiB, and the limit is {} KiB",
                text.len() >> 10,
                MAX_CLUSTER_FILE_BYTES >> 10
            );
            notes.refuse(CLUSTER_FILE, &cause, NEW_CLUSTER);
        }
    }
}

impl Adoption {
    pub fn write(
        self,
        directory: &Path,
        recipients: Vec<String>,
        dry_run: bool,
    ) -> Result<Summary, CliError> {
        let (now, secrets_path, mut access) =
            (OffsetDateTime::now_utc(), directory.join(SECRETS_FILE), Ok(Vec::new()));
        let mut recover = |dry_run| {
            recover::recover_with(&self.pki, &secrets_path, recipients.clone(), now, dry_run, |secrets| {
                secrets.components.files = self.files.secrets();
                access = seeds::access_files(&self.cluster, secrets);
                Ok(())
            })
        };
        let mut paths = vec![directory.join(CLUSTER_FILE), recover(true)?, directory.join(schema::FILE)];
        paths.extend(self.files.public().map(|(path, _)| directory.join(path)));
        paths.extend([KUBECONFIG, CREDENTIAL].map(|name| directory.join(SEEDS).join(name)));
        if !dry_run {
            create_private_directory(&directory.join(SEEDS))?;
            recover(false)?;
            for output in access? {
                write_new(&directory.join(SEEDS).join(&output.path), &output.bytes, 0o600, EXISTS_REMEDY)?;
            }
            self.files.write_public(directory)?;
            write(&directory.join(schema::FILE), schema::cluster_text().as_bytes(), 0o644)?;
            // The cluster file comes last, because it would make an incomplete directory look complete.
            write_new(&paths[0], self.text.as_bytes(), 0o644, EXISTS_REMEDY)?;
        }
        Ok(Summary {
            version: 1,
            dry_run,
            files: paths,
            not_carried_over: self.not_carried_over,
            local_data: self.local_data,
        })
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.dry_run { "would write" } else { "wrote" };
        self.files.iter().try_for_each(|path| writeln!(f, "{verb} {}", path.display()))?;
        writeln!(f, "\nnot carried over:")?;
        self.not_carried_over.iter().try_for_each(|note| writeln!(f, "{note}"))?;
        writeln!(
            f,
            "\nlocal data, which a replacement node will not have:{}",
            if self.local_data.is_empty() { " none" } else { "" }
        )?;
        self.local_data.iter().try_for_each(|data| writeln!(f, "  {data}"))?;
        if self.dry_run {
            return write!(f, "\n{DRY_RUN}");
        }
        write!(
            f,
            "\nthe cluster is unchanged\nnext:\n  \
             1. back up the secrets file, and take an etcd snapshot\n  \
             2. add to cluster.toml what you need of the list above, and run `kindling check`\n  \
             3. bake the node image as root with `kindling image build`\n  \
             4. follow the next step in `kindling status`"
        )
    }
}
