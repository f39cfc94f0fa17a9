//! Makes the image of an upgrade available to the nodes.
//!
//! | the source is | the nodes get the image |
//! |---|---|
//! | a URL | from that URL |
//! | a directory, and the nodes can connect to this host | from a server in this process |
//! | a directory, behind a proxy or QEMU's gateway | as an upload through the node API |
//! | the version of a staged image | from their inactive slot |

use std::net::SocketAddr;

use serde::de::IgnoredAny;

use super::slots::{self, Slots};
use super::source::{Image, ImageLocation, verify_files};
use super::{serve, upload};
use crate::client::connector;
use crate::client::node_api::Fleet;
use crate::console::{self, Console};
use host::api::objects::Node;
use host::download::FILE_SCHEME;
use host::error::StepError;
use model::node_api::call::Call;
use model::paths::UPLOADED_UPDATE;
use model::role::types::Secret;
use model::text::output::short_list;
use model::text::url::without_credentials;

pub struct Delivery {
    /// The client of the node API, or why there is none.
    pub fleet: Result<Fleet, String>,
    pub skip: Vec<String>,
    pub console: Console,
    /// The value of `--listen`.
    pub listen: Option<SocketAddr>,
}

impl Delivery {
    /// Fails if [`Self::offer`] would be refused, or if the nodes would refuse a local file. `recipients` are the names
    /// of the nodes that need the image.
    pub fn check(&self, image: &Image, recipients: &[String]) -> Result<(), StepError> {
        if image.location == ImageLocation::Staged {
            return self.check_staged(&image.version, recipients);
        }
        let ImageLocation::Folder { path, checksums, .. } = &image.location else { return Ok(()) };
        if !recipients.is_empty() {
            console::progress(format!("verifying the checksums in {}", path.display()));
            verify_files(path, checksums)?;
        }
        if self.uploads() { upload::check(self.fleet()?, recipients) } else { Ok(()) }
    }

    fn check_staged(&self, image: &str, recipients: &[String]) -> Result<(), StepError> {
        let slots = slots::read(&self.fleet, recipients.iter());
        let has_image = |it: &Slots| it.running == image || it.staged.as_deref() == Some(image);
        let lacking =
            Vec::from_iter(recipients.iter().filter(|it| !slots.get(*it).is_some_and(has_image)).cloned());
        if lacking.is_empty() {
            return Ok(());
        }
        Err(StepError::permanent(
            format!(
                "{image} is no directory, and {} did not report it as staged; nothing was changed",
                short_list(&lacking)
            ),
            "run `kindling node slots` to list the staged images, or pass the path or URL of the `update` directory",
        ))
    }

    /// Returns the URL for the plan. A server for a directory runs until the process exits. `etcd` is the plan's
    /// etcd patch release.
    pub fn offer(
        &self,
        image: &Image,
        etcd: Option<String>,
        nodes: &[Node],
        recipients: &[String],
    ) -> Result<String, StepError> {
        let (path, files) = match &image.location {
            // A node that loses the image then asks for an upload.
            ImageLocation::Staged => return Ok(format!("{FILE_SCHEME}{UPLOADED_UPDATE}")),
            ImageLocation::Url(url) => {
                if self.listen.is_some() {
                    console::warn("--listen has no effect: the nodes download the image from its URL");
                }
                return Ok(self.send_password(url, nodes));
            }
            ImageLocation::Folder { path, checksums, .. } => {
                (path, Vec::from_iter(checksums.keys().cloned()))
            }
        };
        if self.uploads() {
            return upload::send(self.fleet()?, recipients, path, &image.offer(etcd), &|text| {
                self.console.print(text)
            });
        }
        let node = nodes.iter().find_map(Node::address).ok_or_else(|| {
            StepError::permanent(
                "cannot serve the image: no Node has an internal IPv4 address",
                "check the INTERNAL-IP column of `kubectl get nodes -o wide`",
            )
        })?;
        let listen = self.listen;
        let start = || serve::serve(path, files.clone(), node.into(), listen);
        let url = connector::on_cluster_network(start).unwrap_or_else(start)?;
        self.console.print(format!(
            "serving the image at {url}: keep this command running until all nodes have downloaded it"
        ));
        Ok(url)
    }

    fn uploads(&self) -> bool {
        self.listen.is_none() && connector::on_cluster_network(|| ()).is_none()
    }

    fn fleet(&self) -> Result<&Fleet, StepError> {
        self.fleet.as_ref().map_err(|error| {
            StepError::permanent(
                format!("cannot upload the image through the node API: {error}"),
                "pass the cluster file with --cluster and an admin credential with --credential, or pass the URL of a web server that has the `update` directory",
            )
        })
    }

    /// Sends the password of an update server to the nodes directly, because every viewer can read the rollout plan.
    ///
    /// The returned URL keeps its credentials only if a node cannot receive them in another way.
    fn send_password(&self, url: &str, live: &[Node]) -> String {
        let public = without_credentials(url).trim_end_matches('/').to_owned();
        if public == url {
            return public;
        }
        let send = || {
            let fleet = self
                .fleet
                .as_ref()
                .map_err(|_| "there is no cluster file, or no credential for the node API".to_owned())?;
            let mut nodes = Vec::new();
            for name in live.iter().map(Node::name).filter(|name| !self.skip.iter().any(|it| it == name)) {
                nodes.push(
                    fleet
                        .cluster
                        .node(name)
                        .ok_or_else(|| format!("{name} is missing from the cluster file"))?,
                );
            }
            let results =
                fleet.each(&nodes, |node| fleet.call::<IgnoredAny>(node, &Call::SetSource(Secret::new(url))));
            results.into_iter().try_for_each(|(_, it)| it.map(drop).map_err(|error| error.to_string()))
        };
        match send() {
            Ok(()) => public,
            Err(why) => {
                console::warn(format!(
                    "the plan contains the URL's password, which every viewer can read: {why}\n  remedy: change the password after the upgrade"
                ));
                url.to_owned()
            }
        }
    }
}
