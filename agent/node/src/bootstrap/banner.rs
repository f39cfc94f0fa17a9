//! Writes the login banner, which shows the node's name, role and bootstrap status.
//!
//! agetty(8) prints /run/issue.d above the console's login prompt. pam_motd(8) prints /run/motd.d after an SSH login.

use std::path::Path;

use host::{Command, Host};
use model::image::Image;
use model::role::NodeSpec;
use model::status::{State, Status};
use model::text::hidden::shown;

const BANNER_FILES: [&str; 2] = ["/run/issue.d/kindling.issue", "/run/motd.d/kindling"];
const RUNNING: &str = "bootstrap in progress";

/// Updates the login banner to show the node's name and role, and that bootstrap is in progress.
pub fn running(host: &dyn Host, spec: &NodeSpec, image: Option<&Image>) {
    show(host, &format!("{} ({}): {RUNNING}", spec.name, spec.role_name()), image);
}

/// Updates the login banner with the result of the bootstrap run. After a failure, the banner includes the cause and
/// the remedy.
pub fn finished(host: &dyn Host, status: &Status) {
    let role = if status.role.is_empty() { String::new() } else { format!(" ({})", status.role) };
    let state = match (&status.failure, status.state) {
        (Some(failure), _) => format!(
            "FAILED in step {}: {}\n  remedy: {}",
            failure.step,
            shown(&failure.cause),
            shown(&failure.remedy)
        ),
        (None, State::Done) => "up".to_owned(),
        (None, _) => RUNNING.to_owned(),
    };
    let state =
        status.warnings.iter().fold(state, |text, warning| format!("{text}\n  {}", warning.as_warning()));
    show(host, &format!("{}{role}: {state}", status.node), status.image.as_ref());
}

/// Writes the login banner files. A write error is only logged, because the banner's information is also in the
/// journal.
fn show(host: &dyn Host, state: &str, image: Option<&Image>) {
    let text = text(state, image);
    for path in BANNER_FILES {
        // agetty treats a backslash as the start of an escape sequence.
        let text = if path.ends_with(".issue") { text.replace('\\', "\\\\") } else { text.clone() };
        if let Err(error) = host.write(Path::new(path), text.as_bytes(), 0o644) {
            log::warn!("cannot update the login banner {path}: {error}");
        }
    }
    // Redraw the open login prompts. Ignore errors: if no getty runs, there is no prompt to redraw.
    let _ = host.run(&Command::new("agetty", ["--reload"]));
}

fn text(state: &str, image: Option<&Image>) -> String {
    let image = image.map(|image| format!("  image {}\n", image.version)).unwrap_or_default();
    format!(
        "\nKindling: {state}\n{image}  on the workstation, run `kindling node status NODE --steps` to list the bootstrap steps, or `kindling node logs NODE` to read the logs\n\n"
    )
}
