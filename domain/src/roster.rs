//! The roster: all nodes with their identity keys, and all clients with their intent keys. It is part of the policy
//! bundle.

use crate::boot::Believed;
use crate::cancel::{BadCancellation, CANCELLATION_TYPE, Cancellation};
use crate::dsse::{Envelope, VerifyingKey};
use crate::ids::{ClientId, ClusterId, KeyName, NodeName, Tenant};
use crate::intent::{self, Action, BadIntent, Intent};
use crate::passkey::Passkey;
use crate::quorum::{Quorum, Tolerance};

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
    /// How many faulty voters a quorum's certificate withstands.
    pub tolerance: Tolerance,
    /// The voters before each change of them, oldest first.
    pub earlier: Vec<Earlier>,
    /// Boot certificates that have been verified.
    pub boots: Believed,
}

/// The voters of an earlier time. What they signed still verifies ([`Roster::open_past`]); they vote for nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Earlier {
    /// As [`Roster::voters`] gives them.
    pub roster: Roster,
    /// Keys that the admins gave up when these voters changed.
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
    /// The role's word in configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Signer => "signer",
            Self::Witness => "witness",
        }
    }

    /// Reads the word.
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Signer, Self::Witness].into_iter().find(|role| role.as_str() == word)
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
    /// The same of a second key that it may use, while its TLS key is being renewed.
    pub next_tls_spki_sha256: Option<String>,
}

impl RosterNode {
    /// A node as far as its signatures go: without address and TLS key.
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
    /// The passkeys of the persons who operate it. They stop things in its name: they freeze, veto and cancel.
    pub operators: Vec<Passkey>,
}

impl RosterClient {
    /// Opens an intent of this client.
    ///
    /// # Errors
    /// As [`Intent::open`].
    pub fn open_intent(&self, envelope: &Envelope) -> Result<Intent, BadIntent> {
        if !self.is_by_operator(envelope, intent::PAYLOAD_TYPE) {
            return Intent::open(envelope, &self.intent_key);
        }
        // A page can have a passkey sign anything, so nothing but a stop counts.
        Intent::claimed_client(envelope)?;
        let intent = Intent::read_unverified(envelope)?;
        if matches!(intent.action, Action::Freeze | Action::VetoPolicy) {
            Ok(intent)
        } else {
            Err(BadIntent::Signature)
        }
    }

    /// Opens a cancellation of this client.
    ///
    /// # Errors
    /// As [`Cancellation::open`].
    pub fn open_cancellation(&self, envelope: &Envelope) -> Result<Cancellation, BadCancellation> {
        match self.is_by_operator(envelope, CANCELLATION_TYPE) {
            true => Cancellation::read_checked(envelope),
            false => Cancellation::open(envelope, &self.intent_key),
        }
    }

    fn is_by_operator(&self, envelope: &Envelope, payload_type: &str) -> bool {
        self.operators.iter().any(|passkey| passkey.has_signed(envelope, payload_type))
    }
}

impl Roster {
    /// A roster of voters alone, sorted by name.
    pub fn of_voters(cluster: ClusterId, mut nodes: Vec<RosterNode>, tolerance: Tolerance) -> Self {
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        Self { cluster, nodes, clients: Vec::new(), tolerance, earlier: Vec::new(), boots: Believed::default() }
    }

    /// The part that certificates are checked with: names, roles, identity keys and tolerance.
    pub fn voters(&self) -> Self {
        let nodes = self.nodes.iter().map(|n| RosterNode::voter(n.name.clone(), n.role, n.identity.clone()));
        Self::of_voters(self.cluster.clone(), nodes.collect(), self.tolerance)
    }

    /// The next roster, with other voters and with this one's in its history.
    pub fn followed_by(&self, nodes: Vec<RosterNode>, tolerance: Tolerance) -> Self {
        let mut next = Self { nodes, tolerance, ..self.clone() };
        next.earlier.push(Earlier { roster: self.voters(), keys_lost: Vec::new() });
        next
    }

    /// This roster and all before it, newest first.
    pub fn history(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.earlier.iter().rev().map(|earlier| &earlier.roster))
    }

    /// Opens something that was signed once, with the newest roster that it verifies under. Never for a vote that is
    /// being counted: whoever has the keys of discarded machines can sign for the past at any time.
    ///
    /// # Errors
    /// What `open` says of the present roster.
    pub fn open_past<'a, T, E>(&'a self, open: impl Fn(&'a Self) -> Result<T, E>) -> Result<T, E> {
        open(self).or_else(|error| self.history().skip(1).find_map(|roster| open(roster).ok()).ok_or(error))
    }

    /// The most nodes that a certificate of this cluster could ever do without.
    pub fn most_spare(&self) -> usize {
        self.history().filter_map(|roster| Quorum::of(roster).spare()).max().unwrap_or(0)
    }

    /// The most nodes that this cluster has ever had, and so the most statements in a certificate.
    pub fn most_nodes(&self) -> usize {
        self.history().map(|roster| roster.nodes.len()).max().unwrap_or(0)
    }

    /// Whether it has a node of this name with this identity key.
    pub fn has_machine(&self, node: &RosterNode) -> bool {
        self.node(&node.name).is_some_and(|own| own.identity == node.identity)
    }

    /// The node of that name.
    pub fn node(&self, name: &NodeName) -> Option<&RosterNode> {
        self.nodes.iter().find(|n| n.name == *name)
    }

    /// The client of that id.
    pub fn client(&self, id: &ClientId) -> Option<&RosterClient> {
        self.clients.iter().find(|c| c.id == *id)
    }

    /// How many nodes make a majority. A majority gives a key in an HSM its name, and lifts freezes.
    pub fn majority(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    /// Nodes that hold shares, in the order of the file. The first is party 1 of a new key.
    pub fn signers(&self) -> impl Iterator<Item = &RosterNode> {
        self.nodes.iter().filter(|n| n.role == NodeRole::Signer)
    }
}
