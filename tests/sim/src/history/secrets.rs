//! Checks the use of secrets that exist only in memory: presignatures (I16) and pairings (I17). It reads only the
//! messages that honest nodes send, never their state.

use super::{History, NodeAttempt};
use crate::byzantine::{Message, read};
use crate::ecdsa::{Part, locate, nonce_point};
use crate::node::SessionKey;
use crate::packet::Body;
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, NodeName};
use tally_mpc::fault::FailedCheck;
use tally_mpc::{Check, Fault};
use tally_signer::session::{Failure, SessionError};

type PairingId = [u8; 32];

/// The uses so far.
#[derive(Default)]
pub(super) struct SecretUses {
    /// The attempt for which a node has revealed each seed and each nonce point.
    openings: BTreeMap<(NodeName, Vec<u8>), NodeAttempt>,
    /// For each session of the native engine at a node, the pairing with each peer. It is known from round 1 on.
    sessions: BTreeMap<(NodeName, SessionKey), BTreeMap<NodeName, PairingId>>,
    /// Each pairing that a node has used, and the event that has ended it.
    pairings: BTreeMap<(NodeName, PairingId), Option<&'static str>>,
    /// A hash chain over all session messages.
    transcript: Option<Digest>,
}

impl History {
    /// A digest of every byte that honest nodes have sent in sessions, in order.
    pub fn transcript(&self) -> Option<Digest> {
        self.secret_uses.transcript
    }

    /// Whether this session of a node signs, rather than fills a pool.
    pub(crate) fn is_signing(&self, node: &NodeName, session: SessionKey) -> bool {
        self.session_attempts.contains_key(&(node.clone(), session))
    }

    /// Checks a packet that leaves an honest node.
    pub(crate) fn check_secret_uses(&mut self, from: &NodeName, to: &NodeName, body: &Body) {
        if let Body::Session { key, bytes } = body {
            let before = self.secret_uses.transcript.unwrap_or(Digest([0; 32]));
            self.secret_uses.transcript = Some(TaggedHash::new("sim").field(&before.0).field(bytes).finish());
            self.check_message(&(from.clone(), *key), to, read(bytes).expect("an honest message"));
        }
    }

    fn check_message(&mut self, session: &(NodeName, SessionKey), to: &NodeName, message: Message) {
        let attempt = self.session_attempts.get(session).cloned();
        // At its hello, a session has one-time material only if that comes from the pool.
        let pooled_attempt = attempt.as_ref().filter(|_| self.materials.contains_key(session));
        match (message, pooled_attempt) {
            (Message::Hello { nonce, .. }, Some(attempt)) => self.check_opening(attempt, &nonce, &[]),
            (Message::EcdsaHello { nonce, attachment, .. }, Some(attempt)) => {
                self.check_opening(attempt, &nonce, &attachment);
            }
            (Message::EcdsaHello { .. } | Message::EcdsaCommitments { .. }, _) => {
                self.secret_uses.sessions.entry(session.clone()).or_default();
            }
            (Message::Protocol { bytes, .. }, _) => {
                let Some(pairings) = self.secret_uses.sessions.get_mut(session) else { return };
                let (part, body) = locate(&bytes);
                if part == Part::Extension {
                    pairings.insert(to.clone(), *bytes[body..].first_chunk().expect("the ID of a pairing"));
                }
                if let Some(id) = pairings.get(to).copied() {
                    self.check_pairing(&session.0, id, "sends a message");
                }
                if let (Part::Product, Some(attempt)) = (part, &attempt) {
                    self.check_revealed_once(attempt, nonce_point(&bytes).expect("an opening"));
                }
            }
            _ => {}
        }
    }

    /// Checks the opening of a presignature from the pool.
    pub(super) fn check_opening(&mut self, attempt: &NodeAttempt, seed: &[u8], nonce_opening: &[u8]) {
        self.check_revealed_once(attempt, seed);
        if let Some(point) = nonce_point(nonce_opening) {
            self.count("opening of a hidden nonce point");
            self.check_revealed_once(attempt, point);
        }
    }

    /// I16: a node opens a presignature for only one attempt of one request, even if no partial signature follows.
    fn check_revealed_once(&mut self, attempt: &NodeAttempt, value: &[u8]) {
        let node = &attempt.0;
        if self.secret_uses.openings.entry((node.clone(), value.to_vec())).or_insert_with(|| attempt.clone()) != attempt
        {
            self.record_violation(format!("I16: {node} opens one presignature for two attempts"));
        }
    }

    /// I17: a node does not use a pairing that has ended.
    fn check_pairing(&mut self, node: &NodeName, id: PairingId, action: &str) {
        match self.secret_uses.pairings.get(&(node.clone(), id)).copied() {
            Some(Some(end)) => self.record_violation(format!("I17: {node} {action} under a pairing from before {end}")),
            Some(None) => {}
            None => {
                self.count("pairing at a node");
                self.secret_uses.pairings.insert((node.clone(), id), None);
            }
        }
    }

    /// Notes a session's failure. A failed check ends the session's pairing with the culprit.
    pub(crate) fn record_failed_check(
        &mut self,
        node: &NodeName,
        session: SessionKey,
        error: &SessionError,
        failure: &Failure,
    ) {
        let SessionError::Fault(Fault::Malicious { what: FailedCheck::Ecdsa(check), .. }) = error else { return };
        let pairings = self.secret_uses.sessions.get(&(node.clone(), session));
        let Some(id) = pairings.and_then(|pairings| pairings.get(&failure.culprits[0])).copied() else { return };
        // The verdict on an extension depends on the pairing's secret, so even a refusal is a use.
        if *check == Check::Extension {
            self.check_pairing(node, id, "checks an extension");
        }
        self.secret_uses.pairings.insert((node.clone(), id), Some("a failed check"));
    }

    /// Notes an event that ends all pairings of a node.
    pub(crate) fn end_pairings(&mut self, node: &NodeName, event: &'static str) {
        for (_, end) in self.secret_uses.pairings.iter_mut().filter(|((owner, _), _)| owner == node) {
            end.get_or_insert(event);
        }
    }
}
