//! Reports when TLS certificates expire, for `GetStatus` and the metrics.

use crate::api::visibility::Visibility;
use crate::clock::now;
use crate::node::Node;
use tally_domain::UnixMillis;
use tally_domain::health::CERTIFICATE_WARNING_MS;
use tally_domain::roster::RosterClient;
use tally_proto::v1;

/// The certificate expiry times visible to a caller: those of all nodes, and upcoming ones of its own tenant's clients.
pub fn expiries(node: &Node, visibility: &Visibility) -> Vec<v1::CertificateEnd> {
    let expiry = |holder: &str, name: String, at: UnixMillis| v1::CertificateEnd {
        whose: holder.into(),
        name,
        not_after_ms: at.0,
    };
    let own = node.tls.expiry();
    let warning_horizon = now().plus(CERTIFICATE_WARNING_MS);
    let visible = client_expiries(node)
        .into_iter()
        .filter(|(client, at)| *at <= warning_horizon && visibility.sees_tenant(Some(&client.tenant)));
    let mut all = vec![expiry("node", String::new(), own.own), expiry("authority", String::new(), own.authority)];
    all.extend(peer_expiries(node).into_iter().map(|(name, at)| expiry("peer", name, at)));
    all.extend(visible.map(|(client, at)| expiry("client", client.id.to_string(), at)));
    all.sort_by(|a, b| (a.not_after_ms, &a.name).cmp(&(b.not_after_ms, &b.name)));
    all
}

/// The earliest expiry among the certificates with which each peer is connected to this node.
pub fn peer_expiries(node: &Node) -> Vec<(String, UnixMillis)> {
    let bundle = node.bundle();
    node.connections
        .certificates
        .earliest_expiries(|caller| Some(caller.node_ignoring_expiry(bundle.roster())?.name.to_string()))
}

fn client_expiries(node: &Node) -> Vec<(RosterClient, UnixMillis)> {
    let bundle = node.bundle();
    node.connections.certificates.earliest_expiries(|caller| caller.client_ignoring_expiry(bundle.roster()).cloned())
}

/// The earliest expiry of each kind of certificate, for metrics. `None` if no connection has presented one.
pub fn earliest_expiries(node: &Node) -> [(&'static str, Option<UnixMillis>); 4] {
    let own = node.tls.expiry();
    [
        ("node", Some(own.own)),
        ("authority", Some(own.authority)),
        ("peer", peer_expiries(node).into_iter().map(|(_, at)| at).min()),
        ("client", client_expiries(node).into_iter().map(|(_, at)| at).min()),
    ]
}
