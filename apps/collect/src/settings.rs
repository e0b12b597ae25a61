//! What the collector builds from its configuration, and builds again on SIGHUP.

use crate::config::Config;
use crate::site::Site;
use crate::vault;
use std::path::Path;
use tally_client::{Client, Profile};
use tally_reload::{Part, Watched, tls, unchanged};

pub struct Settings {
    pub config: Config,
    pub site: Site,
    pub client: Client,
    pub tls: Option<Watched<tls::Listener>>,
}

impl Settings {
    /// Reads the configuration and all files that it names, without contacting a node.
    pub fn load(path: &Path) -> anyhow::Result<Self> {
        let config = Config::load(path)?;
        let tls = config.tls.as_ref().map(|files| tls::Listener::watch(&files.cert, &files.key)).transpose()?;
        let client = Client::new(Profile::load(&config.profile)?)?;
        vault::check_profile(&client)?;
        Ok(Self { site: Site::new(&config), config, client, tls })
    }

    /// Loads the settings that are to replace these.
    pub async fn successor(&self, path: &Path) -> anyhow::Result<Self> {
        let new = Self::load(path)?;
        unchanged("`listen`", self.config.listen, new.config.listen)?;
        unchanged("`monitor_listen`", self.config.monitor_listen, new.config.monitor_listen)?;
        unchanged("whether [tls] is set", self.tls.is_some(), new.tls.is_some())?;
        if let (Some(old), Some(new)) = (&self.tls, &new.tls) {
            old.get().check_successor(&new.get())?;
        }
        self.client.check_successor(&new.client).await?;
        Ok(new)
    }

    pub fn parts(&self) -> Vec<Part> {
        let mut parts = vec![Part::client("the collector", &self.client)];
        parts.extend(self.tls.as_ref().map(|tls| tls.part("[tls]")));
        parts
    }
}
