//! The provider's configuration file. docs/integrate/risk-providers.md describes each setting.

use anyhow::ensure;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::{ClientId, KeyName, RiskProviderName};
use tally_risk::Settings;
use tally_service::secrets::TlsFiles;
use tally_service::webhook::WebhookConfig;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) name: RiskProviderName,
    pub(crate) key: PathBuf,
    pub(crate) settings: PathBuf,
    pub(crate) state: PathBuf,
    pub(crate) bundle: PathBuf,
    pub(crate) auditor: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) monitor_listen: Option<SocketAddr>,
    pub(crate) tls: Option<TlsFiles>,
    #[serde(default, rename = "caller")]
    pub(crate) callers: Vec<CallerConfig>,
    pub(crate) webhook: Option<WebhookConfig>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CallerConfig {
    pub(crate) client: ClientId,
    pub(crate) token_file: PathBuf,
    pub(crate) keys: Vec<KeyName>,
}

impl Config {
    /// Reads the file. The paths in it are relative to its directory.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let parsed = Self::parse(&input::text(path)?, path.parent().unwrap_or(Path::new("")));
        Ok(parsed.map_err(|error| UsageError(format!("{}: {error:#}", path.display())))?)
    }

    fn parse(text: &str, folder: &Path) -> anyhow::Result<Self> {
        let mut config: Self = toml::from_str(text).map_err(|error| tally_service::syntax_error(text, &error))?;
        ensure!(!config.keys().is_empty(), "nobody may ask; add a [[caller]] with `client`, `token_file` and `keys`");
        ensure!(
            config.tls.is_some() || config.listen.ip().is_loopback(),
            "plain HTTP is allowed only on a loopback address; add a [tls] table with `cert` and `key`"
        );
        let own = [&mut config.key, &mut config.settings, &mut config.state, &mut config.bundle, &mut config.auditor];
        let tls = config.tls.iter_mut().flat_map(|tls| [&mut tls.cert, &mut tls.key]);
        let tokens = config.callers.iter_mut().map(|caller| &mut caller.token_file);
        tls.chain(tokens).chain(own).for_each(|file| *file = folder.join(&*file));
        config.webhook.iter_mut().for_each(|webhook| webhook.resolve(folder));
        Ok(config)
    }

    /// The keys of all callers, each once.
    pub(crate) fn keys(&self) -> Vec<KeyName> {
        let keys: BTreeSet<_> = self.callers.iter().flat_map(|caller| &caller.keys).collect();
        keys.into_iter().cloned().collect()
    }
}

pub fn read_settings(path: &Path) -> anyhow::Result<Settings> {
    Ok(Settings::parse(&input::text(path)?).map_err(|error| UsageError(format!("{}: {error}", path.display())))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> String {
        let page = std::fs::read_to_string(tally_checkout::path("docs/integrate/risk-providers.md")).unwrap();
        page.split("```")
            .filter_map(|part| part.strip_prefix("toml"))
            .find(|toml| toml.contains("[[caller]]"))
            .unwrap()
            .into()
    }

    #[test]
    fn the_manuals_example_is_valid_and_its_paths_are_relative_to_the_file() {
        let config = Config::parse(&example(), Path::new("/etc/risk")).unwrap();
        assert_eq!(config.callers[0].token_file, Path::new("/etc/risk/payouts.token"));
    }

    #[test]
    fn mistakes_are_named_without_quoting_a_secret() {
        for (right, wrong, expected) in [
            ("127.0.0.1:8300", "0.0.0.0:8300", "only on a loopback address"),
            ("[\"hot\"]", "[]", "nobody may ask"),
            ("token_file = \"payouts.token\"", "token = \"hunter2\"", "unknown field `token`"),
        ] {
            let error = Config::parse(&example().replace(right, wrong), Path::new("")).err().unwrap().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
