//! Requests for new shares of a threshold key. The public key and its addresses do not change.

use super::end::KeyFacts;
use crate::base::ids::{Epoch, NodeName, PartyIndex};
use crate::base::threshold::Threshold;
use crate::request::intent::Action;
use crate::request::intent::decode_canonical;
use crate::request::reason::{Reason, Refusal};
use prost::Message as _;
use std::collections::BTreeSet;
use std::fmt;
use tally_formats::ShareChangeBody;

/// Deprecated name of [`ShareChangeParams`].
pub use self::ShareChangeParams as ShareOrder;

/// The operation that creates new shares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareChange {
    /// Replace the shares of the current holders, who all still have theirs.
    Refresh,
    /// Replace the shares of the current holders, including the listed nodes, which have lost theirs.
    Repair(BTreeSet<NodeName>),
    /// Change the holders or the threshold.
    Reshare {
        /// Signers needed.
        t: u32,
        /// The new holders.
        nodes: BTreeSet<NodeName>,
    },
}

impl ShareChange {
    /// The actions that create new shares.
    pub const ACTIONS: [Action; 3] = [Action::RefreshKey, Action::RepairKey, Action::ReshareKey];

    /// The action that asks for it.
    pub fn action(&self) -> Action {
        match self {
            Self::Refresh => Action::RefreshKey,
            Self::Repair(_) => Action::RepairKey,
            Self::Reshare { .. } => Action::ReshareKey,
        }
    }

    /// The verb in commands and summaries.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Refresh => "refresh",
            Self::Repair(_) => "repair",
            Self::Reshare { .. } => "reshare",
        }
    }

    /// The nodes that are repaired.
    pub fn repaired(&self) -> Vec<NodeName> {
        match self {
            Self::Repair(nodes) => nodes.iter().cloned().collect(),
            Self::Refresh | Self::Reshare { .. } => Vec::new(),
        }
    }

    /// Returns the share holders after the change.
    ///
    /// # Errors
    /// `PARAMETER_RANGE` for an impossible threshold.
    pub fn after(&self, before: &Holders) -> Result<Holders, Refusal> {
        let Self::Reshare { t, nodes } = self else { return Ok(before.clone()) };
        let threshold = Threshold::new(*t, u32::try_from(nodes.len()).unwrap_or(u32::MAX)).map_err(|error| {
            Refusal::new(Reason::ParameterRange).with("field", "threshold").with("detail", error.to_string())
        })?;
        Ok(Holders { threshold, nodes: nodes.iter().cloned().collect() })
    }
}

/// The content of an intent that asks for new shares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareChangeParams {
    /// The epoch that the client last saw. Of two requests from the same epoch, only one is carried out.
    pub from: Epoch,
    pub change: ShareChange,
}

impl ShareChangeParams {
    /// The canonical bytes; names ascend.
    pub fn to_bytes(&self) -> Vec<u8> {
        let (t, nodes) = match &self.change {
            ShareChange::Refresh => (0, None),
            ShareChange::Repair(nodes) => (0, Some(nodes)),
            ShareChange::Reshare { t, nodes } => (*t, Some(nodes)),
        };
        ShareChangeBody { from: self.from.0, t, nodes: nodes.into_iter().flatten().map(ToString::to_string).collect() }
            .encode_to_vec()
    }

    /// Decodes the canonical request parameters for `action`.
    ///
    /// # Errors
    /// `MALFORMED`.
    pub fn from_bytes(action: Action, bytes: &[u8]) -> Result<Self, Refusal> {
        let read = || {
            let ShareChangeBody { from, t, nodes } = decode_canonical(bytes).ok()?;
            let nodes: BTreeSet<_> = nodes.iter().map(|node| NodeName::parse(node).ok()).collect::<Option<_>>()?;
            let change = match action {
                Action::RefreshKey => ShareChange::Refresh,
                Action::RepairKey if (1..usize::from(PartyIndex::MAX)).contains(&nodes.len()) => {
                    ShareChange::Repair(nodes)
                }
                Action::ReshareKey => ShareChange::Reshare { t, nodes },
                _ => return None,
            };
            Some(Self { from: Epoch(from), change })
        };

        // Encoding the result again refuses repeated or unsorted names, and fields that this action does not use.
        read().filter(|params| params.to_bytes() == bytes).ok_or_else(|| Refusal::malformed("content"))
    }
}

/// The nodes that hold the shares of one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holders {
    pub threshold: Threshold,
    /// The holders, ordered by party index.
    pub nodes: Vec<NodeName>,
}

impl Holders {
    /// The holders listed in a key record.
    pub fn from_record(record: &super::KeyRecord) -> Self {
        Self { threshold: record.threshold, nodes: record.participants.clone() }
    }
}

impl fmt::Display for Holders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.threshold.t(), join_names(&self.nodes))
    }
}

/// Names with commas between them.
pub fn join_names<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    nodes.into_iter().map(NodeName::as_str).collect::<Vec<_>>().join(",")
}

/// A change of shares, as presented to policy rules and approvers.
#[derive(Debug, Clone)]
pub struct ChangeFacts {
    pub params: ShareChangeParams,
    /// The key before the change.
    pub key: KeyFacts,
    /// The current share holders.
    pub before: Holders,
    /// The share holders after the change.
    pub after: Holders,
}

/// Approvers sign this text, so it changes only with a new edition.
impl fmt::Display for ChangeFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { params, key, before, after } = self;
        write!(f, "{key}\nsigners in epoch {}: {before}\nsigners afterwards: {after}", params.from.0)?;
        params
            .change
            .repaired()
            .iter()
            .try_for_each(|node| write!(f, "\n{node} gets a share without showing its old one"))
    }
}
