//! Describes a file whose content differs from the configuration, and what makes its new content take effect.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use host::Host;
use host::error::StepError;
use model::config::change::Class;
use model::file_spec::FileSpec;
use model::paths::unit;
use model::role::types::Secret;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    pub text: Secret,
    pub mode: u32,
}

impl Content {
    pub fn new(text: impl Into<String>, mode: u32) -> Self {
        Self { text: Secret::new(text), mode }
    }

    pub fn read(host: &dyn Host, path: impl AsRef<Path>) -> Result<Option<Self>, StepError> {
        let path = path.as_ref();
        let read = host.read(path).and_then(|bytes| Ok(bytes.zip(host.mode(path)?)));
        let read = read.map_err(|error| StepError::file("read", path, &error))?;
        Ok(read.map(|(bytes, mode)| Self::new(String::from_utf8_lossy(&bytes), mode)))
    }
}

impl From<&FileSpec> for Content {
    fn from(file: &FileSpec) -> Self {
        Self::new(&file.content, file.mode)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The file is read each time that it is needed.
    None,
    Reload(&'static str),
    Restart(&'static str),
    /// Restart a static pod.
    Component(&'static str),
    Kubelet(Class),
    Reboot,
}

impl Effect {
    pub fn class(self) -> Class {
        match self {
            Self::None | Self::Reload(_) => Class::Reload,
            // Docker stops all containers when it restarts.
            Self::Restart(unit::DOCKER) | Self::Reboot => Class::Reboot,
            Self::Restart(_) | Self::Component(_) => Class::Restart,
            Self::Kubelet(class) => class,
        }
    }
}

#[derive(Debug, Clone)]
pub struct Outdated {
    pub path: PathBuf,
    /// `None` if the file must be removed.
    pub content: Option<Content>,
    pub effect: Effect,
    /// The flags or fields that differ. Empty for a file that is compared as a whole.
    pub fields: Vec<String>,
}
