//! Implements `kindling rollout history`.

use serde_json::json;

use crate::client::ledger::{combine, summaries, time_of};
use crate::client::node_api::Fleet;
use crate::client::node_api::results::row;
use model::error::{CliResult, Exit};
use model::text::hidden::shown;
use model::text::output::short_list;
use model::text::table;

pub fn print(fleet: &Fleet, json: bool) -> CliResult {
    let results = summaries(fleet);
    let Some(ledger) = combine(&results) else {
        return Err(results
            .into_iter()
            .find_map(|(_, it)| it.err())
            .expect("a cluster has a control plane node")
            .into());
    };
    if json {
        println!(
            "{:#}",
            json!({ "version": 1, "generation": ledger.generation, "rollouts": ledger.history })
        );
        return Ok(Exit::Done);
    }
    let keyword = |value: serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let mut rows = vec![row(["STARTED", "KIND", "GENERATION", "OUTCOME", "AUTHOR", "CHANGES"])];
    for rollout in &ledger.history {
        rows.push(vec![
            time_of(&rollout.origin),
            keyword(json!(rollout.kind)),
            rollout.generation.map_or("-".into(), |it| it.to_string()),
            keyword(json!(rollout.outcome)),
            shown(rollout.origin.author.as_deref().unwrap_or("-")),
            shown(&short_list(&rollout.origin.changes)),
        ]);
    }
    print!("{}", table(rows, usize::MAX));
    Ok(Exit::Done)
}
