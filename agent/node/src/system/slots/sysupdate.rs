//! Renders transfer definitions from the templates in the node image, and runs systemd-sysupdate with those
//! definitions. A transfer definition is a configuration file that tells systemd-sysupdate what to copy and where to
//! install it (sysupdate.d(5)).

use std::path::{Path, PathBuf};

use super::error::{Error, Result};
use super::files;
use super::process::{self, TOOL_TIMEOUT, TRANSFER_TIMEOUT};
use super::source::Source;
use crate::system::files::write;
use host::{Command, Host};
use model::file_spec::FileSpec;
use model::paths::RUN_FOLDER;

const SYSUPDATE: &str = "/usr/lib/systemd/systemd-sysupdate";
const TEMPLATES: &str = "/usr/lib/kindling/sysupdate";

/// A `(subdirectory, suffix)` pair that selects the template files matching `subdirectory/*suffix` under [`TEMPLATES`].
pub type Templates = (&'static str, &'static str);

/// A directory of transfer definitions (sysupdate.d(5)). systemd-sysupdate treats all definitions in one directory as
/// parts of a single update, and installs the same version of every part.
pub struct Definitions(PathBuf);

impl Definitions {
    /// Renders the transfer definitions that stage an update. They write the root file system to the inactive slot, and
    /// copy the kernel to the directory [`model::paths::STAGED`].
    pub fn system(host: &dyn Host, templates: &[Templates], source: &Source) -> Result<Self> {
        Self::render(host, "system", templates, &|template| with_source(template, source))
    }

    /// Renders the transfer definition that fetches the update's container images.
    pub fn images(host: &dyn Host, source: &Source) -> Result<Self> {
        Self::render(host, "images", &[("images", ".conf")], &|template| with_source(template, source))
    }

    /// Renders the transfer definition that copies the staged kernel into `entries`, the directory of boot loader
    /// entries.
    pub fn boot(host: &dyn Host, entries: &Path) -> Result<Self> {
        let entries = escape(&entries.to_string_lossy());
        Self::render(host, "boot", &[("boot", ".conf")], &|template| template.replace("@ENTRIES@", &entries))
    }

    fn create(host: &dyn Host, name: &str) -> Result<Self> {
        let directory = Path::new(RUN_FOLDER).join(name);
        files::recreate_directory(host, &directory)?;
        Ok(Self(directory))
    }

    fn render(
        host: &dyn Host,
        name: &str,
        templates: &[Templates],
        fill: &dyn Fn(&str) -> String,
    ) -> Result<Self> {
        let definitions = Self::create(host, name)?;
        for (directory, suffix) in templates {
            definitions.add(host, &Path::new(TEMPLATES).join(directory), suffix, fill)?;
        }
        Ok(definitions)
    }

    /// Copies the files in `directory` whose names end with `suffix` into this set of definitions. `edit` transforms
    /// the text of each file.
    fn add(
        &self,
        host: &dyn Host,
        directory: &Path,
        suffix: &str,
        edit: &dyn Fn(&str) -> String,
    ) -> Result<()> {
        let mut paths = files::list(directory)?;
        paths.retain(|path| files::name(path).ends_with(suffix));
        if paths.is_empty() {
            return Err(Error::NoDefinitions(directory.to_owned()));
        }
        for path in paths {
            let text = edit(&files::read(host, &path)?);
            write(host, &FileSpec::public(self.0.join(files::name(&path)), text))?;
        }
        Ok(())
    }

    /// Returns the newest version for which the update source has all files. Returns `None` if no version is complete,
    /// or if the download or verification fails. If the source is a URL that requires a signature, verification
    /// includes that signature.
    ///
    /// The result does not depend on what the slots contain, because systemd-sysupdate runs with a copy of the
    /// definitions whose target is an empty directory.
    pub fn offered_version(&self, host: &dyn Host) -> Result<Option<String>> {
        let probe = Self::create(host, "probe")?;
        let empty = probe.0.join("empty");
        files::create_directory(&empty)?;
        probe.add(host, &self.0, ".conf", &|definition| with_target(definition, &empty))?;
        match process::output(&probe.command(&["check-new"]).timeout(TOOL_TIMEOUT)) {
            Ok(output) => Ok(Some(output.trim().to_owned()).filter(|version| !version.is_empty())),
            Err(Error::Tool { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Runs systemd-sysupdate, which prints its own progress and errors.
    pub fn run(&self, args: &[&str]) -> Result<()> {
        process::run(&self.command(args).timeout(TRANSFER_TIMEOUT))
    }

    fn command(&self, args: &[&str]) -> Command {
        let definitions = format!("--definitions={}", self.0.display());
        Command::new(SYSUPDATE, [definitions.as_str()].iter().chain(args).copied())
    }
}

/// Doubles each `%` in `path`, so that systemd does not expand it as a specifier (systemd.unit(5), "Specifiers").
fn escape(path: &str) -> String {
    path.replace('%', "%%")
}

fn with_source(template: &str, source: &Source) -> String {
    let (kind, verify) = match source {
        Source::Directory(_) => ("regular-file", "no"),
        Source::Url { signed, .. } => ("url-file", if *signed { "yes" } else { "no" }),
    };
    // The location is inserted last, because it may itself contain a placeholder.
    template.replace("@TYPE@", kind).replace("@VERIFY@", verify).replace("@FROM@", &escape(source.location()))
}

/// Returns the transfer `definition` with a new `[Target]` section that points to `directory`. `[Target]` must be the
/// last section of `definition`.
fn with_target(definition: &str, directory: &Path) -> String {
    let head: String =
        definition.split_inclusive('\n').take_while(|line| line.trim_end() != "[Target]").collect();
    format!("{head}[Target]\nType=regular-file\nPath={}\nMatchPattern=kindling_@v\n", directory.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPLATE: &str =
        "[Transfer]\nProtectVersion=%A\nVerify=@VERIFY@\n[Source]\nType=@TYPE@\nPath=@FROM@\n";

    #[test]
    fn source_determines_type_verification_and_path() {
        let url = |signed| Source::Url { url: "https://a/b%20c".into(), signed };
        for (source, verify, kind, path) in [
            (url(true), "yes", "url-file", "https://a/b%%20c"),
            (url(false), "no", "url-file", "https://a/b%%20c"),
            (Source::Directory("/5% & @TYPE@".into()), "no", "regular-file", "/5%% & @TYPE@"),
        ] {
            assert_eq!(
                with_source(TEMPLATE, &source),
                format!(
                    "[Transfer]\nProtectVersion=%A\nVerify={verify}\n[Source]\nType={kind}\nPath={path}\n"
                )
            );
        }
    }

    #[test]
    fn probe_keeps_the_source_and_replaces_the_target() {
        let definition = "[Source]\nPath=/[Target]\n\n[Target]\nType=partition\nPath=auto\n";
        assert_eq!(
            with_target(definition, Path::new("/empty")),
            "[Source]\nPath=/[Target]\n\n[Target]\nType=regular-file\nPath=/empty\nMatchPattern=kindling_@v\n"
        );
    }
}
