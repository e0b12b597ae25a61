//! `[console]`: the page at which persons approve, look up and report.

use super::Mode;
use anyhow::{bail, ensure};
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The console. Its name and its persons are in the bundle.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Console {
    /// Address and port to listen on, other than the node's own.
    #[serde(deserialize_with = "super::address::read")]
    pub listen: SocketAddr,
    /// A certificate that the persons' browsers trust, with its chain, in PEM. Without one it listens on this machine
    /// only: for development, or behind a proxy.
    pub cert: Option<PathBuf>,
    /// Its private key, readable by its owner only.
    pub key: Option<PathBuf>,
    /// The `rp_id` for which persons make passkeys while the bundle has no page of this node yet.
    pub rp_id: Option<String>,
    /// A folder of keys with which the node itself signs for whoever opens the page. For development only.
    pub trial_keys: Option<PathBuf>,
}

impl Console {
    pub(super) fn check(&self, own: SocketAddr, mode: Mode) -> anyhow::Result<()> {
        let is_local = self.listen.ip().is_loopback();
        ensure!(
            self.listen != own || own.port() == 0,
            "[console] `listen` is the node's own address; give the page a port of its own"
        );
        ensure!(self.cert.is_some() == self.key.is_some(), "[console] needs both `cert` and `key`, or neither");
        ensure!(self.cert.is_some() || is_local, "[console] needs `cert` and `key`, unless it listens on 127.0.0.1");
        if self.trial_keys.is_some() && (mode != Mode::Development || !is_local) {
            bail!(
                "[console] `trial_keys` lets anybody who opens the page approve: remove it. It is for `mode = \"development\"` \
                 on 127.0.0.1"
            );
        }
        Ok(())
    }

    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.cert, &mut self.key, &mut self.trial_keys].into_iter().flatten()
    }
}
