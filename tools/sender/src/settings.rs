//! What the sender builds from its configuration, and builds again on SIGHUP.

use crate::chain::Chain;
use crate::config::Config;
use crate::metrics::Observed;
use std::path::Path;
use std::sync::Arc;
use tally_chain_rpc::EndpointConfig;
use tally_cli_support::profile;
use tally_client::Client;
use tally_reload::{Watched, unchanged};

pub(crate) struct Settings {
    pub(crate) config: Arc<Config>,
    pub(crate) chain: Watched<Chain>,
    pub(crate) client: Client,
    pub(crate) observed: Arc<Observed>,
}

impl Settings {
    /// Reads the configuration and all files that it names, without contacting anyone.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let config = Arc::new(Config::load(path)?);
        let files = config.rpc.iter().flat_map(EndpointConfig::files).collect();
        Ok(Self {
            client: profile::client(&config.profile)?,
            config: config.clone(),
            observed: Arc::default(),
            chain: Watched::checked(files, move || Ok(Chain::new(&config)?), |_, new: &Chain| new.check_endpoints())?,
        })
    }

    /// Loads the settings that are to replace these.
    pub(crate) async fn successor(&self, path: &Path) -> anyhow::Result<Self> {
        let new = Self::load(path)?;
        unchanged("`state`", &self.config.state, &new.config.state)?;
        unchanged("`monitor_listen`", self.config.monitor_listen, new.config.monitor_listen)?;
        unchanged("`key`", &self.config.key, &new.config.key)?;
        unchanged("`path`", &self.config.path, &new.config.path)?;
        unchanged("`chain`", self.config.chain_id, new.config.chain_id)?;
        self.client.check_successor(&new.client).await?;
        let chain = new.chain.get();
        tokio::task::spawn_blocking(move || chain.check_endpoints()).await??;
        Ok(Self { observed: self.observed.clone(), ..new })
    }
}
