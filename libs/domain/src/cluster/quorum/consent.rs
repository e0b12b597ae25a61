//! The manual confirmation that each voter's operator gives before the node votes for a membership change. The admins
//! sign the bundle, so neither the admins nor the operators alone can add a machine.

use super::{RosterChange, Tolerance};
use crate::base::ids::NodeName;
use crate::cluster::roster::{NodeRole, Roster, RosterNode};
use crate::crypto::dsse::VerifyingKey;
use std::fmt;
use std::str::FromStr;

/// The assignment of a machine to a node name: `NODE=IDENTITY,TLS_KEY` for a signer, the same with `,witness` for a
/// witness, or `NODE=none`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAssignment {
    pub node: NodeName,
    /// The machine's identity key, the hash of its TLS key, and its role; `None` if the node leaves. The TLS key
    /// protects shares in transit, so confirming only the identity key is not enough.
    pub machine: Option<(VerifyingKey, String, NodeRole)>,
}

/// The reason why a string is not a valid [`NodeAssignment`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadNodeAssignment {
    /// Parts are missing.
    #[error(
        "write NODE=IDENTITY,TLS_SPKI_SHA256 with the values from the node's enrolment file (append `,witness` for a \
         witness), or NODE=none"
    )]
    Form,
    #[error("the part before `=` is not a valid node name; write NODE=IDENTITY,TLS_SPKI_SHA256")]
    Name,
    /// The identity key is invalid.
    #[error(
        "the identity is not `ed25519:` and 64 hex digits or `p256:` and 66 hex digits, or the digits are not a \
         valid public key; copy the identity key from the node's enrolment file"
    )]
    Identity,
    #[error("the part after `,` is not 64 hex digits; copy the TLS key hash from the node's enrolment file")]
    TlsKey,
}

impl FromStr for NodeAssignment {
    type Err = BadNodeAssignment;

    fn from_str(text: &str) -> Result<Self, BadNodeAssignment> {
        let (node, machine) = text.split_once('=').ok_or(BadNodeAssignment::Form)?;
        let node = NodeName::parse(node.trim()).map_err(|_| BadNodeAssignment::Name)?;
        // Keys that were read aloud may be typed in groups, and in upper or lower case.
        let machine = machine.split_whitespace().collect::<String>().to_ascii_lowercase();
        if machine == "none" {
            return Ok(Self { node, machine: None });
        }
        let (identity, tls) = machine.split_once(',').ok_or(BadNodeAssignment::Form)?;
        let identity = VerifyingKey::parse(identity).map_err(|_| BadNodeAssignment::Identity)?;
        let (tls, role) = tls.split_once(',').unwrap_or((tls, NodeRole::Signer.as_str()));
        let role = NodeRole::parse(role).ok_or(BadNodeAssignment::Form)?;
        if tls.len() != 64 || !tls.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(BadNodeAssignment::TlsKey);
        }
        Ok(Self { node, machine: Some((identity, tls.into(), role)) })
    }
}

impl fmt::Display for NodeAssignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.machine {
            Some((identity, tls, NodeRole::Witness)) => write!(f, "{}={identity},{tls},witness", self.node),
            Some((identity, tls, NodeRole::Signer)) => write!(f, "{}={identity},{tls}", self.node),
            None => write!(f, "{}=none", self.node),
        }
    }
}

impl NodeAssignment {
    /// Whether this assignment replaces or removes the node's machine in `roster`.
    pub fn removes_machine(&self, roster: &Roster) -> bool {
        let identity = self.machine.as_ref().map(|(identity, ..)| identity);
        roster.node(&self.node).is_some_and(|node| identity != Some(&node.identity))
    }
}

/// One thing that operators confirm. It is shown as the arguments of `tallyd` that confirm it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Consent {
    /// The assignment of a machine to a node name.
    NodeAssignment(Box<NodeAssignment>),
    /// The fault tolerance of votes.
    Voting(Tolerance),
}

impl fmt::Display for Consent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeAssignment(assignment) => write!(f, "--accept-node {assignment}"),
            Self::Voting(Tolerance { faulty, restored }) => write!(f, "--accept-voting {faulty} {restored}"),
        }
    }
}

/// Returns the operator confirmations that an [allowed](super::check_successor) change needs. Dropping a TLS key needs
/// none.
pub fn consents(before: &Roster, after: &Roster) -> Vec<Consent> {
    let removals = before.nodes.iter().filter(|old| after.node(&old.name).is_none());
    let removals = removals.map(|old| NodeAssignment { node: old.name.clone(), machine: None });
    let assignment_if_changed = |new: &RosterNode| {
        let old = before.node(&new.name);
        let entry_changed =
            old.is_none_or(|old| (&old.identity, old.role, &old.address) != (&new.identity, new.role, &new.address));
        let new_key = new.tls_keys().find(|key| old.is_none_or(|old| !old.has_tls_key(key)));
        let key = new_key.or(entry_changed.then_some(new.tls_spki_sha256.as_str()))?;
        Some(NodeAssignment { node: new.name.clone(), machine: Some((new.identity.clone(), key.into(), new.role)) })
    };
    let assignments = removals
        .chain(after.nodes.iter().filter_map(assignment_if_changed))
        .map(|assignment| Consent::NodeAssignment(Box::new(assignment)));
    assignments.chain(RosterChange::between(before, after).tolerance.map(Consent::Voting)).collect()
}
