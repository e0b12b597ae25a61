//! Compares the options of a repeated `init` with the files of the first.

use crate::cert::holder::read_settings;
use serde_json::Value;
use std::path::Path;
use tally_cli_support::output::UsageError;

/// The options of `tally node init`, each with the JSON pointer of its setting in `node.toml`.
pub const NODE_OPTIONS: &[(&str, &str)] = &[
    ("--cluster", "/cluster"),
    ("--name", "/name"),
    ("--listen", "/listen"),
    ("--data-dir", "/data_dir"),
    ("--module", "/hsm/module"),
    ("--hsm-label", "/hsm/token_label"),
    ("--serial", "/hsm/token_serial"),
    ("--pin-file", "/hsm/pin_file"),
    ("--hsm-profile", "/hsm/profile"),
    ("--hsm-level", "/hsm/level"),
    ("--identity-key", "/hsm/identity_key"),
    ("--sealing-key", "/hsm/sealing_key"),
    ("--modifiable-keys", "/hsm/modifiable_keys"),
    ("--env or --softhsm", "/hsm/env"),
    ("--backup-dir", "/recovery/backup_dir"),
];

/// Returns the options whose settings differ between `file` and the text `wanted`. Other settings are ignored.
pub fn differences<'a>(file: &Path, wanted: &str, options: &[(&'a str, &str)]) -> anyhow::Result<Vec<&'a str>> {
    let existing: Value = read_settings(file)?;
    let wanted: Value = toml::from_str(wanted)?;
    let different = options.iter().filter(|(_, setting)| existing.pointer(setting) != wanted.pointer(setting));
    Ok(different.map(|(option, _)| *option).collect())
}

/// Fails if there are any `differences`.
pub fn refuse(dir: &Path, differences: &[&str]) -> Result<(), UsageError> {
    if differences.is_empty() {
        return Ok(());
    }
    Err(UsageError(format!(
        "{} was set up with a different {}, and is never overwritten. Pass options that match its node.toml or \
         profile.toml. Only if it has never joined a cluster, you can empty the directory and start again",
        dir.display(),
        differences.join(", ")
    )))
}
