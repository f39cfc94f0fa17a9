//! Implements `kindling secrets rotate-identity`.

use std::ops::ControlFlow;
use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap_complete::ArgValueCompleter;
use serde_json::json;
use time::OffsetDateTime;

use crate::client::disruption::NO_EFFECT;
use crate::client::ledger::{self, Owner};
use crate::commands::completion;
use crate::commands::ending::{check_verdict, print_verdict};
use crate::commands::flags::rollout::{Pace, print_checks};
use crate::commands::flags::{Context, Inputs, load_inputs};
use crate::commands::prompt::confirm_rollout;
use crate::console::{self, Console};
use crate::health::done::{Ending, Expectation, Verdict};
use crate::operators::Registry;
use crate::project::cluster_file::Cluster;
use crate::project::secrets::rotation::Phase;
use crate::project::secrets::{Expired, Secrets};
use crate::rotation::dependents::Dependents;
use crate::rotation::start::{Key, Request, keys_of};
use crate::rotation::{self, Rotator};
use model::error::{CliError, CliResult, Exit};
use model::ledger::key_record::KeyRecord;
use model::pki::KeyType;
use model::role::types::RoleName;
use model::text::output::DRY_RUN;

#[derive(clap::Args)]
#[group(id = "rotate-identity-options")]
pub struct Options {
    /// The keys to replace; `ca` includes `node-api` [default: all]
    #[arg(value_enum, value_name = "KEY")]
    keys: Vec<Key>,
    #[command(flatten)]
    inputs: Inputs,
    /// Keep the keys, and renew the CA certificates; also works after they have expired
    #[arg(long, conflicts_with_all = ["key", "key_type", "until"])]
    same_key: bool,
    /// Use this CA certificate, followed by the certificates of its issuers, instead of generating one
    #[arg(long, value_name = "FILE", conflicts_with = "key_type")]
    certificate: Option<PathBuf>,
    /// The private key for --certificate
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// The type of the generated keys [default: the type of the current key]
    #[arg(long, value_name = "TYPE", value_parser = PossibleValuesParser::new(["rsa", "ecdsa"]).map(|it| if it == "rsa" { KeyType::Rsa } else { KeyType::Ecdsa }))]
    key_type: Option<KeyType>,
    /// Pause after this phase; repeat the command to continue
    #[arg(long, value_name = "PHASE", value_parser = PossibleValuesParser::new(["trust", "sign"]).map(|it| if it == "trust" { Phase::Trust } else { Phase::Sign }))]
    until: Option<Phase>,
    /// Return an unfinished rotation to the previous keys
    #[arg(long, conflicts_with_all = ["keys", "same_key", "certificate", "key_type", "until"])]
    revert: bool,
    /// Leave out this node, which is off and is not a control plane node; may be repeated
    #[arg(long, value_name = "NODE", add = ArgValueCompleter::new(completion::nodes))]
    skip: Vec<String>,
    /// Continue although pods have not been restarted, or replace a rotation whose secrets file is lost
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pace: Pace,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Run the checks and print the plan; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the plan and each status update as JSON, one object per line; all other text goes to standard error
    #[arg(long)]
    json: bool,
}

impl Options {
    fn request(&self) -> Request<'_> {
        let Self { keys, same_key, key_type, .. } = self;
        let (certificate, key) = (self.certificate.as_deref(), self.key.as_deref());
        Request { keys, same_key: *same_key, key_type: *key_type, certificate, key }
    }

    pub fn run(&self, cx: &Context) -> CliResult {
        self.request().check_usage()?;
        let (file, now) = (self.inputs.secrets(cx)?, OffsetDateTime::now_utc());
        let (cluster, secrets) = load_inputs(self.inputs.cluster_file.path(), &file, Expired::All)?;
        file.check_recipients(&secrets.recipients)?;
        // Another copy of the secrets file may have added an operator, who needs new files too.
        let registry = Registry::load(cluster, secrets, file, &self.inputs.cluster_file.directory())?;
        let (cluster, file) = (&registry.cluster, &registry.file);
        let record = &registry.ledger.identity;
        let stored = &Secrets { node_api: Some(registry.api.clone()), ..registry.secrets.clone() };
        let saved = &stored.clone().following(record, now)?;
        self.check_skipped(cluster)?;
        let rotator = Rotator {
            cluster,
            directory: self.inputs.cluster_file.directory(),
            file,
            console: Console { json: self.json },
            pace: self.pace.options(),
            skip: &self.skip,
            force: self.force,
            token_key: None,
            colleagues: registry.colleagues(),
        };
        if stored.rotation.is_some() && saved.rotation.is_none() {
            return self.catch_up(&rotator, stored, record);
        }
        if let Some(phase) = rotation::phase(saved).filter(|_| saved.key_state() != stored.key_state()) {
            console::note(format!(
                "the secrets file is behind: the cluster is in the phase {phase}, and continues from there"
            ));
        }
        self.check_state(saved)?;
        let start = saved.rotation.is_none().then(|| self.request().prepare(saved, now)).transpose()?;
        let change = |secrets: Secrets, now| match start.clone() {
            Some(start) => start.add_to(secrets, now),
            None if self.revert => secrets.reverted(now),
            None => Ok(secrets),
        };
        let planned = change(saved.clone(), now)?;
        planned.propose(record, self.force).map_err(|it| ledger::outdated(file.path(), it, Exit::Failed))?;
        rotator.check_outputs(&planned)?;
        let unjoined = match self.review(&rotator, saved, &planned)? {
            ControlFlow::Break(exit) => return Ok(exit),
            ControlFlow::Continue(unjoined) => unjoined,
        };
        let fleet = Owner::new(cluster, saved)?.fleet;
        let ending = match rotator.observer(&fleet, saved) {
            observer if start.is_none() && rotator.running(saved).is_ok_and(|it| it.is_some()) => {
                Ending::resume(observer, rotator.members(&unjoined))
            }
            observer => Ending::begin(observer),
        };
        if start.is_some() && !rotation::has_expired_ca(&planned) {
            rotator.take_snapshot(saved)?;
        }
        registry.save_revocations()?;
        let secrets = rotator
            .run(rotator.save(stored, |it, now| change(it.following(record, now)?, now))?, self.until)?;
        // The cluster may now refuse the credentials of the first observation.
        let fleet = Owner::new(cluster, &secrets)?.fleet;
        let expectation = Expectation::rollout(rotator.members(&unjoined));
        let expectation = self.skip.iter().chain(&unjoined).fold(expectation, |it, name| it.excusing(name));
        let verdict = ending.with_observer(rotator.observer(&fleet, &secrets)).wait(
            &expectation,
            self.pace.health_timeout,
            |text: &str| rotator.console.print(text),
        );
        self.summarize(&rotator, &planned, &secrets, &unjoined, &verdict);
        check_verdict(if secrets.rotation.is_some() { "phase" } else { "rotation" }, &verdict)?;
        Ok(Exit::Done)
    }

    /// Updates a copy of the secrets file whose rotation has been finished with another copy. Starts no new rotation.
    fn catch_up(&self, rotator: &Rotator<'_>, stored: &Secrets, record: &KeyRecord) -> CliResult {
        let path = rotator.file.path().display();
        if self.revert {
            let cause =
                format!("the cluster has finished the rotation in {path}, which can no longer be reverted");
            return Err(CliError::new(
                Exit::Config,
                cause,
                "run `kindling secrets fetch` to update the file",
            ));
        }
        rotator.console.print(format!(
            "the cluster has already finished the rotation in {path}; only the files here are outdated"
        ));
        if self.dry_run {
            rotator.console.print(DRY_RUN);
        } else {
            rotator.check_outputs(stored)?;
            rotator.write_outputs(&rotator.save(stored, |it, now| it.following(record, now))?)?;
            rotator.console.print(format!("updated {path} and {}", rotator.directory.seeds().display()));
        }
        rotator.console.event(&json!({ "version": 1, "dry_run": self.dry_run, "rotation": "done" }));
        Ok(Exit::Done)
    }

    fn check_skipped(&self, cluster: &Cluster) -> Result<(), CliError> {
        for name in &self.skip {
            let node = cluster.named(name)?;
            if node.role == RoleName::ControlPlane {
                let cause = format!("--skip {name}: a control plane node cannot be skipped");
                return Err(CliError::new(Exit::Config, cause, rotation::nodes::absent_remedy(node)));
            }
        }
        Ok(())
    }

    /// Fails if the flags do not fit the unfinished rotation.
    fn check_state(&self, secrets: &Secrets) -> Result<(), CliError> {
        const FINISH: &str = "run `kindling secrets rotate-identity` without other arguments to finish it";
        let refuse = |cause: &str, remedy: &str| Err(CliError::new(Exit::Config, cause, remedy));
        let is_specific = !self.keys.is_empty() || self.same_key;
        match &secrets.rotation {
            None if self.revert => refuse(
                "the secrets file has no unfinished rotation",
                "a finished rotation cannot be reverted, because its previous keys have been dropped",
            ),
            Some(_) if self.revert && secrets.is_renewal() => {
                refuse("a renewal changes no key, and cannot be reverted", FINISH)
            }
            Some(it) if self.revert && it.phase == Phase::Drop && !it.is_reverted => {
                refuse("the rotation has begun to drop the previous keys, and cannot be reverted", FINISH)
            }
            Some(it)
                if is_specific
                    && (keys_of(it), secrets.is_renewal()) != (self.request().selected(), self.same_key) =>
            {
                refuse("the secrets file has an unfinished rotation of other keys", FINISH)
            }
            _ => Ok(()),
        }
    }

    /// Prints the plan, and asks for confirmation. Continues with the nodes that have not joined, or ends the command.
    fn review(
        &self,
        rotator: &Rotator<'_>,
        saved: &Secrets,
        secrets: &Secrets,
    ) -> Result<ControlFlow<Exit, Vec<String>>, CliError> {
        let (console, fleet) = (rotator.console, &Owner::new(rotator.cluster, secrets)?.fleet);
        let (diff, refusals, mut warnings, dependents) = if rotation::has_expired_ca(secrets) {
            let warning =
                "a CA has expired, so the nodes are changed without Kubernetes. The pods restart afterwards";
            (rotator.compare(fleet, secrets, None), Vec::new(), vec![warning.into()], Dependents::default())
        } else if saved.rotation.is_some() && rotator.running(saved)?.is_some() {
            // A node cannot be compared while it tries a change. The checks follow when that rollout has ended.
            (Default::default(), Vec::new(), Vec::new(), rotator.dependents(secrets)?)
        } else {
            let planned = rotator.plan(fleet, secrets)?;
            (planned.diff, planned.refusals, planned.warnings, rotator.dependents(secrets)?)
        };
        warnings.extend(self.skip.iter().map(|name| format!("{name} keeps the previous keys, and cannot work in the cluster until you run `kindling node renew-certs {name}`")));
        let rotation = secrets.rotation.as_ref().expect("the rotation has been planned");
        let last = if secrets.is_renewal() { Phase::Restart } else { Phase::Drop };
        let phases = [Phase::Trust, Phase::Restart, Phase::Sign, Phase::Drop].into_iter();
        let phases = Vec::from_iter(phases.filter(|it| (rotation.phase..=last).contains(it)));
        let keys = json!(keys_of(rotation));
        let names =
            Vec::from_iter(keys.as_array().into_iter().flatten().filter_map(|it| it.as_str())).join(", ");
        let mut lines = vec![format!("{}: {names}", if secrets.is_renewal() { "renew" } else { "rotate" })];
        lines.extend(phases.iter().map(|it| format!("  {it:8} {}", rotation::purpose(secrets, *it))));
        lines.extend(diff.nodes.iter().map(|node| {
            format!(
                "{}: replace {} file(s){}",
                node.name,
                node.changes.len(),
                node.actions.iter().fold(String::new(), |text, it| text + ", " + it)
            )
        }));
        let Dependents { restarted, manual, blocked, token_secrets, bootstrap_tokens, effects } = &dependents;
        lines.extend(restarted.iter().map(|it| format!("restart {it}")));
        warnings.extend(blocked.iter().map(|it| format!("the rotation would wait: {it}")));
        warnings.extend(effects.iter().filter(|it| !it.reason.blocks()).map(|it| it.message.clone()));
        lines.extend((effects.is_empty() && !restarted.is_empty()).then(|| NO_EFFECT.to_owned()));
        lines.extend(manual.iter().map(|it| format!("pause until you recreate the pods of {it}")));
        lines.extend(
            token_secrets
                .iter()
                .map(|it| format!("replace the token in the Secret {it}; its copies stop working")),
        );
        lines.extend(bootstrap_tokens.iter().map(|it| format!("delete the Secret {it}")));
        let operators = Vec::from_iter(rotator.operators(secrets).into_iter().map(|it| &it.name));
        lines.extend(operators.iter().map(|name| format!("write new files for the operator {name}")));
        lines.push(format!(
            "rewrite {} and the files in {}",
            rotator.file.path().display(),
            rotator.directory.seeds().display()
        ));
        console.print(lines.join("\n"));
        console.event(
            &json!({ "version": 1, "dry_run": self.dry_run, "keys": keys, "phases": phases, "diff": diff,
            "dependents": dependents, "operators": operators, "refusals": refusals, "warnings": warnings,
            "disruptions": effects }),
        );
        diff.errors.values().for_each(console::error);
        print_checks(&refusals, &warnings);
        let failure = (!diff.errors.is_empty())
            .then_some(Exit::Failed)
            .or((!refusals.is_empty()).then_some(Exit::Config));
        let exit = failure.or_else(|| {
            if self.dry_run {
                console.print(DRY_RUN);
                return Some(Exit::Done);
            }
            (!confirm_rollout(self.yes, console)).then_some(Exit::Usage)
        });
        Ok(exit.map_or(ControlFlow::Continue(diff.new_nodes), ControlFlow::Break))
    }

    fn summarize(
        &self,
        rotator: &Rotator<'_>,
        planned: &Secrets,
        secrets: &Secrets,
        unjoined: &[String],
        verdict: &Verdict,
    ) {
        let state = match &planned.rotation {
            _ if secrets.rotation.is_some() => "paused",
            Some(rotation) if rotation.is_reverted => "reverted",
            _ => "done",
        };
        let mut lines = vec![match state {
            "paused" => "the rotation is paused, and the cluster accepts the previous and the new keys\nnext: repeat the command to continue, or add --revert",
            "reverted" => "the cluster has its previous keys again",
            _ if planned.is_renewal() => "the cluster has the renewed CA certificates",
            _ => "the cluster refuses the previous keys",
        }
        .to_owned()];
        lines.push(format!("next: back up {}, and replace every copy of it", rotator.file.path().display()));
        if !rotator.operators(secrets).is_empty() {
            lines.push(format!(
                "next: send each colleague and CI job the new files in {}; with the secrets file, `kindling operator login NAME` writes them too",
                rotator.directory.operators().display()
            ));
        }
        lines.extend(
            self.skip
                .iter()
                .map(|name| format!("next: when {name} is on, run `kindling node renew-certs {name}`")),
        );
        lines.extend(unjoined.iter().map(|name| {
            format!("next: {name} has not joined; run `kindling render --node {name}` before you boot it")
        }));
        print_verdict(rotator.console, verdict);
        rotator.console.print(lines.join("\n"));
        rotator.console.event(&json!({ "version": 1, "rotation": state, "verdict": verdict }));
    }
}
