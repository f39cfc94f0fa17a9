//! Implements `kindling-slot`, which manages the inactive slot (one of the two A/B root partitions). In the node
//! image, `kindling-slot` is a symbolic link to `kindling`.

use std::env;
use std::ffi::OsString;
use std::path::Path;

use clap::builder::NonEmptyStringValueParser;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};

use crate::system::slots::{self, Error, Outcome, Platform, Source, Status};
use host::Host;
use host::linux::Linux;
use model::error::{CliError, CliResult, Exit};

pub const NAME: &str = "kindling-slot";

const NOTES: &str = "\
`update` and `stage` refuse an image that is older than the running image.
They do nothing if the image has the same version as the running image.

An update from a URL must have a signature (SHA256SUMS.gpg) from a key in /etc/systemd/import-pubring.gpg.
To skip the signature check, set the environment variable SIGNED=no. Only the server's TLS certificate is then
verified, so the URL must start with https://.

Exit codes:
  0      success
  1      failure
  2      invalid command line
  128+N  signal N killed a command that writes the slot
`run` returns the exit code of PROGRAM.";

/// Manage the inactive slot: the A/B root partition that this node did not boot from
#[derive(Parser)]
#[command(name = NAME, bin_name = NAME, after_help = NOTES, disable_help_subcommand = true)]
enum Command {
    /// Show both slots and the boot loader's entries
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Stage a new image and select it for the next boot; the node rolls back if it is not Ready within three boots
    Update(SourceArg),
    /// Copy the newest image from the directory FROM to the inactive slot, without making it bootable
    Stage(SourceArg),
    /// Select the staged version for the next boot
    Arm,
    /// Check that a slot contains VERSION and that the boot loader has an entry for it
    Has(VersionArg),
    /// Roll back to VERSION on the next boot
    Back(VersionArg),
    /// Mount the inactive slot read-only with dm-verity, and print the mount point
    Mount,
    /// Run a program from the inactive slot, without rebooting into that slot
    #[command(after_help = "Example:\n  kindling-slot run kubeadm upgrade apply v1.37.4")]
    Run {
        /// The name of a program in the inactive slot's /usr/bin, followed by the program's arguments
        // The program and its arguments share one list, so that clap interprets nothing after the program's name,
        // not even `--help` or `--`.
        #[arg(value_name = "PROGRAM", required = true, trailing_var_arg = true)]
        command_line: Vec<OsString>,
    },
    /// Unmount the inactive slot
    Unmount,
}

#[derive(clap::Args)]
struct SourceArg {
    /// The path or URL of the `update` directory that `kindling image build --update` creates
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    from: String,
    /// Skip the check of a directory, because the agent has verified each file during its download
    #[arg(long, hide = true)]
    verified: bool,
}

#[derive(clap::Args)]
struct VersionArg {
    /// An image version, without the prefix `kindling_`
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    version: String,
}

/// Whether this process was started as `kindling-slot`.
pub fn is_invoked() -> bool {
    env::args_os().next().is_some_and(|program| Path::new(&program).file_name() == Some(NAME.as_ref()))
}

pub fn main() -> CliResult {
    let command = match parse(env::args_os()) {
        Ok(command) => command,
        Err(error) => {
            // clap also returns the text of --help as an error.
            let _ = error.print();
            return Ok(if error.use_stderr() { Exit::Usage } else { Exit::Done });
        }
    };
    let Err(error) = run(&Linux::default(), command) else { return Ok(Exit::Done) };
    let exit = error.signal().and_then(|signal| u8::try_from(signal).ok()).map_or(Exit::Failed, Exit::Killed);
    Err(CliError::new(exit, error.to_string(), error.remedy()))
}

fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Command, clap::Error> {
    match Command::try_parse_from(args)? {
        // Check here instead of in a clap value parser, which would also reject empty arguments to the program.
        Command::Run { command_line } if command_line[0].is_empty() => {
            Err(Command::command().error(ErrorKind::InvalidValue, "PROGRAM must not be empty"))
        }
        command => Ok(command),
    }
}

fn run(host: &dyn Host, command: Command) -> Result<(), Error> {
    let platform = || Platform::detect(host);
    match command {
        Command::Status { json: false } => slots::list(host, platform()?, &|line| println!("{line}"))?,
        Command::Status { json: true } => {
            let status = Status::read(host, platform()?)?;
            println!(
                "{}",
                serde_json::to_string_pretty(&status).expect("the slot status should serialize to JSON")
            );
        }
        Command::Update(source) => {
            if stage(host, &source)? == Outcome::Staged {
                slots::arm(host, platform()?)?;
            }
        }
        Command::Stage(source) => _ = stage(host, &source)?,
        Command::Arm => slots::arm(host, platform()?)?,
        Command::Has(VersionArg { version }) => slots::check_available(host, platform()?, &version)?,
        Command::Back(VersionArg { version }) => slots::roll_back(host, platform()?, &version)?,
        Command::Mount => println!("{}", slots::mount(host, platform()?)?),
        Command::Run { command_line } => {
            match slots::exec(host, platform()?, &command_line[0], &command_line[1..])? {}
        }
        Command::Unmount => slots::unmount(host)?,
    }
    Ok(())
}

fn stage(host: &dyn Host, SourceArg { from, verified }: &SourceArg) -> Result<Outcome, Error> {
    let source = Source::new(host, from, &env::var_os("SIGNED").unwrap_or_default().to_string_lossy())?;
    if !verified {
        source.verify(host)?;
    }
    let report = |message: &str| println!("{NAME}: {message}");
    let outcome = slots::stage(host, Platform::detect(host)?, &source, &report)?;
    if let Outcome::AlreadyRunning(version) = &outcome {
        report(&format!("version {version} is already running; both slots are unchanged"));
    }
    Ok(outcome)
}
