//! Implements `kindling adopt`.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use ipnet::IpNet;

use super::secrets::Recipients;
use crate::adopt::{self, Site};
use crate::client::{connector, kubernetes};
use crate::console::Console;
use host::api::kubeconfig::Kubeconfig;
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
    /// A host that shares the VIP; may be repeated [default: the control plane nodes share the VIP]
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

impl Options {
    pub fn run(self) -> CliResult {
        let recipients = self.recipients.read()?;
        let config = Kubeconfig::read(&self.kubeconfig)?;
        connector::use_kubeconfig(&self.kubeconfig, config.proxy.as_ref())?;
        let Self { name, gateway, vip, load_balancer, dns, from, .. } = self;
        let site = Site { name, gateways: gateway, vip, load_balancers: load_balancer, dns, copy: from };
        adopt::check_unused(&self.directory)?;
        let adoption = adopt::prepare(&kubernetes::connect(&config, None)?, &site)?;
        let summary = adoption.write(&self.directory, recipients, self.dry_run)?;
        Console { json: self.json }.result(&summary, &summary);
        Ok(Exit::Done)
    }
}
