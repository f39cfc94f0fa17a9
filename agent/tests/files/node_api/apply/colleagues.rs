//! `kindling apply` does not undo a change that its directory has not seen.

use std::fs;
use std::process::Command;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::node_api::ledger::ALL;
use crate::node_api::{Site, kubernetes};
use host::server::Response;
use model::config::change::{Change, Class, Difference};
use model::ledger::generation::Generation;
use model::ledger::history::{Entry, Kind, Outcome};
use workstation::project::seeds::{node_config, role_file};

const KEEP: &str = "snapshots.keep";
const REFUSED: &str = "this directory has not seen";

/// The site's directory is a git repository. The other directories are inside it, and are ignored.
struct Team(Site);

impl Team {
    fn new() -> Option<Self> {
        let team = Self(Site::with_nodes(&ALL)?);
        team.shell("git init -q && echo '/*/' >>.gitignore");
        team.commit();
        Some(team)
    }

    fn with_kubernetes() -> Option<Self> {
        Self::new().inspect(|Self(site)| kubernetes::serve(&site.cluster, &site.secrets.ca, |_| true))
    }

    fn shell(&self, script: &str) {
        let mut shell = Command::new("sh");
        let output = shell.args(["-ec", script]).current_dir(&self.0.directory.0).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }

    fn commit(&self) {
        self.shell("git add . && git -c user.name=ada -c user.email=ada@desk.example -c commit.gpgsign=false commit -qm edit");
    }

    /// `options` are those of `git clone`.
    fn check_out(&self, name: &str, options: &str) {
        self.shell(&format!(
            "git clone -q {options} \"file://$PWD\" {name} && cp -a secrets.toml seeds {name}"
        ));
    }

    fn edit(&self, directory: &str, text: &str) {
        let path = format!("{directory}/cluster.toml");
        self.0.directory.write(&path, &format!("{}{text}\n", self.0.read(&path)));
    }

    /// Makes every node report this difference.
    fn differs(&self, key: &str, from: impl Into<Value>, to: impl Into<Value>) {
        self.reports(key, Difference::Value { from: from.into(), to: to.into() });
    }

    fn reports(&self, key: &str, difference: Difference) {
        self.0.script.lock().unwrap().changes =
            vec![Change { key: key.into(), class: Class::Reload, difference, note: None }];
    }

    #[track_caller]
    fn apply(&self, directory: &str, options: &str, code: i32, fragment: &str) -> String {
        self.0.expect(
            format!("apply --cluster {directory}/cluster.toml {options}").trim_end(),
            code,
            fragment,
        )
    }

    #[track_caller]
    fn accepts(&self, directory: &str) {
        self.apply(directory, "", 2, "add --yes");
    }

    #[track_caller]
    fn refuses(&self, directory: &str) {
        self.0.take_performed();
        self.apply(directory, "--yes", 78, REFUSED);
        self.apply(directory, "--direct node1 --yes", 78, REFUSED);
        assert_eq!(self.0.take_performed(), [""; 0]);
    }

    /// Applies the difference to one node, and returns the ID in the history.
    fn apply_directly(&self, directory: &str) -> String {
        let ids = || {
            let history = self.0.script.lock().unwrap().ledger.history.clone();
            Vec::from_iter(history.oldest_first().into_iter().map(|(id, _)| id.to_owned()))
        };
        let before = ids();
        self.0.script.lock().unwrap().reboots_at_once = true;
        self.apply(directory, "--direct master1 --yes", 0, "applied");
        ids().into_iter().find(|id| !before.contains(id)).unwrap()
    }

    /// The simulated nodes run no rollout, so this turns a direct change into the next generation.
    fn roll_out(&self, directory: &str) {
        self.confirm(&self.apply_directly(directory));
    }

    fn confirm(&self, id: &str) {
        let Site { cluster, secrets, script, .. } = &self.0;
        let node = cluster.node("master1").unwrap();
        let role = role_file(cluster, secrets, node);
        let network = node_config(cluster, node, role.clone()).network;
        script.lock().unwrap().ledger.confirm(Generation::new(id, 1, role, network));
    }
}

#[test]
fn outdated_copy_is_refused_until_it_names_the_generation() {
    let Some(team) = Team::with_kubernetes() else { return };
    team.check_out("old", "");
    team.edit(".", "# keep = 50");
    team.differs(KEEP, 5, 50);
    team.roll_out(".");

    team.differs(KEEP, 50, 5);
    team.refuses("old");
    team.edit("old", "# another worker");
    team.refuses("old");
    let plan: Value =
        serde_json::from_str(&team.apply("old", "--dry-run --json", 5, "generation 1")).unwrap();
    assert_eq!(plan["refusals"][0]["reason"], "outdated-files");
    team.apply("old", "--yes --replace-generation 0", 78, "add --replace-generation 1");
    team.apply("old", "--replace-generation 1", 2, "add --yes");

    // The directory that has applied the change may revert it.
    team.shell("git checkout -q cluster.toml");
    team.accepts(".");
    assert!(team.0.expect("rollout history", 0, "AUTHOR").contains(KEEP));
}

#[test]
fn new_checkout_may_change_a_key_again_and_needs_its_history_to_revert() {
    let Some(team) = Team::with_kubernetes() else { return };
    team.edit(".", "# keep = 50");
    team.commit();
    team.differs(KEEP, 5, 50);
    team.roll_out(".");
    team.check_out("before-revert", "");
    team.shell("git checkout -q HEAD~ cluster.toml");
    team.commit();

    team.check_out("shallow", "--depth 1");
    team.differs(KEEP, 50, 60);
    team.accepts("shallow");
    team.differs(KEEP, 50, 5);
    team.refuses("shallow");
    team.shell("git -C shallow fetch -q --unshallow");
    team.roll_out("shallow");

    // Both versions are in this clone's history, but the revert is not.
    team.differs(KEEP, 5, 50);
    team.refuses("before-revert");
}

#[test]
fn directory_in_use_must_pull_before_it_changes_a_colleagues_key() {
    let Some(team) = Team::with_kubernetes() else { return };
    team.check_out("bob", "");
    team.differs("cert_sans", Value::Null, json!(["api.example.org"]));
    team.roll_out("bob");
    team.edit(".", "# keep = 50");
    team.commit();
    team.differs(KEEP, 5, 50);
    team.roll_out(".");

    team.differs(KEEP, 50, 60);
    team.refuses("bob");
    team.shell("git -C bob pull -q");
    team.edit("bob", "# keep = 60");
    team.accepts("bob");
}

#[test]
fn outdated_manifest_or_password_is_refused_although_the_cluster_file_is_current() {
    let Some(team) = Team::with_kubernetes() else { return };
    let manifest = |name: &str| {
        team.0
            .directory
            .write("web.yaml", &format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}"));
        team.commit();
    };
    team.edit(".", "[[manifests]]\nsource = 'web.yaml'\nmode = 'sync'");
    manifest("first");
    team.check_out("old", "");
    manifest("second");
    team.differs("manifests.web.yaml.sha256", "first", "second");
    team.roll_out(".");
    team.differs("manifests.web.yaml.sha256", "second", "first");
    team.refuses("old");
    manifest("first");
    team.check_out("reverted", "");
    team.accepts("reverted");

    team.reports("proxy.stats_password", Difference::Hidden);
    team.roll_out(".");
    team.refuses("reverted");
}

#[test]
fn direct_change_is_protected_until_a_directory_has_matched_it() {
    let Some(team) = Team::with_kubernetes() else { return };
    team.check_out("old", "");
    team.edit(".", "# mtu = 1400");
    team.differs("network.mtu", Value::Null, 1400);
    team.apply_directly(".");
    team.differs("network.mtu", 1400, Value::Null);
    team.refuses("old");

    let matches = |options| {
        team.0.script.lock().unwrap().changes.clear();
        team.apply("old", options, 0, "no difference");
        team.differs("network.mtu", 1400, Value::Null);
    };
    matches("--yes --skip node1");
    team.refuses("old");
    matches("--yes");
    team.accepts("old");
}

#[test]
fn directory_has_seen_the_rollout_of_a_command_that_did_not_finish() {
    let Some(team) = Team::new() else { return };
    let script = Arc::clone(&team.0.script);
    // The cluster accepts the plan, and then hides it from the command.
    kubernetes::serve_with(
        &team.0.cluster,
        &team.0.secrets.ca,
        |_| true,
        move |request| {
            let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
            if let Some((plan, origin)) = body["data"]["plan"].as_str().zip(body["data"]["origin"].as_str()) {
                let id = serde_json::from_str::<Value>(plan).unwrap()["id"].take();
                let entry = Entry::new(Kind::Apply, serde_json::from_str(origin).unwrap(), Outcome::Done);
                script.lock().unwrap().ledger.history.add(id.as_str().unwrap(), entry);
            }
            (request.method.as_str() != "GET").then(|| Response::ok("{}"))
        },
    );
    team.check_out("old", "");
    team.edit(".", "# keep = 50");
    team.differs(KEEP, 5, 50);
    team.apply(".", "--yes", 1, "it continues if this command exits");
    let id = team.0.script.lock().unwrap().ledger.history.oldest_first()[0].0.to_owned();
    team.confirm(&id);

    fs::copy(team.0.directory.path("old/cluster.toml"), team.0.directory.path("cluster.toml")).unwrap();
    team.differs(KEEP, 50, 5);
    team.accepts(".");
    team.refuses("old");
}
