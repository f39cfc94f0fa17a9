//! Collects the nodes' records from a local cluster, from files, or through the node API.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{Align, Document, Node, align, fold, serial, vip};
use crate::client::node_api::{Fleet, NodeError};
use crate::console;
use host::input_file;
use model::error::{Diagnostic, Exit};
use model::node_api::call::{Call, View};
use model::status::LocalRecord;
use model::status::{Moment, Status, VipMove};

/// The most bytes of a record: a serial log of months.
const MAX_RECORD_BYTES: u64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{0} is neither a status file nor a serial log with agent output (`kindling[1/13] ...`)")]
    Unknown(PathBuf),
}

impl Diagnostic for ReadError {
    fn remedy(&self) -> Option<String> {
        Some(match self {
            Self::Read { .. } => "check the path and its permissions".into(),
            Self::Unknown(_) => {
                "pass a VM's serial log, a node's record.json from `kindling support`, or the output of `kindling report --json`".into()
            }
        })
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// The records of one node.
#[derive(Debug, Default)]
struct Record {
    role: Option<String>,
    powered_on: Option<f64>,
    titles: BTreeMap<String, String>,
    status: Vec<Moment>,
    serial: Vec<Moment>,
    serial_exact: bool,
    vip: Vec<VipMove>,
}

#[derive(Debug, Default)]
struct Records {
    cluster: Option<String>,
    nodes: Vec<(String, Record)>,
}

/// Reads all files. `local` has the name and the records of a local cluster.
pub fn read(
    files: &[PathBuf],
    local: Option<(String, Vec<LocalRecord>)>,
    how: Align,
) -> Result<Document, ReadError> {
    let mut records = Records::default();
    if let Some((cluster, nodes)) = local {
        records.take_local(cluster, nodes);
    }
    for path in files {
        let bytes = input_file::read(path, MAX_RECORD_BYTES)
            .map_err(|source| ReadError::Read { path: path.clone(), source })?;
        if let Some(document) = Document::read(&bytes) {
            return Ok(document);
        }
        let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if !records.take(&stem, &bytes) {
            return Err(ReadError::Unknown(path.clone()));
        }
    }
    Ok(records.document(how))
}

/// Collects the status records through the node API. Fails only if no node has one; the others are listed in a note.
pub fn from_nodes(fleet: &Fleet, how: Align) -> Result<Document, NodeError> {
    let mut records = Records { cluster: Some(fleet.cluster.name.to_string()), nodes: Vec::new() };
    let mut errors = Vec::new();
    let read = |node: &crate::project::cluster_file::Node| {
        let record = Status::read(fleet.text(node, &Call::Get(View::Record))?.as_bytes());
        record.map_err(|_| {
            NodeError::failed(node, "the node has no valid status record", "run `kindling node status NODE`")
        })
    };
    for (node, result) in fleet.each(&fleet.all(), read) {
        match result {
            Ok(status) => records.take_status(Status { node: node.name.to_string(), ..status }),
            Err(error) => errors.push(error),
        }
    }
    if records.nodes.is_empty() {
        return Err(errors.remove(0));
    }
    let mut document = records.document(how);
    for error in errors {
        console::warn(&error);
        document.notes.push(format!("No record of {error}."));
    }
    Ok(document)
}

/// Returns the timeline in one status file or serial log. `None` if the content is neither.
pub fn of_record(bytes: &[u8]) -> Option<Document> {
    let mut records = Records::default();
    records.take("node", bytes).then(|| records.document(Align::Clock))
}

impl Records {
    /// Takes in a status file or a serial log, and returns whether it is one. `stem`: as for [`Records::take_serial`].
    fn take(&mut self, stem: &str, bytes: &[u8]) -> bool {
        match Status::read(bytes) {
            Ok(status) => {
                self.take_status(status);
                true
            }
            Err(_) => self.take_serial(None, stem, &String::from_utf8_lossy(bytes)),
        }
    }

    fn of(&mut self, name: &str) -> &mut Record {
        let n = self.nodes.iter().position(|(known, _)| known == name).unwrap_or_else(|| {
            self.nodes.push((name.to_owned(), Record::default()));
            self.nodes.len() - 1
        });
        &mut self.nodes[n].1
    }

    fn take_local(&mut self, cluster: String, nodes: Vec<LocalRecord>) {
        self.cluster = Some(cluster);
        for machine in nodes {
            let record = self.of(&machine.name);
            record.role = Some(machine.role);
            record.powered_on = machine.powered_on;
            if let Some(status) = machine.status {
                self.take_status(status);
            }
            // A node that never started has no console.
            let bytes = input_file::read(&machine.console, MAX_RECORD_BYTES).unwrap_or_default();
            self.take_serial(Some(&machine.name), "", &String::from_utf8_lossy(&bytes));
        }
    }

    fn take_status(&mut self, status: Status) {
        let record = self.of(&status.node);
        record.titles = status.steps.iter().map(|s| (s.id.clone(), s.title.clone())).collect();
        if !status.role.is_empty() {
            record.role = Some(status.role.clone());
        }
        record.vip.extend(&status.vip);
        record.status = status.history;
    }

    /// Adds a serial log, and returns whether it has agent output. `stem` is the node's name if the log has none.
    fn take_serial(&mut self, name: Option<&str>, stem: &str, text: &str) -> bool {
        let serial = serial::read(text);
        if serial.moments.is_empty() {
            return false;
        }
        let name = name.map(str::to_owned).or(serial.node).unwrap_or_else(|| stem.to_owned());
        let record = self.of(&name);
        record.serial = serial.moments;
        record.serial_exact = serial.exact;
        record.vip.extend(serial.vip);
        true
    }

    fn document(self, how: Align) -> Document {
        let mut nodes = Vec::new();
        let mut moves: Vec<(String, Vec<VipMove>)> = Vec::new();
        let mut notes = Vec::new();
        for (name, mut record) in self.nodes {
            // The status file has every run; the log may have been cut.
            let by_status =
                !record.status.is_empty() && (record.status.len() > 1 || record.serial.is_empty());
            let (moments, exact) =
                if by_status { (&record.status, true) } else { (&record.serial, record.serial_exact) };
            let mut runs = fold::runs(moments, exact);
            for span in runs.iter_mut().flat_map(|r| &mut r.spans) {
                span.title = record.titles.get(&span.step).cloned();
            }
            if !exact {
                notes.push(name.clone());
            }
            // Both sources may have the same move.
            record.vip.sort_by(|a, b| a.at.total_cmp(&b.at));
            record.vip.dedup_by(|a, b| a.holds == b.holds && (a.at - b.at).abs() < 0.5);
            moves.push((name.clone(), record.vip));
            nodes.push(Node { name, role: record.role, powered_on: record.powered_on, runs, exact });
        }
        let without = if notes.is_empty() {
            None
        } else {
            place_inexact(&mut nodes);
            Some(format!(
                "{}: the record has no timestamps (an older agent wrote it), so the steps are drawn consecutively from power-on.",
                notes.join(", ")
            ))
        };
        let mut notes = align::align(&mut nodes, how, |name, by| {
            for step in moves.iter_mut().filter(|(n, _)| n == name).flat_map(|(_, list)| list) {
                step.at += by;
            }
        });
        notes.extend(without);
        let mut document = Document { version: 1, cluster: self.cluster, notes, nodes, vip: Vec::new() };
        if let Some((_, end)) = document.extent() {
            let boots = |name: &str| -> Vec<f64> {
                let node = document.nodes.iter().find(|n| n.name == name);
                let kernels = node.into_iter().flat_map(|n| n.runs.iter().filter_map(|r| r.kernel));
                kernels.chain(node.and_then(|n| n.powered_on)).collect()
            };
            let end = moves.iter().flat_map(|(_, list)| list.iter().map(|m| m.at)).fold(end, f64::max);
            document.vip = vip::holds(&moves, boots, end);
        }
        if document.vip.is_empty() {
            document.notes.push("These records contain no VIP ownership events.".into());
        }
        document
    }
}

/// Shifts the nodes whose times were only summed up, to their power-on or to the start of the other nodes.
fn place_inexact(nodes: &mut [Node]) {
    let known = nodes.iter().filter(|n| n.exact).filter_map(Node::begin);
    let on = nodes.iter().filter_map(|n| n.powered_on);
    let first = known.chain(on).reduce(f64::min).unwrap_or(0.0);
    for node in nodes.iter_mut().filter(|n| !n.exact) {
        node.shift(node.powered_on.unwrap_or(first) - node.runs.first().map_or(0.0, |r| r.started));
    }
}
