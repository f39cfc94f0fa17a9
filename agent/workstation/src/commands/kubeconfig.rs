//! Implements `kindling kubeconfig`.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use time::OffsetDateTime;

use super::flags::{Context, Inputs};
use crate::client::connector;
use crate::console::Console;
use crate::project::directory::KUBECONFIG;
use crate::project::files::{self, FileError};
use crate::project::secrets::Expired;
use crate::project::secrets::Secrets;
use crate::project::secrets::kubeconfig::is_of_cluster;
use crate::project::secrets::kubeconfig::kubeconfig_for;
use crate::project::secrets::node_api::ADMIN;
use host::api::kubeconfig::{API_SERVER_NAME, Kubeconfig, server_host_and_port, towards};
use host::input_file;
use host::route::Target;
use model::error::{CliError, CliResult, Exit};
use model::pki;
use model::role::types::Timestamp;
use model::text::output::DRY_RUN;
use model::text::shell;
use model::text::yaml;

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    inputs: Inputs,
    /// Write this file instead of printing; only an earlier kubeconfig of this cluster is replaced
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The API server, as https://HOST:PORT [default: the VIP or the endpoint; for a local cluster, its port on 127.0.0.1]
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// Check the files; print and write no kubeconfig
    #[arg(long)]
    dry_run: bool,
    /// Print JSON; without --out, it contains the kubeconfig
    #[arg(long)]
    json: bool,
}

impl Options {
    pub fn run(&self, cx: &Context) -> CliResult {
        let (cluster, secrets) = self.inputs.load(cx, Expired::All)?;
        let admin = pki::admin(secrets.client_ca(), OffsetDateTime::now_utc())?;
        let mut text = kubeconfig_for(&cluster, &secrets, ADMIN, &admin);
        if let Some(server) = self.server()? {
            text = towards(text.expose(), &format!("https://{server}"), API_SERVER_NAME)
                .expect("a rendered kubeconfig is valid");
        }
        if let Some(path) = self.out.as_ref().filter(|path| !is_replaceable(path, &secrets)) {
            let remedy = "the file is not a kubeconfig of only this cluster; pass another path, and list both files in $KUBECONFIG";
            return Err(FileError::Exists { path: path.clone(), remedy: remedy.into() }.into());
        }
        let mut result = json!({
            "version": 1, "dry_run": self.dry_run, "path": self.out.as_ref().map(|it| it.to_string_lossy()), "kubeconfig": null,
            "server": Kubeconfig::parse(text.expose()).ok().map(|it| format!("https://{}", it.server())),
            "expires": pki::end_of(&admin.certificate).map(|it| Timestamp(it).to_string()),
        });
        let message = match &self.out {
            _ if self.dry_run => DRY_RUN.into(),
            Some(path) => {
                files::write(path, text.expose().as_bytes(), 0o600)?;
                format!(
                    "wrote {}\nnext: kubectl --kubeconfig {} get nodes",
                    path.display(),
                    shell::argument(path)
                )
            }
            None => {
                restrict_standard_output()?;
                result["kubeconfig"] = text.expose().into();
                text.expose().trim_end().to_owned()
            }
        };
        Console { json: self.json }.result(&result, message);
        Ok(Exit::Done)
    }

    fn server(&self) -> Result<Option<Target>, CliError> {
        let Some(url) = &self.server else {
            let local = connector::local_state().map(|state| Kubeconfig::read(&state.join(KUBECONFIG)));
            return Ok(local.transpose()?.map(|config| config.server()));
        };
        let (host, port) = server_host_and_port(url).map_err(|why| {
            CliError::new(
                Exit::Usage,
                format!("the server URL {why}"),
                "specify the server as https://HOST:PORT",
            )
        })?;
        Ok(Some(Target::new(&host, port)))
    }
}

/// A file such as ~/.kube/config may hold the only credentials of other clusters or users.
fn is_replaceable(path: &Path, secrets: &Secrets) -> bool {
    let is_own = |text: String| {
        let is_single = |file: Value| {
            ["clusters", "users"].iter().all(|key| file[key].as_array().is_some_and(|it| it.len() == 1))
        };
        yaml::read(&text).is_ok_and(is_single)
            && Kubeconfig::parse(&text).is_ok_and(|config| is_of_cluster(&config.ca, secrets))
    };
    path.symlink_metadata().is_err() || input_file::read_text(path).is_ok_and(is_own)
}

/// A shell creates the file of a redirection world-readable.
fn restrict_standard_output() -> Result<(), FileError> {
    let path = Path::new("/dev/stdout");
    if !path.is_file() {
        return Ok(());
    }
    path.canonicalize().iter().for_each(|file| crate::project::gitignore::add(file));
    std::fs::set_permissions(path, Permissions::from_mode(0o600))
        .map_err(|source| FileError::Io { path: path.into(), source })
}
