//! The folder of a development cluster, for commands that act as its CA and its admins, and its short time lock.

use super::files::{ADMINS, CLUSTER};
use anyhow::Context as _;
use std::path::{Path, PathBuf};
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::UsageError;
use tally_cli_support::{authority, disk, input};
use tally_domain::ClusterId;
use tally_domain::time::parse_duration_ms;

/// The longest time lock that a person waits for at a terminal.
pub const SHORT_TIME_LOCK_MAX_MS: u64 = 60_000;

/// The setting under `[policy]` in `node.toml` that caps the time lock. A node in production refuses it.
const DELAY_MAX: &str = "delay_max";

/// A folder that `tally dev init` has written.
pub struct LocalCluster {
    dir: PathBuf,
}

impl LocalCluster {
    /// The development cluster in whose folder a profile is, if any.
    pub fn of_profile(profile: &Path, cluster: &ClusterId) -> Option<Self> {
        let dir = profile.canonicalize().ok()?.parent()?.parent()?.to_owned();
        let is_development = settings(&node_configs(&dir).next()?)?.get("mode")?.as_str()? == "development";
        let local = Self { dir };
        let has_keys = local.dir.join(authority::KEY).exists() && local.admin_keys().all(|key| key.exists());
        (cluster.as_str() == CLUSTER && is_development && has_keys).then_some(local)
    }

    /// The folder, which is also that of the CA.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The key files of as many admins as must sign a bundle.
    pub fn admin_keys(&self) -> impl Iterator<Item = PathBuf> {
        ADMINS.iter().take(2).map(|name| self.dir.join(format!("client/admins/{name}.key")))
    }

    /// Fails unless every node has a short time lock. It cannot be shortened for a bundle that is already proposed.
    pub fn check_short_time_lock(&self) -> Result<(), UsageError> {
        let time_lock = |config: &Path| parse_duration_ms(settings(config)?.get("policy")?.get(DELAY_MAX)?.as_str()?);
        if node_configs(&self.dir).all(|config| time_lock(&config).is_some_and(|ms| ms <= SHORT_TIME_LOCK_MAX_MS)) {
            return Ok(());
        }
        Err(UsageError(format!(
            "this development cluster's time lock is too long to wait for; stop the cluster, and start it with: \
             tally dev up --dir {} --time-lock 5s",
            shell_quote(&self.dir)
        )))
    }
}

/// Caps the time lock in every node's configuration. The nodes read it when they start.
pub(super) fn set_time_lock(dir: &Path, ms: u64) -> anyhow::Result<()> {
    let setting = format!("{DELAY_MAX} = \"{}s\"", ms.div_ceil(1_000));
    for config in node_configs(dir) {
        let text = input::text(&config)?;
        let mut lines: Vec<_> = text.lines().filter(|line| !line.trim_start().starts_with(DELAY_MAX)).collect();
        let section = lines.iter().position(|line| line.trim_start().starts_with("[policy]"));
        lines.insert(section.with_context(|| format!("{} has no [policy]", config.display()))? + 1, &setting);
        disk::replace(&config, lines.join("\n") + "\n")?;
    }
    Ok(())
}

pub(super) fn node_configs(dir: &Path) -> impl Iterator<Item = PathBuf> {
    (1..).map(|i| dir.join(format!("node-{i}/node.toml"))).take_while(|config| config.exists())
}

fn settings(config: &Path) -> Option<toml::Table> {
    input::text(config).ok()?.parse().ok()
}
