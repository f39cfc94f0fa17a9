//! Formats the status of a cluster as text.

use std::fmt;

use super::status::{ClusterStatus, dns_words};
use model::text::hidden::shown;
use model::text::table;

impl fmt::Display for ClusterStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or_dash = |list: &[String]| if list.is_empty() { "-".to_owned() } else { list.join(",") };
        let row = |cells: &[&str]| cells.iter().map(|c| (*c).to_owned()).collect::<Vec<_>>();
        writeln!(f, "Kubernetes {} at {}\n", shown(&self.kubernetes), self.server)?;
        let mut rows = vec![row(&["NODE", "READY", "VERSION", "IMAGE", "ROLES", "PRESSURE", "TAINTS"])];
        rows.extend(self.nodes.iter().map(|n| {
            let ready = if n.ready { "True" } else { "FALSE" };
            row(&[
                &n.name,
                ready,
                &n.version,
                n.image.as_deref().unwrap_or("-"),
                &or_dash(&n.roles),
                &or_dash(&n.pressure),
                &or_dash(&n.taints),
            ])
        }));
        writeln!(f, "{}", table(rows, 9))?;
        let mut rows = vec![row(&["CONTROL PLANE", "API SERVER", "CONTROLLERS", "SCHEDULER", "ETCD"])];
        rows.extend(self.control_planes.iter().map(|p| {
            let etcd = p.etcd.as_deref().unwrap_or("external");
            row(&[&p.node, &p.apiserver, &p.controller_manager, &p.scheduler, etcd])
        }));
        writeln!(f, "{}", table(rows, 9))?;
        if !self.external_etcd.is_empty() {
            let mut rows = vec![row(&["EXTERNAL ETCD", "STATE"])];
            rows.extend(self.external_etcd.iter().map(|m| row(&[&m.name, &m.state])));
            writeln!(f, "{}", table(rows, 9))?;
        }
        let mut rows = vec![row(&["CERTIFICATE", "EXPIRES", "DAYS"])];
        rows.extend(self.certificates.iter().map(|c| row(&[&c.what, &c.ends, &c.days.to_string()])));
        writeln!(f, "{}", table(rows, 2))?;
        if let Some(vip) = &self.vip {
            let how = shown(&vip.how);
            match &vip.holder {
                Some(holder) => writeln!(f, "VIP {}: {} ({how})", vip.address, shown(holder))?,
                None => writeln!(f, "VIP {}: owner unknown: {how}", vip.address)?,
            }
        }
        let on =
            if self.dns.nodes.is_empty() { "no node".to_owned() } else { shown(&self.dns.nodes.join(", ")) };
        writeln!(f, "cluster DNS: {} (on {on})", shown(dns_words(&self.dns.state)))?;
        for note in &self.notes {
            writeln!(f, "note: {}", shown(note))?;
        }
        if let Some(migration) = &self.migration {
            writeln!(f, "\n{migration}")?;
        }
        if let Some(diff) = &self.drift {
            if diff.differs() {
                writeln!(f, "\ndrift from the cluster file, which `kindling apply` corrects:")?;
            }
            write!(f, "{diff}")?;
        }
        writeln!(f)?;
        for finding in &self.findings {
            writeln!(f, "{finding}")?;
        }
        match self.findings.len() {
            0 => write!(f, "the cluster is healthy"),
            1 => write!(f, "1 finding"),
            n => write!(f, "{n} findings"),
        }
    }
}
