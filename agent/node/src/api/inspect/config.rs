//! Shows the role file without its secrets.

use serde_json::{Value, json};

use host::error::StepError;
use host::{Host, read_text};
use model::paths::ROLE_FILE;
use model::role::RoleFile;
use model::text::input::Source;

pub fn masked(host: &dyn Host) -> Result<Value, StepError> {
    // Only a valid file is shown, because an unknown key could hold a secret.
    let parsed =
        read_text(host, ROLE_FILE)?.and_then(|text| RoleFile::parse(Source::new(ROLE_FILE, text)).ok());
    let (file, _) = parsed.ok_or_else(|| {
        StepError::permanent(
            "the role file is missing or invalid",
            "run `kindling node status NODE` to see its errors",
        )
    })?;
    let mut value = json!(RoleFile { token_expires: None, ..file });
    hide_secrets(&mut value);
    Ok(value)
}

fn hide_secrets(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(hide_secrets),
        Value::Object(fields) => {
            for (key, value) in fields {
                if ["token", "password", "_key", "encoded"].iter().any(|suffix| key.ends_with(suffix)) {
                    *value = "***".into();
                } else {
                    hide_secrets(value);
                }
            }
        }
        _ => {}
    }
}
