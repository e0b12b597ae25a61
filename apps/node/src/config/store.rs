//! `[store]`: replicas of this node on PostgreSQL (docs/operate/replicas.md).

use super::TlsVerify;
use anyhow::ensure;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::net::SocketAddr;
use std::num::NonZeroU8;
use std::path::PathBuf;
use std::time::Duration;
use tally_domain::time::parse_duration;
use tally_store_replica::{DEFAULT_LEASE, LEASE_RANGE, SynchronousCommit};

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
    /// A client certificate, for a database that requires one.
    pub cert: Option<PathBuf>,
    /// The private key of `cert`.
    pub key: Option<PathBuf>,
    /// The name that the database's certificate must contain, if it is not the host in the URL.
    pub server_name: Option<String>,
    /// `full` (the default) checks the authority and the name of the database's certificate. `ca` checks only the
    /// authority; use it only if that authority signs for no other server.
    #[serde(default)]
    pub verify: TlsVerify,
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
    /// Whether the server must have `full_page_writes` on. The default is `true`. Set it to `false` only for storage
    /// that prevents partial page writes, such as ZFS.
    #[serde(default = "yes")]
    pub full_page_writes: bool,
    /// How long this replica stays the owner without writing to the database, from `5s` to `10m`. The default is `10s`.
    /// A longer lease outlasts a database failover, but delays the takeover after a crash.
    #[serde(default = "default_lease", deserialize_with = "lease")]
    pub lease: Duration,
    /// The number of replicas that you run, including the owner. Further replicas that have stopped are forgotten. By
    /// default, a stopped replica is reported until it returns.
    pub replicas: Option<NonZeroU8>,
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

fn default_lease() -> Duration {
    DEFAULT_LEASE
}

fn lease<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let lease = parse_duration(&String::deserialize(from)?).map(|seconds| Duration::from_secs(seconds.into()));
    lease
        .filter(|lease| LEASE_RANGE.contains(lease))
        .ok_or_else(|| D::Error::custom("`lease` under [store] must be from \"5s\" to \"10m\", such as \"45s\""))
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
        std::iter::once(&mut self.url_file).chain(&mut self.ca).chain(&mut self.cert).chain(&mut self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::Store;

    #[test]
    fn lease_is_ten_seconds_by_default_and_bounded() {
        let seconds = |line: &str| {
            let text = format!("engine = 'postgres'\nurl_file = 'u'\nadvertise = 'a:1'\n{line}");
            toml::from_str::<Store>(&text).map(|store| store.lease.as_secs())
        };
        assert_eq!(["", "lease = '5s'", "lease = '10m'"].map(|line| seconds(line).unwrap()), [10, 5, 600]);
        for wrong in ["0s", "4s", "601s", "-5s", "soon", ""] {
            assert!(seconds(&format!("lease = '{wrong}'")).unwrap_err().to_string().contains("from \"5s\""), "{wrong}");
        }
    }
}
