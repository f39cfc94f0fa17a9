//! Implements `kindling node probe`.

use crate::client::node_api::Fleet;
use crate::client::node_api::results::{row, successes};
use crate::commands::flags::Selector;
use crate::commands::output::print_results;
use model::error::{CliError, CliResult, Exit};
use model::node_api::call::Call;
use model::node_api::probe::{InvalidTarget, ProbeResult, Stage, Target};
use model::text::hidden::shown;
use model::text::output::short_list;
use model::text::table;

#[derive(clap::Args)]
pub struct Probe {
    /// A name to resolve, HOST:PORT to connect to, or an http:// or https:// URL to request as an image pull would
    target: String,
    #[command(flatten)]
    selector: Selector,
}

impl Probe {
    pub fn run(&self, fleet: &Fleet, json: bool) -> CliResult {
        // An error of clap would quote the text.
        let target: Target = self.target.parse().map_err(|error: InvalidTarget| {
            let remedy = "pass a target such as example.org, 10.0.0.5:2049 or https://example.org/v2/";
            CliError::new(Exit::Usage, error.to_string(), remedy)
        })?;
        let (call, nodes) = (Call::Probe(target), self.selector.select(&fleet.cluster)?);
        let results = fleet.each(&nodes, |node| fleet.call::<ProbeResult>(node, &call));
        let mut rows = vec![row(["NODE", "RESULT", "TIME", "DETAIL"])];
        rows.extend(successes(&results).map(|(node, it)| {
            let result = it.failure.as_ref().map_or("ok".into(), |it| format!("{} failed", it.stage));
            row([node.name.as_str(), &result, &format!("{} ms", it.milliseconds), &shown(&details(it))])
        }));
        let exit = print_results(&results, json, || table(rows, usize::MAX));
        let failed =
            Vec::from_iter(successes(&results).filter_map(|(node, it)| Some((node, it.failure.as_ref()?))));
        let Some((first, failure)) = failed.first() else { return Ok(exit) };
        let names = Vec::from_iter(failed.iter().map(|(node, _)| node.name.to_string()));
        let remedy = remedy(failure.stage).replace("NODE", first.name.as_str());
        Err(CliError::new(Exit::Failed, format!("the probe has failed on {}", short_list(&names)), remedy))
    }
}

fn details(result: &ProbeResult) -> String {
    let ProbeResult { proxy, addresses, connected_to, http_status, failure, .. } = result;
    let resolved = (!addresses.is_empty()).then(|| {
        format!("resolved to {}", short_list(&Vec::from_iter(addresses.iter().map(ToString::to_string))))
    });
    let parts = [
        proxy.as_ref().map(|proxy| format!("through the proxy {proxy}")),
        connected_to.map(|address| format!("connected to {address}")).or(resolved),
        failure.as_ref().map(|it| it.cause.clone()).or(http_status.map(|status| format!("HTTP {status}"))),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("; ")
}

fn remedy(stage: Stage) -> &'static str {
    match stage {
        Stage::Dns => {
            "check the name, and the resolvers that `kindling node network NODE` lists; `network.dns` in the cluster file sets them"
        }
        Stage::Tcp => {
            "check that the server listens on that port, the firewalls on the way, and the routes that `kindling node network NODE` lists"
        }
        Stage::Proxy => {
            "check the proxy's rules and log, and `proxy_username`. To bypass the proxy, add the host to `network.no_proxy`"
        }
        Stage::Tls => {
            "check the server's certificate, and the clock that `kindling node network NODE` shows. To trust another CA, add it to `network.trusted_cas`"
        }
        Stage::Http => "check the log of the server, or of the proxy",
    }
}
