//! The command line of the workstation: a struct for each command, which runs it and returns the exit code.

use std::path::{Path, PathBuf};

use clap::builder::PossibleValuesParser;
use clap_complete::{ArgValueCandidates, ArgValueCompleter};
use model::role::NodeSpec;

use crate::commands::{self, IdentityCheck};
use crate::help::{self, shell};
use crate::secrets::sealed::SecretsFile;
use crate::seeds::hypervisor::Target;
use crate::token::ApiAccess;
use crate::up::{DownFlags, PowerOptions, Switch, UpFlags, serve};

/// If set to 1, `render` behaves as with `--no-endpoint-check`.
const NO_ENDPOINT_CHECK_VARIABLE: &str = "KINDLING_NO_ENDPOINT_CHECK";

/// What every command gets.
pub struct Context {
    /// The file with the age identity that opens encrypted secrets.
    pub age_identity: Option<PathBuf>,
    /// The whole command line, for its manual pages.
    pub command_line: fn() -> clap::Command,
}

impl Context {
    pub fn secrets(&self, path: &Path) -> SecretsFile {
        SecretsFile::new(path, self.age_identity.clone())
    }
}

#[derive(clap::Subcommand)]
pub enum Command {
    /// Write a commented cluster.toml and its secrets.toml (workstation)
    New(NewCluster),
    /// Change the secrets of a cluster (workstation)
    Secrets(SecretsOptions),
    /// Make a seed for every node, and the administrator's kubeconfig (workstation)
    Render(RenderOptions),
    /// Report every error in cluster files or role files
    Check(CheckOptions),
    /// Run the rendered cluster on this machine, all nodes at the same moment; emulated ones in turn
    Up(UpFlags),
    /// Cut or restore the power of single machines that `up` made
    Power(PowerOptions),
    /// Stop what `up` started, and remove it
    Down(DownFlags),
    /// Bring a running cluster to another image, node by node; or see how that stands
    Upgrade(crate::upgrade::Options),
    /// Draw the formation of a cluster from its nodes' records, as one picture
    Report(crate::formation::Options),
    /// Explain a key of cluster.toml; without a key, list them all
    Explain(ExplainOptions),
    /// Print the JSON Schema of cluster.toml or of role files, for editors
    Schema(SchemaOptions),
    /// Write manual pages
    Man(ManOptions),
    /// The Ethernet switch between QEMU's machines (run by `up`)
    #[command(hide = true)]
    Switch(Switch),
}

#[derive(clap::Args)]
pub struct NewCluster {
    /// Where to write them
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Start from an example
    #[arg(long, value_parser = PossibleValuesParser::new(crate::secrets::new::names()))]
    example: Option<String>,
    /// Only give FOLDER/secrets.toml a new bootstrap token and administrator's certificate
    #[arg(long, conflicts_with = "example")]
    renew: bool,
    /// Encrypt the secrets for this recipient, age1..., into secrets.toml.age; may be given several times
    #[arg(long, value_name = "AGE1", conflicts_with = "renew")]
    age_recipient: Vec<String>,
    /// As --age-recipient, for each line of a file
    #[arg(long, value_name = "FILE", conflicts_with = "renew")]
    age_recipients_file: Vec<PathBuf>,
}

#[derive(clap::Args)]
pub struct SecretsOptions {
    #[command(subcommand)]
    what: SecretsCommand,
}

#[derive(clap::Args)]
pub struct RenderOptions {
    #[command(flatten)]
    inputs: Inputs,
    /// Folder for the seeds; it holds secrets
    #[arg(long, default_value = "seeds")]
    out: PathBuf,
    /// Only the seed of this node; a cluster that is up makes a fresh bootstrap token for it
    #[arg(long, add = ArgValueCompleter::new(shell::nodes))]
    node: Option<String>,
    /// Also files and a script for a hypervisor: vsphere (guestinfo, govc), libvirt (domains, virsh)
    #[arg(long, value_enum)]
    target: Option<Target>,
    /// Where the cluster that is up answers, https://HOST:PORT; default: at its endpoint
    #[arg(long, value_name = "URL", requires = "node", conflicts_with = "kubeconfig")]
    server: Option<String>,
    /// As --server, with the server of this kubeconfig
    #[arg(long, value_name = "FILE", requires = "node")]
    kubeconfig: Option<PathBuf>,
    /// Render even if the seeds in --out or the endpoint belong to another cluster; such seeds move to a backup
    #[arg(long, conflicts_with = "node")]
    new_cluster: bool,
    /// Do not check which cluster runs at the endpoint; also set by KINDLING_NO_ENDPOINT_CHECK=1
    #[arg(long)]
    no_endpoint_check: bool,
}

#[derive(clap::Args)]
pub struct CheckOptions {
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Also check this secrets file, against the cluster file
    #[arg(long)]
    secrets: Option<PathBuf>,
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
pub struct ExplainOptions {
    /// A key such as endpoint.by, nodes.*.labels, or just vip
    #[arg(add = ArgValueCandidates::new(shell::keys))]
    key: Option<String>,
    #[arg(long)]
    json: bool,
    /// The whole reference as a Markdown document
    #[arg(long, conflicts_with_all = ["key", "json"])]
    markdown: bool,
}

#[derive(clap::Args)]
pub struct SchemaOptions {
    #[arg(value_enum)]
    of: SchemaOf,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum SchemaOf {
    Cluster,
    Role,
}

#[derive(clap::Args)]
pub struct ManOptions {
    /// Where to write them
    folder: PathBuf,
}

#[derive(clap::Subcommand)]
pub enum SecretsCommand {
    /// New bootstrap token, administrator's certificate and passwords; the CAs stay, and so does the cluster.
    /// Only what ends by itself: `kindling new --renew`
    Rotate {
        #[arg(long, default_value = "secrets.toml")]
        secrets: PathBuf,
    },
    /// Recreate a lost secrets.toml from the seed of a control plane node
    Recover {
        /// The seeds directory, one control plane seed (its directory or one of its files), or a copy of kubeadm's PKI directory
        #[arg(long, value_name = "PATH", default_value = "seeds")]
        from: PathBuf,
        /// The file to create; an existing file is never overwritten
        #[arg(long, default_value = "secrets.toml")]
        secrets: PathBuf,
        /// Encrypt the secrets for this recipient, age1..., into secrets.toml.age; may be given several times
        #[arg(long, value_name = "AGE1")]
        age_recipient: Vec<String>,
        /// As --age-recipient, for each line of a file
        #[arg(long, value_name = "FILE")]
        age_recipients_file: Vec<PathBuf>,
    },
}

#[derive(clap::Args)]
pub struct Inputs {
    #[arg(long, default_value = "cluster.toml")]
    pub cluster: PathBuf,
    #[arg(long, default_value = "secrets.toml")]
    pub secrets: PathBuf,
}

/// The node of a cluster file whose plan is printed, on a machine that has what it needs.
#[derive(clap::Args)]
pub struct PlanOf {
    /// Plan a node of this cluster file, on a machine that has what it needs
    #[arg(long, requires = "node", conflicts_with = "role_file")]
    cluster: Option<PathBuf>,
    #[arg(long, default_value = "secrets.toml")]
    secrets: PathBuf,
    #[arg(long, add = ArgValueCompleter::new(shell::nodes))]
    node: Option<String>,
}

impl PlanOf {
    /// `None` where no cluster file is named.
    pub fn node_spec(&self, cx: &Context) -> Option<Result<NodeSpec, u8>> {
        let (cluster, node) = (self.cluster.as_deref()?, self.node.as_deref()?);
        Some(commands::node_spec(cluster, &cx.secrets(&self.secrets), node))
    }
}

/// The cluster whose state is asked for.
#[derive(clap::Args)]
pub struct StatusOf {
    /// Ask the cluster: nodes, control planes, etcd, certificates, versions; and compare with this cluster file
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "cluster.toml", conflicts_with = "wait")]
    cluster: Option<PathBuf>,
    /// The administrator's kubeconfig (with --cluster)
    #[arg(long, default_value = "seeds/admin.conf", requires = "cluster")]
    kubeconfig: PathBuf,
}

impl StatusOf {
    /// The exit code; `None` where no cluster is asked for.
    pub fn run(&self, json: bool) -> Option<u8> {
        self.cluster.as_deref().map(|cluster| crate::survey::run(cluster, &self.kubeconfig, json))
    }
}

impl Command {
    pub fn run(self, cx: &Context) -> u8 {
        match self {
            Self::New(options) => options.run(cx),
            Self::Secrets(options) => options.run(cx),
            Self::Render(options) => options.run(cx),
            Self::Check(options) => options.run(cx),
            Self::Up(options) => options.run(),
            Self::Power(options) => options.run(),
            Self::Down(options) => options.run(),
            Self::Upgrade(options) => options.run(),
            Self::Report(options) => crate::formation::report(&options),
            Self::Explain(options) => help::explain(options.key.as_deref(), options.json, options.markdown),
            Self::Schema(SchemaOptions { of: SchemaOf::Cluster }) => {
                help::print_schema(&help::schema::cluster())
            }
            Self::Schema(SchemaOptions { of: SchemaOf::Role }) => help::print_schema(&help::schema::role()),
            Self::Man(options) => shell::man((cx.command_line)(), &options.folder),
            Self::Switch(switch) => serve(switch.run()),
        }
    }
}

impl NewCluster {
    fn run(self, cx: &Context) -> u8 {
        if self.renew {
            return commands::renew(&cx.secrets(&self.folder.join("secrets.toml")));
        }
        let example = self.example.as_deref();
        commands::new(&self.folder, example, &self.age_recipient, &self.age_recipients_file)
    }
}

impl SecretsOptions {
    fn run(self, cx: &Context) -> u8 {
        match self.what {
            SecretsCommand::Rotate { secrets } => commands::rotate(&cx.secrets(&secrets)),
            SecretsCommand::Recover { from, secrets, age_recipient, age_recipients_file } => {
                commands::recover(&from, &secrets, &age_recipient, &age_recipients_file)
            }
        }
    }
}

impl RenderOptions {
    fn run(self, cx: &Context) -> u8 {
        let Self { inputs, out, node, target, server, kubeconfig, new_cluster, no_endpoint_check } = self;
        let check = if new_cluster {
            IdentityCheck::NewCluster
        } else if no_endpoint_check
            || std::env::var_os(NO_ENDPOINT_CHECK_VARIABLE).is_some_and(|it| it == "1")
        {
            IdentityCheck::Seeds
        } else {
            IdentityCheck::SeedsAndEndpoint
        };
        let access =
            server.map(ApiAccess::Server).or(kubeconfig.map(ApiAccess::Kubeconfig)).unwrap_or_default();
        commands::render(
            &inputs.cluster,
            &cx.secrets(&inputs.secrets),
            &out,
            node.as_deref(),
            target,
            &access,
            check,
        )
    }
}

impl CheckOptions {
    fn run(self, cx: &Context) -> u8 {
        let secrets = self.secrets.as_deref().map(|path| cx.secrets(path));
        commands::check(&self.files, secrets.as_ref(), self.json)
    }
}
