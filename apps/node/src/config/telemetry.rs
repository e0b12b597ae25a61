//! `[metrics]` and `[traces]`: the node's monitoring.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::net::SocketAddr;

/// Metrics for Prometheus.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Metrics {
    /// The IP address and port to listen on. The endpoint has no TLS, so use an address that only the collector can
    /// reach.
    #[serde(deserialize_with = "super::address::read")]
    pub listen: SocketAddr,
    /// Additional host names by which the collector may address the node. The host of `listen`, the node's name and its
    /// host in the roster are always accepted.
    #[serde(default, deserialize_with = "hosts")]
    pub hosts: Vec<String>,
}

/// Reads host names without scheme or port.
fn hosts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let hosts = Vec::<String>::deserialize(from)?;
    let is_name = |host: &str| !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    match hosts.iter().find(|host| !is_name(host)) {
        None => Ok(hosts),
        Some(bad) => Err(D::Error::custom(format!(
            "`{bad}` is not a valid host name: `hosts` under [metrics] must be names without scheme and port, such \
             as \"node-1.internal\""
        ))),
    }
}

/// Traces over OTLP.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Traces {
    /// The collector's gRPC endpoint, as `http://host:port`. The connection has no TLS, so use a local collector that
    /// forwards the traces.
    pub endpoint: Endpoint,
    /// The fraction of requests to trace, from 0 to 1. The default is 1. A request that already belongs to a trace
    /// follows the caller's sampling decision.
    /// The name `share` is also accepted.
    #[serde(default, alias = "share")]
    pub sample_ratio: SampleRatio,
}

/// An endpoint in the form `http://host:port`.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct Endpoint(pub String);

impl TryFrom<String> for Endpoint {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let uri = text.parse::<http::Uri>().ok();
        let is_endpoint = uri.is_some_and(|uri| uri.scheme_str() == Some("http") && uri.port().is_some());
        if is_endpoint {
            Ok(Self(text))
        } else {
            Err("`traces.endpoint` must be a collector's address, as `http://host:port`")
        }
    }
}

/// A number from 0 to 1.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "f64")]
pub struct SampleRatio(pub f64);

impl Default for SampleRatio {
    fn default() -> Self {
        Self(1.0)
    }
}

impl TryFrom<f64> for SampleRatio {
    type Error = &'static str;

    fn try_from(ratio: f64) -> Result<Self, Self::Error> {
        if (0.0..=1.0).contains(&ratio) {
            Ok(Self(ratio))
        } else {
            Err("`traces.sample_ratio` must be a number from 0 to 1")
        }
    }
}
