//! `roster.toml`: the cluster's nodes, clients and admins. Names, keys and TLS certificates must be unique (S-3.20).
//!
//! `[voting]` sets the failures that a quorum tolerates: `faulty` malicious nodes, plus `restored` nodes that have lost
//! votes in a restore from backup. Each `[[earlier]]` entry records a previous set of voting nodes, so that their
//! quorum certificates can still be verified.

use super::admins::{AdminToml, Admins};
use super::parse::{self, NAME_FORM, Source, valid_name};
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::boot::BootCertCache;
use tally_domain::dsse::VerifyingKey;
use tally_domain::quorum::{Quorum, Tolerance};
use tally_domain::roster::{EarlierRoster, NodeRole, Roster, RosterClient, RosterNode};
use tally_domain::{ClientId, ClusterId, KeyName, NodeName, Tenant};
use toml::Spanned;

const KEY_FORM: &str = "`ed25519:` and 64 hex digits, or `p256:` and a compressed point in 66 hex digits";

const PUBLIC_KEY: &str = "public key";

/// Longest host name (RFC 1035) with a colon and a port.
const ADDRESS_MAX_BYTES: usize = 253 + 6;

/// The maximum number of voter changes in a cluster's lifetime: one a month for twenty years. It is bounded because a
/// forged quorum certificate is checked against each earlier set of voters.
pub const EARLIER_MAX: usize = 256;

/// The file as written, with the positions of its values.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RosterToml {
    cluster: Spanned<String>,
    /// Groups that may have no client yet.
    #[serde(default)]
    groups: Vec<Spanned<String>>,
    #[serde(default)]
    pub node: Vec<Spanned<NodeToml>>,
    #[serde(default)]
    earlier: Vec<Spanned<EarlierToml>>,
    #[serde(default)]
    client: Vec<ClientToml>,
    pub voting: Option<Spanned<VotingToml>>,
    #[serde(default)]
    admin: Vec<AdminToml>,
    /// The number of admins who must sign the next bundle.
    admins_needed: Option<Spanned<usize>>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VotingToml {
    pub faulty: Spanned<u8>,
    pub restored: Spanned<u8>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct EarlierToml {
    faulty: u8,
    restored: u8,
    /// Identity keys by the nodes' names.
    signers: BTreeMap<Spanned<String>, Spanned<String>>,
    #[serde(default)]
    witnesses: BTreeMap<Spanned<String>, Spanned<String>>,
    #[serde(default)]
    keys_lost: Vec<Spanned<String>>,
}

/// The contents of `roster.toml`.
pub(crate) struct RosterFile {
    pub(crate) roster: Roster,
    /// Every group that a rule can name: those of clients and those of the top-level `groups`.
    pub(crate) groups: BTreeSet<String>,
    pub(crate) admins: Admins,
    /// Every public key in its printed form. Nobody else may reuse one of them.
    pub(crate) keys: BTreeSet<String>,
}

/// One `[[node]]` table as written.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeToml {
    pub name: Spanned<String>,
    pub role: Spanned<String>,
    pub address: Spanned<String>,
    pub identity: Spanned<String>,
    pub tls_spki_sha256: Spanned<String>,
    pub next_tls_spki_sha256: Option<Spanned<String>>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ClientToml {
    id: Spanned<String>,
    tenant: Spanned<String>,
    intent_key: Spanned<String>,
    tls_spki_sha256: Vec<Spanned<String>>,
    #[serde(default)]
    groups: Vec<Spanned<String>>,
}

/// Reads the text of a `roster.toml` without the rest of its bundle.
///
/// # Errors
/// [`BundleError`].
pub fn read_roster(text: &str) -> Result<Roster, BundleError> {
    load(super::ROSTER, text).map(|loaded| loaded.roster)
}

pub(crate) fn load(file: &str, text: &str) -> Result<RosterFile, BundleError> {
    let rows: RosterToml = parse::toml(file, text)?;
    let mut reader = Reader { source: Source { file, text }, seen: BTreeSet::new() };
    let cluster = reader.name(&rows.cluster, "cluster", |s| ClusterId::parse(s).ok())?;
    let nodes = rows.node.iter().map(|n| reader.node(n.get_ref())).collect::<Result<Vec<_>, _>>()?;
    let clients = rows.client.iter().map(|c| reader.client(c)).collect::<Result<Vec<_>, _>>()?;
    let declared_groups =
        rows.groups.iter().map(|g| reader.name(g, "group", valid_name)).collect::<Result<Vec<_>, _>>()?;
    let groups = clients.iter().flat_map(|c| c.groups.iter().cloned()).chain(declared_groups).collect();
    let tolerance = reader.tolerance(rows.voting.as_ref(), &nodes)?;
    if let Some(row) = rows.earlier.get(EARLIER_MAX) {
        let message = format!(
            "a roster can have at most {EARLIER_MAX} `[[earlier]]` entries, so the voters cannot change again; \
             keep the present nodes, and move to a new cluster"
        );
        return Err(reader.source.error(row, Problem::Toml { message }));
    }
    let earlier = rows.earlier.iter().map(|row| reader.earlier(row.get_ref(), &cluster)).collect::<Result<_, _>>()?;
    let needed = rows.admins_needed.as_ref();
    let admins = Admins::load(&Source { file, text }, &rows.admin, needed, |given| reader.key(given))?;
    let keys = reader.seen.into_iter().filter(|(what, _)| *what == PUBLIC_KEY).map(|(_, key)| key).collect();
    Ok(RosterFile {
        roster: Roster { cluster, nodes, clients, tolerance, earlier, boot_cache: BootCertCache::default() },
        groups,
        admins,
        keys,
    })
}

struct Reader<'a> {
    source: Source<'a>,
    seen: BTreeSet<(&'static str, String)>,
}

impl Reader<'_> {
    fn node(&mut self, row: &NodeToml) -> Result<RosterNode, BundleError> {
        Ok(RosterNode {
            name: {
                self.check_unique("node", &row.name, row.name.get_ref())?;
                self.name(&row.name, "node name", |s| NodeName::parse(s).ok())?
            },
            role: self.source.value(&row.role, "role", "`signer` or `witness`", NodeRole::parse)?,
            address: self.source.value(&row.address, "address", "host:port", host_and_port)?,
            identity: self.key(&row.identity)?,
            tls_spki_sha256: self.spki(&row.tls_spki_sha256)?,
            next_tls_spki_sha256: row.next_tls_spki_sha256.as_ref().map(|key| self.spki(key)).transpose()?,
        })
    }

    fn earlier(&self, row: &EarlierToml, cluster: &ClusterId) -> Result<EarlierRoster, BundleError> {
        // Names and keys may repeat across entries, but not within one.
        let mut reader = Reader { source: Source { ..self.source }, seen: BTreeSet::new() };
        let mut nodes = Vec::new();
        for (role, table) in [(NodeRole::Signer, &row.signers), (NodeRole::Witness, &row.witnesses)] {
            for (name, identity) in table {
                reader.check_unique("node", name, name.get_ref())?;
                let name = reader.name(name, "node name", |s| NodeName::parse(s).ok())?;
                nodes.push(RosterNode::voter(name, role, reader.key(identity)?));
            }
        }
        let tolerance = Tolerance { faulty: row.faulty, restored: row.restored };
        let keys_lost = row.keys_lost.iter().map(|key| self.name(key, "key", |s| KeyName::parse(s).ok()));
        Ok(EarlierRoster {
            roster: Roster::from_voters(cluster.clone(), nodes, tolerance),
            keys_lost: keys_lost.collect::<Result<_, _>>()?,
        })
    }

    /// Reads the fault tolerance of voting. Rejects a tolerance that no quorum of these nodes can provide, because no
    /// key with a limit could then sign.
    fn tolerance(&self, row: Option<&Spanned<VotingToml>>, nodes: &[RosterNode]) -> Result<Tolerance, BundleError> {
        let signers = nodes.iter().filter(|n| n.role == NodeRole::Signer).count();
        let Some(row) = row else { return Ok(Tolerance::default_for(signers, nodes.len())) };
        let faulty = *row.get_ref().faulty.get_ref();
        let restored = *row.get_ref().restored.get_ref();
        let tolerance = Tolerance { faulty, restored };
        if Quorum::new(nodes.iter().map(|n| n.name.clone()).collect(), tolerance).spare_voters().is_some() {
            return Ok(tolerance);
        }
        let given = format!("faulty = {faulty}, restored = {restored}");
        let want = "the sum must be less than the number of nodes";
        Err(self.source.error(row, Problem::Value { what: "tolerance", given, want }))
    }

    fn client(&mut self, row: &ClientToml) -> Result<RosterClient, BundleError> {
        Ok(RosterClient {
            id: {
                self.check_unique("client", &row.id, row.id.get_ref())?;
                self.name(&row.id, "client", |s| ClientId::parse(s).ok())?
            },
            tenant: self.name(&row.tenant, "tenant", |s| Tenant::parse(s).ok())?,
            intent_key: self.key(&row.intent_key)?,
            tls_spki_sha256: row.tls_spki_sha256.iter().map(|s| self.spki(s)).collect::<Result<_, _>>()?,
            groups: row.groups.iter().map(|g| self.name(g, "group", valid_name)).collect::<Result<_, _>>()?,
            operators: Vec::new(),
        })
    }

    fn name<T>(
        &self,
        given: &Spanned<String>,
        what: &'static str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, BundleError> {
        self.source.value(given, what, NAME_FORM, read)
    }

    fn key(&mut self, given: &Spanned<String>) -> Result<VerifyingKey, BundleError> {
        let key = self.source.value(given, PUBLIC_KEY, KEY_FORM, |s| VerifyingKey::parse(s).ok())?;
        // Compare keys in their canonical printed form.
        self.check_unique(PUBLIC_KEY, given, &key.to_string())?;
        Ok(key)
    }

    fn spki(&mut self, given: &Spanned<String>) -> Result<String, BundleError> {
        let spki = self.source.value(given, "SHA-256", "64 hex digits", |s| {
            (s.len() == 64 && s.bytes().all(|b| b.is_ascii_hexdigit())).then(|| s.to_ascii_lowercase())
        })?;
        self.check_unique("TLS certificate", given, &spki)?;
        Ok(spki)
    }

    fn check_unique(&mut self, what: &'static str, at: &Spanned<String>, value: &str) -> Result<(), BundleError> {
        if self.seen.insert((what, value.to_owned())) {
            return Ok(());
        }
        Err(self.source.error(at, Problem::Duplicate { what, value: value.into() }))
    }
}

fn host_and_port(text: &str) -> Option<String> {
    let (host, port) = text.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    let plain = host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b':' | b'[' | b']'));
    (!host.is_empty() && plain && port != 0 && text.len() <= ADDRESS_MAX_BYTES).then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_history_of_voters_is_refused_with_the_way_out() {
        let entry = "[[earlier]]\nfaulty = 0\nrestored = 0\nsigners = {}\n";
        let read = |entries| read_roster(&format!("cluster = \"prod\"\n{}", entry.repeat(entries)));
        assert_eq!(read(EARLIER_MAX).unwrap().earlier.len(), EARLIER_MAX);
        assert!(read(EARLIER_MAX + 1).unwrap_err().to_string().contains("move to a new cluster"));
    }
}
