//! The datacenter's VM folders, hosts, resource pools, datastores and networks, and the placement of a node among them.

use super::collect::{Object, Objects, Reference, collect};
use super::govc::{Govc, Result, unexpected, variable};
use crate::hypervisor::error::{HypervisorError, Problem};
use crate::project::cluster_file::{Cluster, Node};

const NETWORKS: [&str; 3] = ["Network", "DistributedVirtualPortgroup", "OpaqueNetwork"];

pub struct Inventory {
    objects: Objects,
    /// A standalone ESXi host can neither clone VMs nor keep templates.
    pub is_esxi: bool,
    pub authorization: Option<Reference>,
    pub datacenter: Reference,
}

/// Where a new VM goes.
pub struct Placement {
    pub pool: Reference,
    pub datastore: Reference,
    /// The pool's usable hosts that reach the datastore. There is at least one.
    pub hosts: Vec<Reference>,
}

impl Inventory {
    pub fn read(govc: &Govc, cluster: &Cluster) -> Result<Self> {
        let output = govc.query(&["object.collect", "-json", "-", "content"], "")?;
        let content = output.first().map(|it| it[0]["val"].clone()).unwrap_or_default();
        let root =
            Reference::of(&content["rootFolder"]).ok_or_else(|| unexpected("the login", "no inventory"))?;
        let objects = collect(
            govc,
            std::slice::from_ref(&root),
            &[
                ("Folder", "childEntity"),
                ("Datacenter", "vmFolder"),
                ("Datacenter", "hostFolder"),
                ("Datacenter", "datastoreFolder"),
                ("Datacenter", "networkFolder"),
                ("ComputeResource", "host"),
                ("ComputeResource", "resourcePool"),
                ("ResourcePool", "resourcePool"),
            ],
            &[
                ("Folder", &["name", "parent", "effectiveRole"]),
                ("Datacenter", &["name", "parent", "vmFolder"]),
                ("ComputeResource", &["name", "parent", "host", "configurationEx"]),
                ("ResourcePool", &["name", "parent", "effectiveRole", "owner"]),
                (
                    "HostSystem",
                    &["name", "datastore", "runtime.connectionState", "runtime.inMaintenanceMode"],
                ),
                ("Datastore", &["name", "parent", "effectiveRole", "summary"]),
                ("Network", &["name", "parent", "effectiveRole"]),
            ],
        )?;
        let mut inventory = Self {
            objects,
            is_esxi: content["about"]["apiType"] == "HostAgent",
            authorization: Reference::of(&content["authorizationManager"]),
            datacenter: root,
        };
        let name =
            cluster.vsphere.as_ref().and_then(|it| it.datacenter.clone()).or(variable("GOVC_DATACENTER"));
        let name = name.filter(|_| !inventory.is_esxi);
        let found = inventory.find(&["Datacenter"], name.as_deref(), "datacenter");
        inventory.datacenter = found.map_err(|problem| HypervisorError::Refused(vec![problem]))?;
        Ok(inventory)
    }

    pub fn get(&self, reference: &Reference) -> Option<&Object> {
        self.objects.get(reference)
    }

    pub fn name(&self, reference: &Reference) -> &str {
        self.get(reference).map_or("", |it| it.text("name"))
    }

    /// Returns the object and its ancestors, with the inventory's root last.
    fn ancestors(&self, reference: &Reference) -> impl Iterator<Item = Reference> + use<'_> {
        std::iter::successors(Some(reference.clone()), |it| self.get(it)?.reference("parent"))
    }

    pub fn path(&self, reference: &Reference) -> String {
        let chain = Vec::from_iter(self.ancestors(reference));
        chain.iter().rev().skip(1).map(|it| format!("/{}", self.name(it))).collect()
    }

    /// Returns the datacenter's objects of these types.
    pub fn all<'a>(&'a self, kinds: &'a [&str]) -> impl Iterator<Item = &'a Reference> {
        let of_kind = self.objects.keys().filter(|it| kinds.contains(&it.kind.as_str()));
        of_kind.filter(|it| self.ancestors(it).any(|ancestor| ancestor == self.datacenter))
    }

    /// Returns the only object with this name or path. `what` is the kind of object, in the words of its key.
    fn find(
        &self,
        kinds: &[&str],
        name: Option<&str>,
        what: &str,
    ) -> std::result::Result<Reference, Problem> {
        let pattern = name.unwrap_or(if what == "resource pool" { "Resources" } else { "*" });
        let is_match = |it: &&Reference| it.to_string() == pattern || matches(pattern, &self.path(it));
        let found = Vec::from_iter(self.all(kinds).filter(is_match));
        if let [only] = found[..] {
            return Ok(only.clone());
        }
        let key = what.trim_start_matches("VM ").replace(' ', "_");
        let cause = match (name, found.len()) {
            (Some(name), 0) => format!("the {what} {name} does not exist, or the user may not read it"),
            (Some(name), count) => format!("{count} objects match the {what} {name}"),
            (None, _) => format!("no {what} is configured"),
        };
        let candidates = if found.is_empty() { Vec::from_iter(self.all(kinds)) } else { found };
        let examples = Vec::from_iter(candidates.iter().take(5).map(|it| self.path(it))).join(", ");
        let examples =
            if examples.is_empty() { examples } else { format!(", for example to one of: {examples}") };
        Err(Problem::new(cause, format!("set `{key}` in the cluster file{examples}")))
    }

    pub fn folder(&self, cluster: &Cluster) -> std::result::Result<Reference, Problem> {
        let name = cluster.vsphere.as_ref().and_then(|it| it.folder.clone()).or(variable("GOVC_FOLDER"));
        match (
            name.filter(|_| !self.is_esxi),
            self.get(&self.datacenter).and_then(|it| it.reference("vmFolder")),
        ) {
            (None, Some(root)) => Ok(root),
            (name, _) => self.find(&["Folder"], name.as_deref(), "VM folder"),
        }
    }

    pub fn datastore(&self, cluster: &Cluster, node: &Node) -> std::result::Result<Reference, Problem> {
        let name = node.place.datastore.clone().or_else(|| cluster.vsphere.as_ref()?.datastore.clone());
        self.find(&["Datastore"], name.or(variable("GOVC_DATASTORE")).as_deref(), "datastore")
    }

    pub fn datastore_named(&self, name: &str) -> Option<&Reference> {
        self.all(&["Datastore"]).find(|it| self.name(it) == name)
    }

    /// Returns the port group of a NIC.
    pub fn network(&self, link: Option<&str>) -> std::result::Result<Reference, Problem> {
        let name = link.map(str::to_owned).or(variable("GOVC_NETWORK"));
        // govc also accepts SWITCH/PORT-GROUP, although the switch is not the port group's parent.
        let last = name.as_deref().and_then(|it| it.rsplit('/').next());
        let found = self.find(&NETWORKS, name.as_deref(), "network");
        found.or_else(|problem| self.find(&NETWORKS, last, "network").map_err(|_| problem))
    }

    pub fn placement(&self, cluster: &Cluster, node: &Node) -> std::result::Result<Placement, Vec<Problem>> {
        let name =
            node.place.resource_pool.clone().or_else(|| cluster.vsphere.as_ref()?.resource_pool.clone());
        let name = name.or(variable("GOVC_RESOURCE_POOL"));
        let pool = self.find(&["ResourcePool", "VirtualApp"], name.as_deref(), "resource pool");
        let (pool, datastore) = match (pool, self.datastore(cluster, node)) {
            (Ok(pool), Ok(datastore)) => (pool, datastore),
            (pool, datastore) => return Err(pool.err().into_iter().chain(datastore.err()).collect()),
        };
        let is_usable = |host: &Reference| {
            self.reaches(host, &datastore)
                && self.get(host).is_some_and(|it| {
                    it.text("runtime.connectionState") == "connected"
                        && it.get("runtime.inMaintenanceMode") != true
                })
        };
        let owner = self.owner(&pool).and_then(|it| self.get(&it));
        let hosts = Vec::from_iter(owner.into_iter().flat_map(|it| it.references("host")).filter(is_usable));
        if hosts.is_empty() {
            return Err(vec![Problem::new(
                format!(
                    "no connected host of the resource pool {} reaches the datastore {}",
                    self.path(&pool),
                    self.name(&datastore)
                ),
                "connect a host or end its maintenance mode, or change `datastore` or `resource_pool`",
            )]);
        }
        Ok(Placement { pool, datastore, hosts })
    }

    pub fn reaches(&self, host: &Reference, datastore: &Reference) -> bool {
        self.is_accessible(datastore)
            && self.get(host).is_some_and(|it| it.references("datastore").any(|it| it == *datastore))
    }

    pub fn is_accessible(&self, datastore: &Reference) -> bool {
        self.get(datastore).is_some_and(|it| it.get("summary")["accessible"] == true)
    }

    /// Returns the vSphere cluster or the standalone host of a resource pool.
    pub fn owner(&self, pool: &Reference) -> Option<Reference> {
        self.get(pool)?.reference("owner")
    }

    /// Whether the pool is in a vSphere cluster without DRS, which does not choose a host for a new VM.
    pub fn needs_host(&self, pool: &Reference) -> bool {
        let owner = self.owner(pool).and_then(|it| self.get(&it));
        owner.is_some_and(|it| it.get("configurationEx")["drsConfig"]["enabled"] == false)
    }
}

/// Whether an inventory path equals an absolute pattern, or ends with a relative one. `*` stands for any one name.
pub fn matches(pattern: &str, path: &str) -> bool {
    let names = |text| Vec::from_iter(str::split(text, '/').filter(|it| !["", "."].contains(it)));
    let (wanted, actual) = (names(pattern), names(path));
    (if pattern.starts_with('/') { wanted.len() == actual.len() } else { wanted.len() <= actual.len() })
        && wanted
            .iter()
            .rev()
            .zip(actual.iter().rev())
            .all(|(wanted, actual)| wanted == actual || *wanted == "*")
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn pattern_matches_whole_names() {
        let path = "/dc1/host/cluster1/Resources";
        for pattern in [path, "Resources", "cluster1/Resources/", "./host/cluster1/Resources", "*/Resources"]
        {
            assert!(matches(pattern, path), "{pattern}");
        }
        for pattern in ["/Resources", "sources", "cluster1", "/dc2/host/cluster1/Resources"] {
            assert!(!matches(pattern, path), "{pattern}");
        }
    }
}
