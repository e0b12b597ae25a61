//! Fuzzes the stored and exported forms of the audit log: entries, export files, Merkle frontiers and checkpoints.

use crate::target::Verdict;
use crate::{bodies, world};
use tally_audit::event::{Event, EventBody, IntentSender, LoggedSignature, Verdict as LoggedVerdict};
use tally_audit::export::{encode_entries, parse_entries};
use tally_audit::{Checkpoint, Frontier, checkpoint as audit_checkpoint, merkle};
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::content_digest;
use tally_domain::intent::{Action, ContentKind, PAYLOAD_TYPE};
use tally_domain::key::KeyCertificate;
use tally_domain::key::end::RetirementCertificate;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{Attempt, ClientId, DerivationPath, Digest, Epoch, Incarnation, RequestId};

/// Decodes an audit log entry.
pub fn entry(bytes: &[u8]) -> Verdict {
    let read = Event::from_entry(bytes);
    let head = tally_audit_verify::verify::EntryHead::of(
        bytes.get(..tally_audit_verify::verify::ENTRY_HEAD_BYTES).unwrap_or(bytes),
    );
    assert!(tally_audit_verify::verify::decoded_bytes(bytes) > bytes.len());
    if let Ok(event) = &read {
        assert_eq!((head.time, head.is_bundle_event), (event.time, matches!(event.body, EventBody::Bundle(_))));
        assert_eq!(event.to_entry(), bytes, "re-encoding differs");
    }
    Verdict::from_result(read, |event| event.kind().to_owned())
}

/// Entries of most kinds. `corpus/leaf` has the others.
pub fn entries() -> Vec<Vec<u8>> {
    let (key, cert) = world::boot_key_and_cert(1);
    let vote = bodies::vote(&[1, 2]).sign(&key, &cert);
    let certificate = || QuorumCertificate { votes: vec![vote.clone()] };
    let intent = world::intent(Action::Sign, ContentKind::Message, b"hello".to_vec());
    let envelope = world::client().seal(PAYLOAD_TYPE, intent.to_bytes());
    let tenant = world::tenant();
    let request_id = RequestId([7; 16]);
    let digest = Digest([1; 32]);
    let signed_freeze: SignedMessage = bodies::freeze().sign(&key, &cert);
    let all = [
        EventBody::Boot { boot_cert: cert.clone(), bundle: digest, version: "0.1.0".into(), machine: None },
        EventBody::IntentReceived {
            sender: IntentSender::Client(ClientId::parse("payouts").unwrap()),
            digest: content_digest(&envelope),
            envelope,
        },
        EventBody::Decided {
            tenant: tenant.clone(),
            request_id,
            intent_digest: digest,
            verdict: LoggedVerdict::Permitted { rule: "r".into() },
            bundle: digest,
            summary: "1 USDC".into(),
            limits: Vec::new(),
        },
        EventBody::Voted { vote: vote.clone() },
        EventBody::Released {
            tenant: tenant.clone(),
            request_id,
            attempt: Attempt(1),
            certificate: certificate(),
            partial_digest: digest,
        },
        EventBody::Certified { certificate: certificate() },
        EventBody::Completed {
            tenant,
            request_id,
            intent_digest: digest,
            key: world::key_name(),
            signatures: vec![
                LoggedSignature {
                    path: DerivationPath::parse("m/0/7").unwrap(),
                    signature: vec![1; 64],
                    public_key: vec![2; 32],
                    to_sign: vec![3; 32],
                };
                2
            ],
        },
        EventBody::Content { id: tally_domain::detached::ContentId(digest), chunk: b"<Document/>".to_vec() },
        EventBody::KeyPending { record: bodies::record().to_bytes() },
        EventBody::KeyActive {
            certificate: KeyCertificate { signed_records: vec![bodies::record().sign(&key, &cert)] },
        },
        EventBody::RetirementVoted { vote: bodies::retirement_vote().sign(&key, &cert) },
        EventBody::RetirementCertified {
            certificate: RetirementCertificate { votes: vec![bodies::retirement_vote().sign(&key, &cert)] },
        },
        EventBody::KeyErased { key: world::key_name() },
        EventBody::BackedUp {
            key: world::key_name(),
            epoch: Epoch(1),
            file_digest: Digest([1; 32]),
            recovery_key: Digest([2; 32]),
        },
        EventBody::RestoreAccepted { message: signed_freeze.clone() },
        EventBody::Frozen { message: signed_freeze },
        EventBody::Banned {
            key: world::key_name(),
            epoch: Epoch(1),
            peer: world::node(2),
            failed_check: "a check failed".into(),
        },
        EventBody::Archived { entries: 256..512, root: Digest::of(b"segment") },
        EventBody::CardAction(tally_audit::event::CardActionTaken {
            cause: tally_audit::event::CausingRequest {
                tenant: world::tenant(),
                request_id: tally_domain::RequestId([1; 16]),
                intent_digest: Digest::of(b"intent"),
            },
            domain: world::key_name(),
            step: tally_audit::event::CardStep::ExportFinished { rows: 3, sha256: Digest::of(b"file") },
        }),
        EventBody::StateSynced { sync_sources: vec![world::node(2)] },
        EventBody::BanLifted { key: world::key_name(), peer: world::node(2) },
        EventBody::SessionFailed {
            request_id: Some(request_id),
            reason: "DEADLINE".into(),
            culprit: Some(world::node(2)),
            missing: vec![world::node(1)],
        },
    ];
    let event = |body| Event { node: world::node(1), incarnation: Incarnation(1), time: world::NOW, body };
    all.into_iter().map(|body| event(body).to_entry()).collect()
}

/// Decodes the input as a Merkle frontier, or else as a file of entries.
pub fn export(bytes: &[u8]) -> Verdict {
    let frontier = Frontier::from_bytes(bytes);
    if let Ok(frontier) = &frontier {
        assert_eq!(frontier.to_bytes(), bytes, "another encoding of a frontier");
        let mut grown = frontier.clone();
        grown.append(Digest([1; 32]));
        assert!(grown.size() == frontier.size() + 1 && grown.root() != frontier.root());
        return Verdict::Accepted("frontier".into());
    }
    let read = parse_entries(bytes);
    if let Ok(entries) = &read {
        assert_eq!(encode_entries(entries.iter().map(Vec::as_slice)).unwrap(), bytes, "re-encoding differs");
    }
    Verdict::from_result(read, |entries| format!("{} leaves", entries.len().min(4)))
}

pub fn exports() -> Vec<Vec<u8>> {
    let mut frontier = Frontier::new();
    entries().iter().for_each(|entry| frontier.append(merkle::leaf_hash(entry)));
    vec![encode_entries(entries().iter().map(Vec::as_slice)).unwrap(), frontier.to_bytes(), Vec::new()]
}

/// Verifies a checkpoint. Only the note that the node signed may pass.
pub fn checkpoint(bytes: &[u8]) -> Verdict {
    let Ok(note) = std::str::from_utf8(bytes) else { return Verdict::from_message("no text") };
    let name = audit_checkpoint::origin(&world::cluster(), &world::node(1));
    let read = Checkpoint::verify(note, &name, &name, &world::identity(1).verifying_key());
    if read.is_ok() {
        assert_eq!(bytes, checkpoints()[0], "a note that nobody signed");
    }
    Verdict::from_result(read, |_| "checkpoint".into())
}

/// A checkpoint signed by node 1.
pub fn checkpoints() -> Vec<Vec<u8>> {
    let mut frontier = Frontier::new();
    frontier.append(Digest([1; 32]));
    let cluster = world::cluster();
    let key = world::identity(1);
    let checkpoint = Checkpoint::from_frontier(&cluster, &world::node(1), &frontier);
    let signature = key.sign(&checkpoint.unsigned_note());
    let name = audit_checkpoint::origin(&cluster, &world::node(1));
    vec![checkpoint.with_signature(&name, &key.verifying_key(), &signature).into_bytes()]
}
