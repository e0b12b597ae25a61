//! Fuzzes node sessions: the messages that an honest participant receives, from the handshake to the result. Also
//! fuzzes the results and audit logs that nodes report afterwards.

use crate::fixture::{Fixture, Output, SESSIONS, Session, SessionKind};
use crate::target::Verdict;
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::LazyLock;
use tally_audit::export::{encode_entries, parse_entries};
use tally_audit_verify::verify::{FINDINGS_MAX, verify_log};
use tally_domain::dsse::VerifyingKey;
use tally_domain::{NodeName, Reason};
use tally_mpc::Fault;
use tally_ports::store::Write;
use tally_signer::keygen_session::CreatedKey;
use tally_signer::result::{SignResult, check};
use tally_signer::session::{Failure, SessionError};

/// The maximum number of messages fed to one session. It exceeds what any session needs, including early messages.
const MESSAGES_MAX: usize = 16;

/// The maximum number of bytes that a participant may send in a session. It detects traffic amplification.
const SENT_MAX_BYTES: usize = 64 * 1024;

static FIXTURE: LazyLock<Fixture> = LazyLock::new(Fixture::new);

pub enum SessionOutput {
    Signed(Box<SignResult>),
    KeyCreated(Box<CreatedKey>),
}

/// The first byte selects the session. Messages follow, each with a two-byte length prefix.
pub fn session(bytes: &[u8]) -> Verdict {
    let Some((selector, mut rest)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let Some(kind) = SESSIONS.get(usize::from(*selector)) else { return Verdict::from_message("no session") };
    let fixture = &*FIXTURE;
    let peer = Fixture::node(2);
    let (mut session, first) = Session::start(fixture, *kind, &Fixture::node(1));
    let mut sent = first.iter().map(Vec::len).sum::<usize>();
    let mut message_count = 0;
    while let Some(([high, low], tail)) = rest.split_first_chunk::<2>() {
        if message_count == MESSAGES_MAX {
            break;
        }
        let length = usize::from(u16::from_be_bytes([*high, *low])).min(tail.len());
        let (message, tail) = tail.split_at(length);
        rest = tail;
        message_count += 1;
        let mut out = Output::default();
        match session.message(fixture, &peer, message, &mut out) {
            Ok(Some(done)) => return check_output(fixture, &done),
            Ok(None) => {}
            Err(error) => return check_failure(session, &error, &peer),
        }
        sent += out.sent.iter().map(Vec::len).sum::<usize>();
        assert!(sent <= SENT_MAX_BYTES, "{sent} bytes are sent for {message_count} messages");
    }
    Verdict::Accepted(format!("{kind:?} waits: {}", session.stage()))
}

/// Checks that other nodes would accept the session's output.
fn check_output(fixture: &Fixture, done: &SessionOutput) -> Verdict {
    match done {
        SessionOutput::Signed(result) => {
            assert_valid(fixture, result);
            let verified = check(&result.encode_to_vec(), &fixture.sign_request(), fixture.bundle.roster());
            assert_eq!(verified.as_ref(), Ok(&**result), "peers would reject this node's result");
            Verdict::Accepted("signed".into())
        }
        SessionOutput::KeyCreated(created) => {
            let record = created.certificate.verify(fixture.bundle.roster());
            assert_eq!(record.as_ref(), Ok(&created.record), "a key without its certificate");
            Verdict::Accepted("made".into())
        }
    }
}

/// Asserts that the signature covers the client's content, and that both signers have voted for it.
fn assert_valid(fixture: &Fixture, result: &SignResult) {
    let content = &fixture.sign_request().intent().content.clone();
    assert_eq!(&result.signed_bytes, content, "something else is signed");
    let key = VerifyingKey::ed25519(&result.public_key).unwrap();
    let signature = result.signature.as_ref().unwrap();
    assert!(key.verify(content, &signature.bytes).is_ok(), "a signature that does not verify");
    let vote = result.certificate.as_ref().unwrap().open_signers(fixture.bundle.roster()).unwrap();
    assert_eq!(vote.signers, [Fixture::node(1), Fixture::node(2)]);
}

/// Checks that a failure blames only the sender, and is not reported as a local fault.
pub fn check_failure(session: Session, error: &SessionError, peer: &NodeName) -> Verdict {
    let is_local_failure =
        matches!(error, SessionError::Own(_) | SessionError::Crashed { .. } | SessionError::Silent { .. });
    assert!(
        !is_local_failure
            && !matches!(error, SessionError::Fault(Fault::Bug { .. } | Fault::Caller { .. } | Fault::Crashed { .. })),
        "{error:?}"
    );
    let Failure { batch, refusal, culprits, missing } = session.fail(error);
    assert!(culprits.iter().chain(&missing).all(|blamed| blamed == peer), "{culprits:?} {missing:?}");
    let bans_another = |write: &Write| matches!(write, Write::Ban { peer: banned, .. } if banned != peer);
    assert!(!batch.writes.iter().any(bans_another), "{batch:?}");
    assert!(refusal.reason != Reason::Bug, "{refusal:?}");
    Verdict::refused(&format_args!("{error:?}"))
}

/// The messages that an honest participant sends in each session.
pub fn sessions() -> Vec<Vec<u8>> {
    let framed = |(selector, kind)| {
        let mut bytes = vec![selector];
        for message in run_honest(&FIXTURE, kind).sent {
            bytes.extend(u16::try_from(message.len()).unwrap().to_be_bytes());
            bytes.extend(message);
        }
        bytes
    };
    (0..).zip(SESSIONS).map(framed).collect()
}

static RESULT: LazyLock<Vec<u8>> = LazyLock::new(|| match run_honest(&FIXTURE, SESSIONS[0]).done {
    SessionOutput::Signed(result) => result.encode_to_vec(),
    SessionOutput::KeyCreated(_) => panic!("the first one signs"),
});

/// Checks another node's report of a completed request. Only the genuine result may pass verification.
pub fn result(bytes: &[u8]) -> Verdict {
    let read = check(bytes, &FIXTURE.sign_request(), FIXTURE.bundle.roster());
    if let Ok(result) = &read {
        assert_valid(&FIXTURE, result);
        assert_eq!(bytes, *RESULT, "a second result of one request");
    }
    let label = match SignResult::decode(bytes) {
        Ok(result) => (result.certificate.map_or(9, |c| c.votes.len().min(3)), result.signature.is_some()),
        Err(_) => (9, false),
    };
    match read {
        Ok(_) => Verdict::Accepted("result".into()),
        Err(refusal) => Verdict::Refused(format!("{:?} {label:?}", refusal.reason)),
    }
}

pub fn results() -> Vec<Vec<u8>> {
    vec![RESULT.clone()]
}

/// A complete session between two honest participants.
pub struct Transcript {
    /// The messages that the second participant sends.
    pub sent: Vec<Vec<u8>>,
    /// The audit log entries that the first participant writes.
    pub entries: Vec<Vec<u8>>,
    /// The first participant's output.
    pub done: SessionOutput,
}

/// Runs both participants.
pub fn run_honest(fixture: &Fixture, kind: SessionKind) -> Transcript {
    let names = [Fixture::node(1), Fixture::node(2)];
    let mut queue = VecDeque::new();
    let mut sessions = Vec::new();
    for (from, name) in names.iter().enumerate() {
        let (session, first) = Session::start(fixture, kind, name);
        sessions.push(session);
        queue.extend(first.into_iter().map(|bytes| (from, bytes)));
    }
    let mut sent = Vec::new();
    let mut entries = Vec::new();
    let mut first_output = None;
    while let Some((from, bytes)) = queue.pop_front() {
        let to = 1 - from;
        let mut out = Output::default();
        let done = sessions[to].message(fixture, &names[from], &bytes, &mut out);
        let done = done.unwrap_or_else(|error| panic!("{kind:?}: {error:?}"));
        queue.extend(out.sent.into_iter().map(|bytes| (to, bytes)));
        if to == 0 {
            sent.push(bytes);
            entries.extend(out.entries);
            first_output = first_output.or(done);
        }
    }
    Transcript { sent, entries, done: first_output.unwrap_or_else(|| panic!("{kind:?} has no end")) }
}

/// Verifies a file of audit log entries as an auditor does. With the honest checkpoint, only the original entries pass.
/// With a checkpoint over the mutated entries, a malicious node's log may pass, but the report must match its content.
pub fn audit_log(bytes: &[u8]) -> Verdict {
    let Ok(entries) = parse_entries(bytes) else { return Verdict::from_message("no leaves") };
    let roster = FIXTURE.bundle.roster();
    let node = Fixture::node(1);
    let honest = verify_log(roster, &node, &entries, &LOG.1);
    assert_eq!(honest.is_ok(), entries == LOG.0, "the checkpoint must verify exactly the original entries");
    let checkpoint = Fixture::checkpoint(&entries);
    let read = verify_log(roster, &node, &entries, &checkpoint);
    assert_eq!(read, verify_log(roster, &node, &entries, &checkpoint), "decoding is not deterministic");
    match read {
        Ok(report) => {
            assert_eq!((report.entries, &report.node), (entries.len() as u64, &node));
            Verdict::Accepted(format!(
                "{} permits, {} signatures",
                report.permits.len().min(3),
                report.signatures.min(3)
            ))
        }
        Err(findings) => {
            assert!(!findings.is_empty() && findings.len() <= FINDINGS_MAX);
            assert!(findings.iter().all(|finding| !finding.to_string().is_empty()));
            Verdict::refused(&findings[0].problem)
        }
    }
}

static LOG: LazyLock<(Vec<Vec<u8>>, String)> = LazyLock::new(|| {
    let leaves = FIXTURE.log();
    let checkpoint = Fixture::checkpoint(&leaves);
    (leaves, checkpoint)
});

/// A node's log from its first start to a signature, and the first half of that log.
pub fn logs() -> Vec<Vec<u8>> {
    [LOG.0.len(), LOG.0.len() / 2].map(|n| encode_entries(LOG.0[..n].iter().map(Vec::as_slice)).unwrap()).into()
}
