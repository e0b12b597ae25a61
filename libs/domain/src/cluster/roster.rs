//! The roster: all nodes with their identity keys, and all clients with their intent keys. It is part of the policy
//! bundle.

use crate::base::ids::{ClientId, ClusterId, KeyName, NodeName, Tenant};
use crate::cluster::boot::BootCertCache;
use crate::cluster::quorum::{Quorum, Tolerance};
use crate::crypto::dsse::{Envelope, VerifyingKey};
use crate::request::cancel::{BadCancellation, CANCELLATION_TYPE, Cancellation};
use crate::request::intent::{self, ActionKind, BadIntent, Intent};
use crate::request::passkey::{Passkey, SignatureWeight};

/// Group whose clients may read logs, which show every tenant's requests, and see rules.
pub const AUDITORS: &str = "auditors";

/// The nodes and clients of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    /// The cluster.
    pub cluster: ClusterId,
    /// All nodes, in the order of the file.
    pub nodes: Vec<RosterNode>,
    /// All clients, in the order of the file.
    pub clients: Vec<RosterClient>,
    /// The number of faulty voters that a quorum certificate tolerates.
    pub tolerance: Tolerance,
    /// The previous sets of voters, oldest first.
    pub earlier: Vec<EarlierRoster>,
    /// Boot certificates that have been verified.
    pub boot_cache: BootCertCache,
}

/// A previous set of voters. Its signatures still verify ([`Roster::verify_with_history`]), but it casts no new votes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierRoster {
    /// The voters, as returned by [`Roster::voters`].
    pub roster: Roster,
    /// Keys that the admins declared lost when this set of voters was replaced.
    pub keys_lost: Vec<KeyName>,
}

/// A node's role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeRole {
    /// Votes and holds shares.
    Signer,
    /// Votes only.
    Witness,
}

impl NodeRole {
    /// The role's name in configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Signer => "signer",
            Self::Witness => "witness",
        }
    }

    /// Parses a role name.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Signer, Self::Witness].into_iter().find(|role| role.as_str() == name)
    }
}

/// A node as all others know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RosterNode {
    /// Its name.
    pub name: NodeName,
    /// Its role.
    pub role: NodeRole,
    /// `host:port` at which it serves.
    pub address: String,
    /// Its HSM identity key.
    pub identity: VerifyingKey,
    /// SHA-256 of the subject public key info of its TLS certificate, in hex.
    pub tls_spki_sha256: String,
    /// The same hash for a second key, which the node may use while its TLS key is being renewed.
    pub next_tls_spki_sha256: Option<String>,
}

impl RosterNode {
    /// Creates an entry that serves only to verify signatures. It has no address or TLS key.
    pub fn voter(name: NodeName, role: NodeRole, identity: VerifyingKey) -> Self {
        Self {
            name,
            role,
            address: String::new(),
            identity,
            tls_spki_sha256: String::new(),
            next_tls_spki_sha256: None,
        }
    }

    /// The hashes of the TLS keys that it may use.
    pub fn tls_keys(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.tls_spki_sha256.as_str()).chain(self.next_tls_spki_sha256.as_deref())
    }

    /// Whether it may use the TLS key with this hash.
    pub fn has_tls_key(&self, spki_sha256: &str) -> bool {
        self.tls_keys().any(|key| key == spki_sha256)
    }
}

/// A client as every node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RosterClient {
    /// Its id.
    pub id: ClientId,
    /// The tenant whose requests it may make.
    pub tenant: Tenant,
    /// The key that signs its intents.
    pub intent_key: VerifyingKey,
    /// SHA-256 of the subject public key info of each TLS certificate that it may connect with, in hex.
    pub tls_spki_sha256: Vec<String>,
    /// Its groups, for policy.
    pub groups: Vec<String>,
    /// The passkeys of the console users who operate this client. They can freeze, veto and cancel on its behalf, and
    /// from edition 3 also unfreeze.
    pub operators: Vec<Passkey>,
}

impl RosterClient {
    /// Verifies and decodes an intent of this client.
    ///
    /// # Errors
    /// As [`Intent::open`].
    pub fn verify_intent(&self, envelope: &Envelope) -> Result<Intent, BadIntent> {
        let Some((passkey, weight)) = self.signing_operator(envelope, intent::PAYLOAD_TYPE) else {
            return Intent::open(envelope, &self.intent_key);
        };
        Intent::claimed_client(envelope)?;
        let intent = Intent::read_unverified(envelope)?;
        // A console can make a passkey sign anything, so one console is enough only for an action that stops something.
        // An unfreeze is permissive, and needs as many consoles as an approval (`docs/adr/0051`).
        let is_accepted = match intent.action_kind() {
            ActionKind::Freeze | ActionKind::VetoPolicy => true,
            ActionKind::Unfreeze => passkey.rules.allows_unfreeze() && weight == SignatureWeight::Full,
            _ => false,
        };
        if is_accepted { Ok(intent) } else { Err(BadIntent::Signature) }
    }

    /// Verifies and decodes a cancellation of this client.
    ///
    /// # Errors
    /// As [`Cancellation::verify`].
    pub fn verify_cancellation(&self, envelope: &Envelope) -> Result<Cancellation, BadCancellation> {
        match self.signing_operator(envelope, CANCELLATION_TYPE) {
            Some(_) => Cancellation::read_unverified(envelope),
            None => Cancellation::verify(envelope, &self.intent_key),
        }
    }

    fn signing_operator(&self, envelope: &Envelope, payload_type: &str) -> Option<(&Passkey, SignatureWeight)> {
        self.operators.iter().find_map(|passkey| Some((passkey, passkey.verify_sole(envelope, payload_type)?)))
    }
}

impl Roster {
    /// A roster of voters alone, sorted by name.
    pub fn from_voters(cluster: ClusterId, mut nodes: Vec<RosterNode>, tolerance: Tolerance) -> Self {
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            cluster,
            nodes,
            clients: Vec::new(),
            tolerance,
            earlier: Vec::new(),
            boot_cache: BootCertCache::default(),
        }
    }

    /// Returns the part needed to verify quorum certificates: names, roles, identity keys and tolerance.
    pub fn voters(&self) -> Self {
        let nodes = self.nodes.iter().map(|n| RosterNode::voter(n.name.clone(), n.role, n.identity.clone()));
        Self::from_voters(self.cluster.clone(), nodes.collect(), self.tolerance)
    }

    /// Returns a successor roster with new voters, and with the current voters added to its history.
    pub fn successor(&self, nodes: Vec<RosterNode>, tolerance: Tolerance) -> Self {
        let mut next = Self { nodes, tolerance, ..self.clone() };
        next.earlier.push(EarlierRoster { roster: self.voters(), keys_lost: Vec::new() });
        next
    }

    /// This roster and all before it, newest first.
    pub fn history(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.earlier.iter().rev().map(|earlier| &earlier.roster))
    }

    /// Verifies historical data against the newest roster under which it is valid. Never use this for a vote that is
    /// being counted: anyone with the keys of decommissioned machines can sign for a past roster at any time.
    ///
    /// # Errors
    /// The error that `verify` returns for the current roster.
    pub fn verify_with_history<'a, T, E>(&'a self, verify: impl Fn(&'a Self) -> Result<T, E>) -> Result<T, E> {
        verify(self).or_else(|error| self.history().skip(1).find_map(|roster| verify(roster).ok()).ok_or(error))
    }

    /// The maximum number of nodes that a quorum certificate could omit, over all of this cluster's rosters.
    pub fn max_spare(&self) -> usize {
        self.history().filter_map(|roster| Quorum::for_roster(roster).spare_voters()).max().unwrap_or(0)
    }

    /// The most nodes that this cluster has ever had, which bounds the number of votes in a quorum certificate.
    pub fn max_nodes(&self) -> usize {
        self.history().map(|roster| roster.nodes.len()).max().unwrap_or(0)
    }

    /// Whether it has a node of this name with this identity key.
    pub fn has_machine(&self, node: &RosterNode) -> bool {
        self.node(&node.name).is_some_and(|listed| listed.identity == node.identity)
    }

    /// The node of that name.
    pub fn node(&self, name: &NodeName) -> Option<&RosterNode> {
        self.nodes.iter().find(|n| n.name == *name)
    }

    /// The client of that id.
    pub fn client(&self, id: &ClientId) -> Option<&RosterClient> {
        self.clients.iter().find(|c| c.id == *id)
    }

    /// The size of a majority, which is required to name an HSM key and to lift freezes.
    pub fn majority(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    /// Nodes that hold shares, in the order of the file. The first is party 1 of a new key.
    pub fn signers(&self) -> impl Iterator<Item = &RosterNode> {
        self.nodes.iter().filter(|n| n.role == NodeRole::Signer)
    }
}
