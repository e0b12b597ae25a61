//! The work on an entry that does not depend on other entries: hashing, decoding and verifying signatures. It takes
//! most of an audit's time, and any number of threads can do it ahead of the walk.
//!
//! The same signature appears in several entries and logs, so recent results are remembered.

use super::finding::Problem;
use super::memo::Memo;
use super::shape;
use super::signature::{self, KeyKind};
use super::trusted::RosterRef;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::{Event, EventBody, LoggedSignature};
use tally_audit::merkle::leaf_hash;
use tally_domain::boot::{BadSignedMessage, SignedMessage};
use tally_domain::digest::TaggedHash;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::key::KeyRecord;
use tally_domain::outcome::Outcome;
use tally_domain::vote::{BadCertificate, QuorumCertificate, VOTE_TYPE, VoteBody};
use tally_domain::{Digest, Incarnation, Intent, KeyName, NodeName, Scheme};

/// The number of remembered results of each kind. It covers the clock skew between logs at thousands of requests a
/// second, and all kinds together take 6 MiB.
const RESULTS_MAX: usize = 14_000;

/// The number of remembered key records. A record takes about a kilobyte.
const KEYS_MAX: usize = 1_024;

/// Prepares entries for [`super::Verifier::apply`].
#[derive(Default)]
pub struct Preparer {
    /// Intents and outcomes whose signatures are valid.
    envelopes: Memo<(), RESULTS_MAX>,
    /// The voter, as an index into the roster, and its incarnation.
    votes: Memo<(usize, Incarnation), RESULTS_MAX>,
    signatures: Memo<KeyKind, RESULTS_MAX>,
    children: Memo<(), RESULTS_MAX>,
    /// A certified record of recently used keys, by the digest of their names.
    keys: Memo<Arc<KeyRecord>, KEYS_MAX>,
}

/// A hashed and decoded entry.
pub struct Prepared {
    pub(super) leaf_hash: Digest,
    /// The event. Signed messages that have been opened may be left out.
    pub(super) event: Result<Event, Problem>,
    /// The entry's bytes, if anything is left out of `event`.
    pub(super) entry: Option<Vec<u8>>,
    /// The bundle whose roster was assumed. The walk verifies the signatures again if another one applies.
    pub(super) roster: Option<Digest>,
    pub(super) opened: Opened,
}

/// The content of an entry whose signatures are valid.
pub(super) enum Opened {
    /// The entry is of another kind, or is invalid. The walk verifies it.
    Nothing,
    /// The logged digest has also been checked.
    Intent(Intent),
    Vote(OpenedVote),
    Certificate(OpenedCertificate),
    Signatures(OpenedSignatures),
}

pub(super) struct OpenedVote {
    pub(super) voter: NodeName,
    pub(super) incarnation: Incarnation,
    pub(super) body: VoteBody,
}

pub(super) struct OpenedCertificate {
    /// In the order of their names.
    pub(super) voters: Vec<NodeName>,
    pub(super) body: VoteBody,
}

pub(super) struct OpenedSignatures {
    pub(super) kind: KeyKind,
    /// A digest of the signatures, their public keys and the signed data. Derivation paths are left out, because
    /// another check reports a wrong path.
    pub(super) digest: Digest,
    /// Whether the public keys are already known to derive from a certified key of the logged name.
    pub(super) is_key_certified: bool,
}

/// Decodes an entry, unless that would take too much memory.
///
/// # Errors
/// The finding for the entry.
pub fn decode_entry(entry: &[u8]) -> Result<Event, Problem> {
    if shape::has_too_many_parts(entry) {
        return Err(Problem::TooManyFields { limit: shape::PARTS_MAX });
    }
    Ok(Event::from_entry(entry)?)
}

impl Preparer {
    /// Prepares an entry. `roster` should be a recent result of [`super::Verifier::roster`] for its log. An outdated
    /// one costs time, but does not change the audit's result.
    pub fn prepare(&self, entry: &[u8], roster: &RosterRef) -> Prepared {
        let mut event = decode_entry(entry);
        let opened = event.as_ref().ok().and_then(|event| self.open(&event.body, roster)).unwrap_or(Opened::Nothing);
        let leaf_hash = leaf_hash(entry);
        let is_stripped = event.as_mut().is_ok_and(|event| strip(event, &opened, roster));
        Prepared { leaf_hash, event, entry: is_stripped.then(|| entry.to_vec()), roster: roster.bundle(), opened }
    }

    fn open(&self, body: &EventBody, roster: &RosterRef) -> Option<Opened> {
        match body {
            EventBody::IntentReceived { envelope, digest, .. } if content_digest(envelope) == *digest => {
                self.intent(envelope, roster).ok().map(Opened::Intent)
            }
            EventBody::Voted { vote } => self.vote(vote, roster).ok().map(Opened::Vote),
            EventBody::Released { certificate, .. } => {
                self.certificate(certificate, roster).ok().map(Opened::Certificate)
            }
            EventBody::Certified { certificate } => home_certificate(certificate, roster).ok().map(Opened::Certificate),
            EventBody::Completed { key, signatures, .. } => self.signatures(key, signatures).map(Opened::Signatures),
            EventBody::OutcomeReported { outcome } => self.outcome(outcome, roster).ok().map(|()| Opened::Nothing),
            _ => None,
        }
    }

    /// Verifies that an intent is signed by a client of its tenant.
    pub(super) fn intent(&self, envelope: &Envelope, roster: &RosterRef) -> Result<Intent, Problem> {
        let inputs = inputs("intent", roster, &envelope.encode_to_vec());
        if self.envelopes.get(&inputs).is_some() {
            return Ok(Intent::read_unverified(envelope)?);
        }
        let client = Intent::claimed_client(envelope)?;
        let roster_client = roster.client(&client).ok_or(Problem::UnknownClient { client: client.clone() })?;
        let intent = roster_client.verify_intent(envelope)?;
        if intent.tenant != roster_client.tenant {
            return Err(Problem::OtherTenant { client });
        }
        self.envelopes.insert(inputs, ());
        Ok(intent)
    }

    /// Verifies that a reported outcome is signed by a client of the request's tenant.
    pub(super) fn outcome(&self, envelope: &Envelope, roster: &RosterRef) -> Result<(), Problem> {
        let verify = || Outcome::verify(envelope, roster).map(drop).ok_or(Problem::Outcome);
        self.envelopes.get_or_try(inputs("outcome", roster, &envelope.encode_to_vec()), verify)
    }

    pub(super) fn vote(&self, vote: &SignedMessage, roster: &RosterRef) -> Result<OpenedVote, BadSignedMessage> {
        let (index, incarnation) = self.votes.get_or_try(inputs("vote", roster, &vote.encode_to_vec()), || {
            let (cert, _) = vote.open(VOTE_TYPE, roster)?;
            let index = roster.nodes.iter().position(|node| node.name == cert.node);
            index.map(|index| (index, cert.incarnation)).ok_or(BadSignedMessage::UnknownNode)
        })?;
        let (voter, signed) = roster.nodes.get(index).zip(vote.signed.as_ref()).ok_or(BadSignedMessage::Malformed)?;
        Ok(OpenedVote { voter: voter.name.clone(), incarnation, body: VoteBody::from_bytes(&signed.payload)? })
    }

    pub(super) fn certificate(
        &self,
        certificate: &QuorumCertificate,
        roster: &RosterRef,
    ) -> Result<OpenedCertificate, BadCertificate> {
        let mut voters = Vec::new();
        let body = certificate.open_with(roster, |vote| {
            let OpenedVote { voter, body, .. } = self.vote(vote, roster)?;
            voters.push(voter.clone());
            Ok((voter, body))
        })?;
        voters.sort();
        Ok(OpenedCertificate { voters, body })
    }

    pub(super) fn signatures(&self, key: &KeyName, signatures: &[LoggedSignature]) -> Option<OpenedSignatures> {
        let add =
            |hash: TaggedHash, s: &LoggedSignature| hash.field(&s.signature).field(&s.to_sign).field(&s.public_key);
        let digest = signatures.iter().fold(TaggedHash::new("signatures"), add).finish();
        let kind = self.signatures.get_or_try(digest, || signature::verify_all(signatures).ok_or(())).ok()?;
        let record = self.keys.get(&Digest::of(key.as_str().as_bytes()));
        let is_key_certified = record.is_some_and(|record| self.are_children(&record, kind, signatures));
        Some(OpenedSignatures { kind, digest, is_key_certified })
    }

    /// Lets later entries be checked against a certified key while they are prepared.
    pub(super) fn remember_key(&self, record: KeyRecord) {
        self.keys.insert(Digest::of(record.name.as_str().as_bytes()), Arc::new(record));
    }

    /// Whether each signature's public key is the child of this key at the signature's path.
    pub(super) fn are_children(&self, record: &KeyRecord, kind: KeyKind, signatures: &[LoggedSignature]) -> bool {
        let identity = record.identity();
        let is_child = |s: &LoggedSignature| {
            // Only a Taproot key depends on the signed data, which may name scripts.
            let to_sign = if record.scheme == Scheme::Taproot { s.to_sign.as_slice() } else { &[] };
            let inputs = TaggedHash::new("child").field(&identity.0).field(&s.path.to_bytes()).field(&s.public_key);
            let derive = || signature::is_child_key(record, &s.path, &s.public_key, to_sign).then_some(()).ok_or(());
            self.children.get_or_try(inputs.field(to_sign).finish(), derive).is_ok()
        };
        kind == KeyKind::Threshold(record.scheme) && signatures.iter().all(is_child)
    }
}

/// Drops the messages that the walk does not need if it uses `roster`. Freeing their many small parts is much cheaper
/// here than later in another thread.
fn strip(event: &mut Event, opened: &Opened, roster: &RosterRef) -> bool {
    match (&mut event.body, opened) {
        (EventBody::IntentReceived { envelope, .. }, Opened::Intent(_)) => *envelope = Envelope::default(),
        (EventBody::Voted { vote }, Opened::Vote(_)) => *vote = SignedMessage::default(),
        (EventBody::Released { certificate, .. }, Opened::Certificate(opened))
            if roster.bundle() == Some(opened.body.bundle) =>
        {
            *certificate = QuorumCertificate::default()
        }
        _ => return false,
    }
    true
}

/// Verifies the certificate of an operation that a home node performs alone.
pub(super) fn home_certificate(
    certificate: &QuorumCertificate,
    roster: &RosterRef,
) -> Result<OpenedCertificate, BadCertificate> {
    let (body, _) = certificate.open_home(roster)?;
    Ok(OpenedCertificate { voters: certificate.voters(roster).into_iter().collect(), body })
}

fn inputs(kind: &str, roster: &RosterRef, message: &[u8]) -> Digest {
    let bundle = roster.bundle();
    TaggedHash::new(kind).field(bundle.as_ref().map_or(&[][..], |bundle| &bundle.0)).field(message).finish()
}
