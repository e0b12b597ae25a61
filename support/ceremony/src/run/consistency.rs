//! Checks a step's outcome against the script and against the outcomes of the other steps.

use super::{Run, Task};
use crate::record::{HexDigest, Outcome};
use crate::script::{StepType, describe_spec};
use crate::{Invalid, require};
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::key::KeyRecord;
use tally_domain::{KeySpec, NodeName, RequestId};

/// The bytes of a request ID that come from the opening record. The other four distinguish a step's attempts.
const BOUND_ID_BYTES: usize = 12;

impl Run {
    /// The ID for a request of this run. It shows that the request was made after the opening record.
    pub fn request_id(&self, kind: StepType, attempt: [u8; 4]) -> RequestId {
        let hash = TaggedHash::new("tally/v1/ceremony-request").field(self.opening.digest.as_bytes());
        let hash = hash.field(kind.as_str().as_bytes()).finish();
        let mut id = [0; 16];
        let bytes = hash.0.into_iter().take(BOUND_ID_BYTES).chain(attempt);
        id.iter_mut().zip(bytes).for_each(|(to, byte)| *to = byte);
        RequestId(id)
    }

    /// Whether a request of this run created or imported the key.
    pub fn has_added(&self, key: &KeyRecord) -> bool {
        let Some(attempt) = key.request_id.0.last_chunk::<4>() else { return false };
        let kind = if key.imported { StepType::ImportKey } else { StepType::CreateKey };
        self.script.has(kind) && key.name == self.opening.body.key && key.request_id == self.request_id(kind, *attempt)
    }

    /// The IDs of the one-time keys that the operators have signed.
    pub fn one_time_keys(&self) -> BTreeMap<NodeName, HexDigest> {
        let signed = self.outcomes().filter_map(|(node, outcome)| match outcome {
            Outcome::OneTimeKey { id } => Some((node?.clone(), *id)),
            _ => None,
        });
        signed.collect()
    }

    /// Checks that a task's outcome contradicts neither the script nor a finished task.
    ///
    /// # Errors
    /// [`Invalid`].
    pub fn check_outcome(&self, task: &Task, outcome: &Outcome) -> Result<(), Invalid> {
        for (node, other) in self.outcomes() {
            check_pair((task.seat.node.as_ref(), outcome), (node, other))?;
        }
        match outcome {
            Outcome::Program { sha256 } => require!(
                self.script.tallyd.is_empty() || self.script.tallyd.contains(sha256),
                "the program has the digest {sha256}, which the script does not list in `tallyd`"
            ),
            Outcome::RecoveryKey { shares_needed: Some(needed), .. } => self.check_custodians(task, *needed)?,
            Outcome::ImportRequest { one_time_keys } => {
                let nodes = &self.opening.body.nodes;
                let is_complete =
                    one_time_keys.len() == nodes.len() && nodes.iter().all(|node| one_time_keys.contains_key(node));
                require!(is_complete, "the request is for other nodes than the opening record names");
            }
            Outcome::Split { one_time_keys, .. } => require!(
                *one_time_keys == self.one_time_keys(),
                "the shares are encrypted to other one-time keys than the operators signed; do not send the file"
            ),
            Outcome::Key { record } => self.check_key(&record.0)?,
            Outcome::Drill { files, .. } => require!(!files.is_empty(), "the drill decrypted no share of the key"),
            Outcome::Trial { signature } => require!(
                self.key().is_some_and(|key| tally_chains::trial::verify(key, &self.opening.body.run.0, &signature.0)),
                "the trial signature does not verify under the key"
            ),
            _ => {}
        }
        Ok(())
    }

    /// The drill cannot be skipped, so a run with too few custodians must stop before it makes a key.
    fn check_custodians(&self, task: &Task, needed: u8) -> Result<(), Invalid> {
        let Some(step) = self.script.steps.iter().find(|step| step.kind == StepType::RecoveryShare) else {
            return Ok(());
        };
        let present = self.seats.iter().filter(|seat| seat.role == step.role && seat.node == task.seat.node).count();
        require!(
            present >= usize::from(needed),
            "the recovery key needs {needed} recovery shares, but the run has only {present} in the role `{}` for this \
             node, so its drill cannot succeed. Abort the run, and open one with a participant for each recovery share",
            step.role
        );
        Ok(())
    }

    fn check_key(&self, key: &KeyRecord) -> Result<(), Invalid> {
        let opening = &self.opening.body;
        require!(
            key.cluster == opening.cluster && key.tenant == opening.tenant && key.name == opening.key,
            "the key is not the one that the opening record names"
        );
        let spec = KeySpec { scheme: key.scheme, threshold: key.threshold, purpose: key.purpose };
        require!(
            spec == self.script.key,
            "the key is {}, but the script is for {}",
            describe_spec(spec),
            self.script.describe_key()
        );
        require!(
            key.participants.iter().all(|node| opening.nodes.contains(node)),
            "the key is on other nodes than the opening record names"
        );
        require!(!self.script.adds_key() || self.has_added(key), "the key {} was not made by this run", key.name);
        let is_other_wallet = self.outcomes().any(|(_, outcome)| match outcome {
            Outcome::Split { public_key, chain_code, .. } => {
                public_key.0 != key.public_key || chain_code.0 != key.chain_code
            }
            _ => false,
        });
        require!(!is_other_wallet, "the key is not the one that was split");
        Ok(())
    }
}

type AtNode<'a> = (Option<&'a NodeName>, &'a Outcome);

fn check_pair((node, outcome): AtNode<'_>, (other_node, other): AtNode<'_>) -> Result<(), Invalid> {
    if let (Some(own), Some(theirs), Some(other_name)) = (outcome.recovery_key(), other.recovery_key(), other_node) {
        if node == other_node {
            require!(own == theirs, "it is for the recovery key {own}, but another step has {theirs} for {other_name}");
        } else {
            require!(own != theirs, "its recovery key is that of {other_name}, and each node needs its own");
        }
    }
    match (outcome, other) {
        (Outcome::RecoveryShare { number, .. }, Outcome::RecoveryShare { number: theirs, .. }) => {
            require!(node != other_node || number != theirs, "another custodian has recovery share {number}");
        }
        (Outcome::OneTimeKey { id }, Outcome::ImportRequest { one_time_keys }) => require!(
            node.and_then(|node| one_time_keys.get(node)) == Some(id),
            "the import request has another one-time key; the node has restarted, or the request was changed"
        ),
        _ => {}
    }
    Ok(())
}
