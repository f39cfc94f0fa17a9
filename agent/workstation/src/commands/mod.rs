//! Defines the workstation's commands, and runs the one that the command line selects.

mod adopt;
pub mod apply;
mod check;
mod completion;
mod deploy;
mod destroy;
mod doctor;
mod ending;
mod etcd;
mod explain;
pub mod flags;
mod image;
mod kubeconfig;
mod man;
mod new;
mod node;
mod operator;
mod output;
pub mod plan;
mod prompt;
mod reboot;
mod render;
mod report;
pub mod restore;
mod rolling;
mod rollout;
mod secrets;
pub mod snapshot;
pub mod status;
pub mod status_watch;
mod support;
mod up;
mod upgrade;
mod upgraded_version;
mod version;

use std::path::PathBuf;

use crate::project::cluster_file::schema;
use flags::Context;
use model::error::{CliResult, Exit};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Check that this host can bake the image and run a local cluster
    #[command(
        after_help = "Examples:\n  kindling doctor\n  kindling doctor bake --distro debian\n  kindling doctor up --json"
    )]
    Doctor(Box<doctor::Options>),
    /// Bake the node image
    #[command(
        after_help = "Examples:\n  kindling image build\n  kindling image build --kubernetes-version 1.37.4 --ova --update"
    )]
    Image {
        #[command(subcommand)]
        what: image::Command,
    },
    /// Create a cluster.toml and its secrets.toml
    #[command(
        after_help = "Examples:\n  kindling new\n  kindling new prod --example stacked --age-recipients-file team.txt"
    )]
    New(new::Options),
    /// Create a cluster.toml and its secrets.toml from a running kubeadm cluster, to replace its nodes one at a time
    #[command(
        after_help = "Examples:\n  kindling adopt prod --kubeconfig admin.conf --from kubernetes --gateway 10.0.0.2/24 --vip 10.0.0.10\n  kindling adopt --kubeconfig admin.conf --from kubernetes --gateway 10.0.0.2/24 --external-endpoint --dry-run"
    )]
    Adopt(adopt::Options),
    /// Renew, rotate, share, fetch or recover a cluster's secrets
    #[command(
        after_help = "Examples:\n  kindling secrets renew\n  kindling secrets recipients list\n  kindling secrets fetch\n  kindling secrets recover --from seeds/cp1"
    )]
    Secrets {
        #[command(subcommand)]
        what: secrets::SecretsCommand,
    },
    /// Create the missing VMs on vSphere or libvirt, wait until their nodes are ready, and remove the seeds
    #[command(
        after_help = "Examples:\n  kindling deploy --dry-run\n  kindling deploy --image build/image/debian --yes\n  kindling deploy --take-over"
    )]
    Deploy(Box<deploy::Options>),
    /// Delete all VMs of the cluster on vSphere or libvirt
    #[command(
        after_help = "Examples:\n  kindling destroy --dry-run\n  kindling destroy --confirm prod --delete-data"
    )]
    Destroy(destroy::Options),
    /// Write a seed for each node, the admin kubeconfig and the admin credential
    #[command(
        after_help = "Examples:\n  kindling render --target vsphere\n  kindling render --node w4\n  kindling render --dry-run"
    )]
    Render(render::RenderOptions),
    /// Print an admin kubeconfig with a new client certificate
    #[command(
        after_help = "Examples:\n  kindling kubeconfig --out prod.conf\n  kindling kubeconfig --server https://api.example.org:6443"
    )]
    Kubeconfig(kubeconfig::Options),
    /// Print the version of this binary and, in a cluster directory, the image of each node
    #[command(after_help = "Examples:\n  kindling version\n  kindling version --client --json")]
    Version(version::Options),
    /// Report every error in a cluster file, a role file or user-data
    #[command(
        after_help = "Examples:\n  kindling check\n  kindling check --secrets secrets.toml --json\n  kindling check seeds/cp1/user-data"
    )]
    Check(check::CheckOptions),
    /// Start the rendered cluster on this host, in VMs or containers
    #[command(
        after_help = "Examples:\n  kindling up --image build/image/debian --timeout 20m\n  kindling up --recreate"
    )]
    Up(up::UpFlags),
    /// Power local nodes on or off, or replace their disks
    #[command(after_help = "Examples:\n  kindling power off cp1 cp2\n  kindling power new-disk cp1")]
    Power(up::PowerOptions),
    /// Stop the local cluster, and delete its disks
    #[command(after_help = "Examples:\n  kindling down\n  kindling down --keep")]
    Down(up::DownFlags),
    /// Upgrade a running cluster to another image, node by node
    #[command(after_help = "Examples:\n  kindling upgrade build/image/ubuntu/update --dry-run\n  \
                      kindling upgrade build/image/ubuntu/update --drain-timeout 30m\n  kindling upgrade rollback")]
    Upgrade(Box<upgrade::Options>),
    /// Drain and reboot the nodes of a running cluster, with the health checks of an upgrade
    #[command(
        after_help = "Examples:\n  kindling reboot --dry-run\n  kindling reboot --role worker --workers 3\n  kindling reboot cp1 --direct --no-drain"
    )]
    Reboot(Box<reboot::Options>),
    /// Show, pause, resume, abort or list upgrades, configuration changes and rolling reboots
    #[command(
        after_help = "Examples:\n  kindling rollout status\n  kindling rollout resume --skip w3\n  kindling rollout history"
    )]
    Rollout(rollout::Options),
    /// Inspect, repair, shut down, replace or remove nodes through the node API
    #[command(
        after_help = "Examples:\n  kindling node status\n  kindling node logs cp1 --container etcd --follow\n  \
        kindling node probe https://registry.example.org/v2/ w1\n  kindling node restart kubelet w1\n  kindling node remove w3 --gone"
    )]
    Node(Box<node::Options>),
    /// Inspect and maintain the etcd cluster
    #[command(after_help = "Examples:\n  kindling etcd status\n  kindling etcd remove-member cp3")]
    Etcd(etcd::Options),
    /// Issue or revoke the credentials of colleagues, CI jobs and monitoring systems
    #[command(
        after_help = "Examples:\n  kindling operator login alice\n  kindling operator add on-call --role admin\n  kindling operator add backup-job --role backup --expires-in 90d\n  kindling operator revoke on-call"
    )]
    Operator {
        #[command(subcommand)]
        what: operator::Command,
    },
    /// Write an archive of the nodes' status and logs, without secrets
    #[command(
        after_help = "Examples:\n  kindling support\n  kindling support --role control-plane --out support.tar.gz"
    )]
    Support(support::Options),
    /// Draw a timeline of a cluster's bootstrap from its nodes' records
    #[command(
        after_help = "Examples:\n  kindling report\n  kindling report cp1.log w1.log --out bootstrap.svg"
    )]
    Report(report::Options),
    /// Explain a key of cluster.toml, or list all keys
    #[command(after_help = "Examples:\n  kindling explain\n  kindling explain endpoint.vip")]
    Explain(explain::Options),
    /// Print the JSON Schema of cluster files or role files, for editors
    #[command(after_help = "Examples:\n  kindling schema cluster")]
    Schema {
        /// The kind of file
        #[arg(value_enum)]
        file: SchemaOf,
    },
    /// Write the man pages
    #[command(after_help = "Examples:\n  kindling man /usr/local/share/man/man1")]
    Man {
        /// The directory for the pages
        directory: PathBuf,
        /// Write nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Run the Ethernet switch between QEMU VMs (run by `up`)
    #[command(hide = true)]
    Switch(up::SwitchFlags),
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum SchemaOf {
    Cluster,
    Role,
}

impl Command {
    /// Whether the command has its own `--proxy`, which is for the downloads of a bake.
    pub fn has_download_proxy(&self) -> bool {
        matches!(self, Self::Doctor(_) | Self::Image { .. })
    }

    pub fn run(self, cx: &Context) -> CliResult {
        match self {
            Self::Doctor(options) => options.run(cx),
            Self::Image { what } => what.run(cx),
            Self::New(options) => options.run(),
            Self::Adopt(options) => options.run(),
            Self::Secrets { what } => what.run(cx),
            Self::Deploy(options) => options.run(cx),
            Self::Destroy(options) => options.run(cx),
            Self::Render(options) => options.run(cx),
            Self::Kubeconfig(options) => options.run(cx),
            Self::Version(options) => options.run(cx),
            Self::Check(options) => Ok(options.run(cx)),
            Self::Up(options) => options.run(),
            Self::Power(options) => options.run(),
            Self::Down(options) => options.run(),
            Self::Upgrade(options) => options.run(),
            Self::Reboot(options) => options.run(),
            Self::Rollout(options) => options.run(),
            Self::Node(options) => options.run(cx),
            Self::Etcd(options) => options.run(),
            Self::Operator { what } => what.run(cx),
            Self::Support(options) => options.run(cx),
            Self::Report(options) => report::report(&options),
            Self::Explain(options) => options.run(),
            Self::Schema { file } => {
                println!(
                    "{:#}",
                    if matches!(file, SchemaOf::Cluster) { schema::cluster() } else { schema::role() }
                );
                Ok(Exit::Done)
            }
            Self::Man { directory, dry_run } => man::man((cx.command_line)(), &directory, dry_run),
            Self::Switch(flags) => flags.run(),
        }
    }
}
