//! What the reconciler builds from its configuration, and builds again on SIGHUP.

use crate::config::{ChainConfig, Config};
use crate::freeze::Freezer;
use crate::guard::Guard;
use crate::logs::Logs;
use crate::tenants::Tenants;
use crate::{state, triggers};
use anyhow::Context as _;
use std::collections::BTreeMap;
use std::path::Path;
use tally_chain_rpc::EndpointConfig;
use tally_cli_support::clock::now;
use tally_cli_support::{bundle, profile};
use tally_client::Client;
use tally_domain::{Digest, SinkName, UnixMillis};
use tally_reload::{Part, Watched, unchanged};
use tally_service::webhook::Webhook;
use tokio::runtime::Handle;

pub(crate) struct Settings {
    pub(crate) config: Config,
    pub(crate) auditor: Client,
    pub(crate) tenants: Tenants,
    /// By CAIP-2 name. Each gets a new version when the files of its endpoints have changed and are valid.
    pub(crate) chains: BTreeMap<String, Watched<ChainConfig>>,
    pub(crate) webhooks: BTreeMap<SinkName, Watched<Webhook>>,
    trusted_bundle: Digest,
}

impl Settings {
    /// Reads the configuration and all files that it names, without contacting anyone.
    pub(crate) fn load(path: &Path, runtime: &Handle) -> anyhow::Result<Self> {
        let config = Config::load(path)?;
        let auditor = profile::client(&config.auditor)?;
        let tenants = Tenants::load(&config.profiles, &auditor.profile().cluster, runtime.clone())?;
        let trusted_bundle = bundle::read::load(&config.bundle)?.bundle.digest();
        let mut chains = BTreeMap::new();
        for chain in &config.chains {
            chains.insert(chain.id.clone(), watch(chain.clone()).with_context(|| format!("chain {}", chain.id))?);
        }
        let webhooks = config.webhooks.iter().map(|webhook| Ok((webhook.name.clone(), webhook.clone().watch()?)));
        let webhooks = webhooks.collect::<anyhow::Result<_>>()?;
        Ok(Self { config, auditor, tenants, chains, webhooks, trusted_bundle })
    }

    /// Loads the settings that are to replace these.
    pub(crate) async fn successor(&self, path: &Path) -> anyhow::Result<Self> {
        let new = Self::load(path, &self.tenants.runtime)?;
        unchanged("`state`", &self.config.state, &new.config.state)?;
        unchanged("`monitor_listen`", self.config.monitor_listen, new.config.monitor_listen)?;
        unchanged("the trusted `bundle`", self.trusted_bundle, new.trusted_bundle)?;
        unchanged("the list of chains", Vec::from_iter(self.chains.keys()), Vec::from_iter(new.chains.keys()))?;
        unchanged("the number of `profiles`", self.tenants.clients.len(), new.tenants.clients.len())?;
        self.auditor.check_successor(&new.auditor).await.context("`auditor`")?;
        for (old, new) in self.tenants.clients.values().zip(new.tenants.clients.values()) {
            old.check_successor(new).await.context("`profiles`")?;
        }
        Ok(new)
    }

    pub(crate) fn parts(&self) -> Vec<Part> {
        let clients =
            self.tenants.clients.iter().map(|(tenant, client)| Part::client(format!("tenant {tenant}"), client));
        let chains = self.chains.iter().map(|(id, chain)| chain.part(format!("`rpc` of {id}")));
        let webhooks = self.webhooks.iter().map(|(name, webhook)| webhook.part(format!("webhook {name}")));
        clients.chain([Part::client("`auditor`", &self.auditor)]).chain(chains).chain(webhooks).collect()
    }

    /// Opens a guard that continues from the state file. No other guard may be at work meanwhile.
    pub(crate) fn open_guard(&self, state_file: &Path, is_dry_run: bool) -> anyhow::Result<Guard> {
        let Self { config, auditor, tenants, .. } = self;
        let db = state::connect(state_file)?;
        let watched: Vec<_> = config.keys.iter().cloned().collect();
        let logs =
            Logs::open(&db, auditor.clone(), tenants.runtime.clone(), &config.bundle, &watched, state::record_fault)?;
        // A dry run shows what the trigger would have done in the past.
        let armed_since =
            triggers::arm_denials(&db, config.triggers.denials, if is_dry_run { UnixMillis(0) } else { now() })?;
        let freezer = Freezer::new(tenants.clone(), is_dry_run);
        Ok(Guard::new(db, logs, config.triggers, freezer, watched, armed_since))
    }
}

fn watch(chain: ChainConfig) -> anyhow::Result<Watched<ChainConfig>> {
    let files = chain.endpoints.iter().flat_map(EndpointConfig::files).collect();
    Watched::new(files, move || {
        chain.open_endpoints()?;
        Ok(chain.clone())
    })
}
