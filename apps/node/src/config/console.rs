//! `[console]`: the web console for approvals, search and reports.

use super::Mode;
use anyhow::{bail, ensure};
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The web console. The bundle defines its name and its users.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Console {
    /// The IP address and port to listen on. It must differ from the node's own `listen`.
    #[serde(deserialize_with = "super::address::read")]
    pub listen: SocketAddr,
    /// A PEM file with a certificate chain that the users' browsers trust. Without it, `listen` must be a loopback
    /// address, for development or behind a proxy.
    pub cert: Option<PathBuf>,
    /// A file with the certificate's private key, readable only by its owner.
    pub key: Option<PathBuf>,
    /// The WebAuthn relying party ID for which users create passkeys until the bundle lists this node's console.
    pub rp_id: Option<String>,
    /// A directory of keys with which the console signs on behalf of anyone who opens it. For development only.
    pub trial_keys: Option<PathBuf>,
}

impl Console {
    pub(super) fn check(&self, node_listen: SocketAddr, mode: Mode) -> anyhow::Result<()> {
        let is_local = self.listen.ip().is_loopback();
        ensure!(
            self.listen != node_listen || node_listen.port() == 0,
            "[console] `listen` is the same as the node's address; give the console a port of its own"
        );
        ensure!(self.cert.is_some() == self.key.is_some(), "[console] needs both `cert` and `key`, or neither");
        ensure!(self.cert.is_some() || is_local, "[console] needs `cert` and `key`, unless it listens on 127.0.0.1");
        if self.trial_keys.is_some() && (mode != Mode::Development || !is_local) {
            bail!(
                "[console] `trial_keys` lets anybody who opens the console approve: remove it. It is for `mode = \
                 \"development\"` on 127.0.0.1"
            );
        }
        Ok(())
    }

    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.cert, &mut self.key, &mut self.trial_keys].into_iter().flatten()
    }
}
