//! Predicts whether the `owner` of a `write_files` entry exists when cloud-init writes the file.

use std::collections::BTreeSet;

use model::text::yaml::tree::Node;

/// The accounts of both distributions' images that have a group of the same name.
const ACCOUNTS: &str = "root daemon bin sys games man lp mail news uucp proxy www-data backup list irc \
    _chrony etcd haproxy messagebus systemd-network systemd-resolve";
const OTHER_USERS: &str = "sync _apt _rpc nobody statd";
const OTHER_GROUPS: &str = "adm tty disk kmem dialout fax voice cdrom floppy tape sudo audio dip operator src shadow utmp \
    video sasl plugdev staff users nogroup docker input kvm render sgx systemd-journal";

#[derive(Clone)]
pub struct Owners {
    users: BTreeSet<String>,
    groups: BTreeSet<String>,
}

impl Owners {
    pub fn of_image() -> Self {
        let with = |others: &str| {
            ACCOUNTS.split_whitespace().chain(others.split_whitespace()).map(str::to_owned).collect()
        };
        Self { users: with(OTHER_USERS), groups: with(OTHER_GROUPS) }
    }

    /// Adds an entry of `users`, with the groups that cloud-init creates for it.
    pub fn add_user(&mut self, entry: &Node) {
        let users = names(entry.get("name").unwrap_or(entry));
        match entry.get("primary_group") {
            Some(group) => self.add_groups(group),
            None => self.groups.extend(users.clone()),
        }
        entry.get("groups").into_iter().for_each(|groups| self.add_groups(groups));
        self.users.extend(users);
    }

    pub fn add_groups(&mut self, groups: &Node) {
        self.groups.extend(names(groups));
    }

    /// Describes the part of `USER[:GROUP]` that does not exist. cloud-init accepts only names, not numeric IDs.
    pub fn missing(&self, owner: &str) -> Option<String> {
        let (user, group) = owner.split_once(':').unwrap_or((owner, ""));
        let is_unset = |name: &str| ["", "-1", "none"].contains(&&*name.to_lowercase());
        [("user", user.trim(), &self.users), ("group", group.trim(), &self.groups)]
            .into_iter()
            .find(|(_, name, known)| !is_unset(name) && !known.contains(*name))
            .map(|(kind, name, _)| format!("{kind} {name}"))
    }
}

/// Reads names that are separated by commas, the keys of a mapping, or a list of either.
fn names(node: &Node) -> Vec<String> {
    let own = node.text().into_iter().flat_map(|text| text.split(',')).map(|name| name.trim().to_owned());
    let inner = node.items().iter().map(|item| &**item).chain(node.entries().map(|(key, _)| key));
    own.chain(inner.flat_map(names)).collect()
}
