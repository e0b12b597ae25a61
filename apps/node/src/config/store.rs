//! `[store]`: replicas of this node on PostgreSQL (docs/operate/replicas.md).

use anyhow::ensure;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::net::SocketAddr;
use std::path::PathBuf;
use tally_replica::SynchronousCommit;

/// The database that a node's replicas share.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Store {
    /// The database engine. The only value is `postgres`.
    pub engine: Engine,
    /// A file with the database URL and password, readable only by its owner.
    pub url_file: PathBuf,
    /// The certificate authority for the database's certificate. It is required unless the database is on this machine.
    pub ca: Option<PathBuf>,
    /// The host and port at which the other replicas reach this replica's `listen` address.
    pub advertise: String,
    /// A second address for clients. At this address, a follower handles calls itself where it can, instead of
    /// forwarding them to the owner.
    #[serde(default, deserialize_with = "address")]
    pub direct_listen: Option<SocketAddr>,
    /// The weakest `synchronous_commit` setting of the server that the node accepts: `local`, `remote_write`, `on` (the
    /// default) or `remote_apply`.
    #[serde(default = "on", deserialize_with = "commit")]
    pub synchronous_commit: SynchronousCommit,
    /// Whether the server must have a synchronous standby. The default is `true`.
    #[serde(default = "yes")]
    pub synchronous_standby: bool,
}

/// The database engine. A node that uses only SQLite needs no `[store]`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
}

fn on() -> SynchronousCommit {
    SynchronousCommit::On
}

fn yes() -> bool {
    true
}

fn address<'de, D: Deserializer<'de>>(from: D) -> Result<Option<SocketAddr>, D::Error> {
    super::address::read(from).map(Some)
}

fn commit<'de, D: Deserializer<'de>>(from: D) -> Result<SynchronousCommit, D::Error> {
    let read = SynchronousCommit::parse(&String::deserialize(from)?).filter(|read| *read != SynchronousCommit::Off);
    read.ok_or_else(|| {
        D::Error::custom("`synchronous_commit` must be \"local\", \"remote_write\", \"on\" or \"remote_apply\"")
    })
}

impl Store {
    /// The host of `advertise`.
    pub fn host(&self) -> &str {
        self.advertise.rsplit_once(':').map_or("", |(host, _)| host)
    }

    pub(super) fn check(&self, node_listen: SocketAddr) -> anyhow::Result<()> {
        // Reject a URL in place of the path here, because later errors print the path and would reveal the password.
        let file = self.url_file.to_string_lossy();
        ensure!(
            !file.contains("://") && !file.contains("password="),
            "[store] `url_file` must name a file with the URL, not the URL itself"
        );
        let parsed = self.advertise.parse::<http::uri::Authority>().ok().filter(|_| !self.advertise.contains('@'));
        ensure!(
            parsed.is_some_and(|parsed| parsed.port_u16().is_some_and(|port| port != 0))
                && !["", "0.0.0.0", "[::]"].contains(&self.host()),
            "[store] `advertise` must be this replica's own host and port, such as \"10.0.0.11:7101\""
        );
        ensure!(
            self.direct_listen != Some(node_listen),
            "[store] `direct_listen` is the node's own address; give it a port of its own"
        );
        Ok(())
    }

    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        std::iter::once(&mut self.url_file).chain(&mut self.ca)
    }
}
