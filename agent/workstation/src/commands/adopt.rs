//! Implements `kindling adopt`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use ipnet::IpNet;

use super::secrets::Recipients;
use crate::adopt::{self, Site};
use crate::client::kubernetes::endpoint::{self, Answer};
use crate::client::{connector, kubernetes};
use crate::console::Console;
use host::api::kubeconfig::Kubeconfig;
use host::error::StepError;
use host::kube::Kube;
use model::error::{CliResult, Exit};
use model::role::types::{ClusterName, DnsName};

#[derive(clap::Args)]
#[group(id = "adopt-options")]
#[command(group = clap::ArgGroup::new("endpoint").required(true))]
pub struct Options {
    /// The directory for the new files
    #[arg(default_value = ".")]
    directory: PathBuf,
    /// The cluster's admin kubeconfig, such as /etc/kubernetes/admin.conf
    #[arg(long, value_name = "FILE")]
    kubeconfig: PathBuf,
    /// A current copy of a control plane node's /etc/kubernetes
    #[arg(long, value_name = "DIRECTORY")]
    from: PathBuf,
    /// The nodes' default gateway with the subnet's prefix length; repeat it for each subnet and for IPv6
    #[arg(long, value_name = "ADDRESS/PREFIX", required = true)]
    gateway: Vec<IpNet>,
    /// The endpoint's virtual IP address, which Kindling takes over from keepalived
    #[arg(long, value_name = "ADDRESS", group = "endpoint")]
    vip: Option<Ipv4Addr>,
    /// The endpoint is a load balancer that stays outside Kindling
    #[arg(long, group = "endpoint")]
    external_endpoint: bool,
    /// A separate host that serves the VIP, and is not a Node; may be repeated [default: the control plane nodes share the VIP]
    #[arg(long, value_name = "NAME=ADDRESS", value_parser = load_balancer, requires = "vip", conflicts_with = "external_endpoint")]
    load_balancer: Vec<(DnsName, Ipv4Addr)>,
    /// A DNS server of the nodes; may be repeated
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    dns: Vec<Ipv4Addr>,
    /// The cluster's name, which prefixes the names of its VMs [default: kubeadm's clusterName]
    #[arg(long)]
    name: Option<ClusterName>,
    #[command(flatten)]
    recipients: Recipients,
    /// Run the checks and print the result; write nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

fn load_balancer(text: &str) -> Result<(DnsName, Ipv4Addr), &'static str> {
    let parsed = text.split_once('=').and_then(|(name, address)| name.parse().ok().zip(address.parse().ok()));
    parsed.ok_or("expected a host name and an IPv4 address, such as ha1=10.0.0.107")
}

/// The endpoint's host name may exist only in the old nodes' hosts files, so the VIP is tried too.
fn connect(config: Kubeconfig, vip: Option<Ipv4Addr>) -> Result<Kube, StepError> {
    let remedy = "check that this workstation can reach the `server` in the kubeconfig, and that the kubeconfig is an administrator's";
    kubernetes::check_not_expired(&config).map_err(|error| StepError {
        remedy: "get a current admin.conf from a control plane node".into(),
        ..error
    })?;
    kubernetes::connect(&config, None).or_else(|error| {
        let name = config.name.clone().or_else(|| Some(config.host.clone()));
        let at_vip = vip.map(|vip| Kubeconfig { host: vip.to_string(), name, ..config });
        at_vip
            .and_then(|it| kubernetes::connect(&it, None).ok())
            .ok_or(StepError { remedy: remedy.into(), ..error })
    })
}

impl Options {
    pub fn run(self) -> CliResult {
        let recipients = self.recipients.read()?;
        let config = Kubeconfig::read(&self.kubeconfig)?;
        connector::use_kubeconfig(&self.kubeconfig, config.proxy.as_ref())?;
        let Self { name, gateway, vip, load_balancer, dns, from, .. } = self;
        // Through a forwarded port, the VIP belongs to another network than this host's.
        let is_forwarded = connector::is_forwarded_port(&config.server());
        let serves_cluster: fn(SocketAddr, &str) -> bool = if is_forwarded {
            |_, _| true
        } else {
            |vip, ca| endpoint::probe(&vip.into(), ca) == Answer::SameCa
        };
        let site = Site {
            name,
            gateways: gateway,
            vip,
            serves_cluster,
            load_balancers: load_balancer,
            dns,
            copy: from,
        };
        adopt::check_unused(&self.directory)?;
        let adoption = adopt::prepare(&connect(config, vip.filter(|_| !is_forwarded))?, &site)?;
        let summary = adoption.write(&self.directory, recipients, self.dry_run)?;
        Console { json: self.json }.result(&summary, &summary);
        Ok(Exit::Done)
    }
}
