//! The images of a cluster: where Kubernetes' own come from, and its add-ons.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::registries::{is_registry_host, quoted_is};
use crate::role::types::ClusterName;
use crate::text::input::Section;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct Images {
    /// The registry and path from which the Kubernetes component images are pulled, without `https://`. Container
    /// images that are baked into the node image must be named under this path.
    #[cfg_attr(feature = "schema", schemars(
        regex(pattern = r"^[a-z0-9._:-]+(/[a-z0-9._:-]+)*$"),
        example = &"registry.aliyuncs.com/google_containers",
        extend(
            "x-default" = "the kubeadm default, such as registry.k8s.io",
            "x-source" = "https://kubernetes.io/docs/reference/config-api/kubeadm-config.v1beta4/ (imageRepository)"
        )
    ))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_repository: Option<String>,

    /// The add-ons to install, in order. The image has "flannel", "metrics-server", "local-path", "metallb" and
    /// "network-policies", and "traefik" if it was baked with that add-on. Each NAME refers to /usr/share/kindling/addons/NAME.yaml. Without "flannel", nodes become
    /// Ready only after you install another pod network (CNI), for example with `[[manifests]]`.
    #[cfg_attr(feature = "schema", schemars(inner(regex(pattern = r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$")), example = ["flannel", "metallb"], extend(
        "x-source" = "https://kubernetes.io/docs/concepts/cluster-administration/addons/"
    )))]
    pub addons: Vec<String>,
}

impl Default for Images {
    fn default() -> Self {
        Self { image_repository: None, addons: vec!["flannel".to_owned()] }
    }
}

impl Images {
    /// The built-in add-ons other than flannel.
    pub const OPTIONAL_ADDONS: [&str; 5] =
        ["metrics-server", "local-path", "metallb", "network-policies", "traefik"];

    pub fn has_addon(&self, name: &str) -> bool {
        self.addons.iter().any(|addon| addon == name)
    }

    /// An add-on that the operator has baked into the image counts as a pod network.
    pub fn has_pod_network(&self) -> bool {
        self.addons.iter().any(|addon| !Self::OPTIONAL_ADDONS.contains(&addon.as_str()))
    }

    /// Returns the configured image repository, or kubeadm's default.
    pub fn repository(&self) -> &str {
        self.image_repository.as_deref().unwrap_or("registry.k8s.io")
    }

    /// Reads the keys of a file's root.
    pub fn read(root: &mut Section<'_, '_>) -> Self {
        let images = Self {
            image_repository: root
                .optional("image_repository", "use a host and a path, such as harbor.example.org/k8s"),
            addons: root
                .optional("addons", "use a list of names such as [\"flannel\"], or [] for no add-ons")
                .unwrap_or_else(|| Self::default().addons),
        };
        for name in &images.addons {
            if name.parse::<ClusterName>().is_err() {
                root.error(
                    "addons",
                    format!("`{name}` is not a valid add-on name"),
                    "specify an add-on that the image includes, such as \"flannel\"",
                );
            }
        }
        if let Some(repository) = &images.image_repository
            && !is_repository(repository)
        {
            root.error(
                "image_repository",
                format!("{} not a valid image repository", quoted_is(repository)),
                "use a host and a path without `https://`, such as registry.aliyuncs.com/google_containers",
            );
        }
        images
    }
}

/// Whether a text is a host with an optional port and a path. The path has no tag, because kubeadm adds its own.
fn is_repository(text: &str) -> bool {
    let mut parts = text.split('/');
    let lowercase = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"._-".contains(&b);
    parts.next().is_some_and(is_registry_host)
        && parts.all(|part| !part.is_empty() && part.bytes().all(lowercase))
}
