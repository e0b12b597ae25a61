//! Fuzzes node sessions: the messages that an honest participant receives, from the handshake to the result. Also
//! fuzzes the results and audit logs that nodes report afterwards.

use crate::cast::{Cast, Kind, Out, SESSIONS, Session};
use crate::target::Verdict;
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::LazyLock;
use tally_audit::export::{encode_entries, parse_entries};
use tally_audit::verify::{FINDINGS_MAX, verify_log};
use tally_domain::dsse::VerifyingKey;
use tally_domain::ports::store::Write;
use tally_domain::{NodeName, Reason};
use tally_mpc::Fault;
use tally_signer::keygen_session::Created;
use tally_signer::result::{SignResult, check};
use tally_signer::session::{Failure, SessionError};

/// The maximum number of messages fed to one session. It exceeds what any session needs, including early messages.
const MESSAGES_MAX: usize = 16;

/// The maximum number of bytes that a participant may send in a session. Answering every message with its share of a
/// vote would exceed it.
const SENT_MAX_BYTES: usize = 64 * 1024;

static CAST: LazyLock<Cast> = LazyLock::new(Cast::new);

/// The output of a session.
pub enum Done {
    /// A signature.
    Signed(Box<SignResult>),
    /// A key.
    Made(Box<Created>),
}

/// The first byte selects the session. Messages follow, each with a two-byte length prefix.
pub fn session(bytes: &[u8]) -> Verdict {
    let Some((which, mut rest)) = bytes.split_first() else { return Verdict::said("nothing") };
    let Some(kind) = SESSIONS.get(usize::from(*which)) else { return Verdict::said("no session") };
    let (cast, peer) = (&*CAST, Cast::node(2));
    let (mut session, first) = Session::start(cast, *kind, &Cast::node(1));
    let (mut sent, mut taken) = (first.iter().map(Vec::len).sum::<usize>(), 0);
    while let Some(([high, low], behind)) = rest.split_first_chunk::<2>() {
        if taken == MESSAGES_MAX {
            break;
        }
        let length = usize::from(u16::from_be_bytes([*high, *low])).min(behind.len());
        let (message, behind) = behind.split_at(length);
        (rest, taken) = (behind, taken + 1);
        let mut out = Out::default();
        match session.message(cast, &peer, message, &mut out) {
            Ok(Some(done)) => return finished(cast, &done),
            Ok(None) => {}
            Err(trouble) => return ended(session, &trouble, &peer),
        }
        sent += out.sent.iter().map(Vec::len).sum::<usize>();
        assert!(sent <= SENT_MAX_BYTES, "{sent} bytes are sent for {taken} messages");
    }
    Verdict::Read(format!("{kind:?} waits: {}", session.stage()))
}

/// Checks that other nodes would accept the session's output.
fn finished(cast: &Cast, done: &Done) -> Verdict {
    match done {
        Done::Signed(result) => {
            holds(cast, result);
            let told = check(&result.encode_to_vec(), &cast.subject(), cast.bundle.roster());
            assert_eq!(told.as_ref(), Ok(&**result), "peers would reject this node's result");
            Verdict::Read("signed".into())
        }
        Done::Made(created) => {
            let record = created.certificate.open(cast.bundle.roster());
            assert_eq!(record.as_ref(), Ok(&created.record), "a key without its certificate");
            Verdict::Read("made".into())
        }
    }
}

/// The signature verifies over what the client asked for, and both have voted for it.
fn holds(cast: &Cast, result: &SignResult) {
    let content = &cast.subject().intent().content.clone();
    assert_eq!(&result.signed_bytes, content, "something else is signed");
    let key = VerifyingKey::ed25519(&result.public_key).unwrap();
    let signature = result.signature.as_ref().unwrap();
    assert!(key.verify(content, &signature.bytes).is_ok(), "a signature that does not verify");
    let vote = result.certificate.as_ref().unwrap().open_signers(cast.bundle.roster()).unwrap();
    assert_eq!(vote.signers, [Cast::node(1), Cast::node(2)]);
}

/// Checks that a failure blames only the sender, and is not reported as a local fault.
fn ended(session: Session, trouble: &SessionError, peer: &NodeName) -> Verdict {
    let ours = matches!(trouble, SessionError::Own(_) | SessionError::Crashed { .. } | SessionError::Silent { .. });
    assert!(
        !ours
            && !matches!(
                trouble,
                SessionError::Fault(Fault::Bug { .. } | Fault::Caller { .. } | Fault::Crashed { .. })
            ),
        "{trouble:?}"
    );
    let Failure { step, refusal, culprits, missing } = session.fail(trouble);
    assert!(culprits.iter().chain(&missing).all(|blamed| blamed == peer), "{culprits:?} {missing:?}");
    let bans_another = |write: &Write| matches!(write, Write::Ban { peer: banned, .. } if banned != peer);
    assert!(!step.writes.iter().any(bans_another), "{step:?}");
    assert!(refusal.reason != Reason::Bug, "{refusal:?}");
    Verdict::refused(&format_args!("{trouble:?}"))
}

/// The messages that an honest participant sends in each session.
pub fn sessions() -> Vec<Vec<u8>> {
    let framed = |(which, kind)| {
        let mut bytes = vec![which];
        for message in dialogue(&CAST, kind).sent {
            bytes.extend(u16::try_from(message.len()).unwrap().to_be_bytes());
            bytes.extend(message);
        }
        bytes
    };
    (0..).zip(SESSIONS).map(framed).collect()
}

static RESULT: LazyLock<Vec<u8>> = LazyLock::new(|| match dialogue(&CAST, SESSIONS[0]).done {
    Done::Signed(result) => result.encode_to_vec(),
    Done::Made(_) => panic!("the first one signs"),
});

/// Checks another node's report of a completed request. Only the genuine result may pass verification.
pub fn result(bytes: &[u8]) -> Verdict {
    let read = check(bytes, &CAST.subject(), CAST.bundle.roster());
    if let Ok(result) = &read {
        holds(&CAST, result);
        assert_eq!(bytes, *RESULT, "a second result of one request");
    }
    let word = match SignResult::decode(bytes) {
        Ok(result) => (result.certificate.map_or(9, |c| c.votes.len().min(3)), result.signature.is_some()),
        Err(_) => (9, false),
    };
    match read {
        Ok(_) => Verdict::Read("result".into()),
        Err(refusal) => Verdict::Refused(format!("{:?} {word:?}", refusal.reason)),
    }
}

pub fn results() -> Vec<Vec<u8>> {
    vec![RESULT.clone()]
}

/// A complete session between two honest participants.
pub struct Dialogue {
    /// The messages that the second participant sends.
    pub sent: Vec<Vec<u8>>,
    /// The audit log entries that the first participant writes.
    pub leaves: Vec<Vec<u8>>,
    /// The first participant's output.
    pub done: Done,
}

/// Runs both participants.
pub fn dialogue(cast: &Cast, kind: Kind) -> Dialogue {
    let names = [Cast::node(1), Cast::node(2)];
    let (mut letters, mut sessions) = (VecDeque::new(), Vec::new());
    for (from, name) in names.iter().enumerate() {
        let (session, first) = Session::start(cast, kind, name);
        sessions.push(session);
        letters.extend(first.into_iter().map(|bytes| (from, bytes)));
    }
    let (mut sent, mut leaves, mut mine) = (Vec::new(), Vec::new(), None);
    while let Some((from, bytes)) = letters.pop_front() {
        let (to, mut out) = (1 - from, Out::default());
        let done = sessions[to].message(cast, &names[from], &bytes, &mut out);
        let done = done.unwrap_or_else(|trouble| panic!("{kind:?}: {trouble:?}"));
        letters.extend(out.sent.into_iter().map(|bytes| (to, bytes)));
        if to == 0 {
            sent.push(bytes);
            leaves.extend(out.leaves);
            mine = mine.or(done);
        }
    }
    Dialogue { sent, leaves, done: mine.unwrap_or_else(|| panic!("{kind:?} has no end")) }
}

/// Verifies a file of audit log entries as an auditor does. With the honest checkpoint, only the original entries pass.
/// With a checkpoint over the mutated entries, a malicious node's log may pass, but the report must match its content.
pub fn audited(bytes: &[u8]) -> Verdict {
    let Ok(leaves) = parse_entries(bytes) else { return Verdict::said("no leaves") };
    let (roster, node) = (CAST.bundle.roster(), Cast::node(1));
    let honest = verify_log(roster, &node, &leaves, &LOG.1);
    assert_eq!(honest.is_ok(), leaves == LOG.0, "the checkpoint must verify exactly the original entries");
    let checkpoint = Cast::checkpoint(&leaves);
    let read = verify_log(roster, &node, &leaves, &checkpoint);
    assert_eq!(read, verify_log(roster, &node, &leaves, &checkpoint), "decoding is not deterministic");
    match read {
        Ok(report) => {
            assert_eq!((report.entries, &report.node), (leaves.len() as u64, &node));
            Verdict::Read(format!("{} permits, {} signatures", report.permits.len().min(3), report.signatures.min(3)))
        }
        Err(found) => {
            assert!(!found.is_empty() && found.len() <= FINDINGS_MAX);
            assert!(found.iter().all(|finding| !finding.to_string().is_empty()));
            Verdict::refused(&found[0].problem)
        }
    }
}

static LOG: LazyLock<(Vec<Vec<u8>>, String)> = LazyLock::new(|| {
    let leaves = CAST.log();
    let checkpoint = Cast::checkpoint(&leaves);
    (leaves, checkpoint)
});

/// A node's log from its first start to a signature, and the first half of that log.
pub fn logs() -> Vec<Vec<u8>> {
    [LOG.0.len(), LOG.0.len() / 2].map(|n| encode_entries(LOG.0[..n].iter().map(Vec::as_slice)).unwrap()).into()
}
