//! Mutation tests for bundles that are corrupted in transit or signed by mistake. Each either loads or is rejected with
//! a reason, and no modified bundle passes as the signed one.

use crate::common::bundle::*;
use crate::common::treasury::*;
use prop::sample::Index;
use proptest::prelude::*;
use prost::Message as _;
use std::sync::LazyLock;
use tally_domain::Digest;
use tally_domain::dsse::{Envelope, Signature, pae};
use tally_policy::{Bundle, BundleVerifyError, Problem, SignedBundle, Trust};

/// One change of some bytes.
#[derive(Debug, Clone)]
enum Change {
    /// Overwrites bytes.
    Overwrite(Index, Vec<u8>),
    Insert(Index, Vec<u8>),
    /// Deletes a range.
    Cut(Index, Index),
    /// Inserts a copy of a range.
    Repeat(Index, Index, Index),
}

/// Byte sequences that matter to the parsers: protobuf lengths and tags, and TOML and Cedar syntax.
const SPECIAL_BYTES: &[&[u8]] = &[
    &[0],
    &[0xff; 10],
    &[0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01],
    b"\x0a\x00",
    b"\n",
    b"\r",
    b"\"",
    b"'''",
    b"# ",
    b"[[",
    b"]]",
    b"{",
    b", ",
    b" = ",
    b"9",
    b"_",
    b"..",
    b"/",
    b"@",
    b";",
    b"\xc3\xa9",
    b"\xe2\x80\xae",
];

/// TOML values of every type, and boundary numbers.
const VALUES: [&str; 22] = [
    "0",
    "-1",
    "1.5",
    "nan",
    "true",
    "1979-05-27T07:32:00Z",
    "9223372036854775807",
    "9223372036854775808",
    "340282366920938463463374607431768211456",
    "[]",
    "[[]]",
    "{}",
    "[\"key\", \"key\"]",
    "\"\"",
    "\"0\"",
    "\"1_\"",
    "\"99999999999999999999d\"",
    "\"0.0000000000000000000000000000000000000001\"",
    "\"\\u202e\"",
    "\"bob\"",
    "\"vendors\"",
    "\"ed25519:00\"",
];

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![prop::collection::vec(any::<u8>(), 1..4), prop::sample::select(SPECIAL_BYTES).prop_map(<[u8]>::to_vec)]
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        4 => (any::<Index>(), bytes()).prop_map(|(at, with)| Change::Overwrite(at, with)),
        2 => (any::<Index>(), bytes()).prop_map(|(at, with)| Change::Insert(at, with)),
        1 => (any::<Index>(), any::<Index>()).prop_map(|(from, to)| Change::Cut(from, to)),
        1 => (any::<Index>(), any::<Index>(), any::<Index>()).prop_map(|(from, to, at)| Change::Repeat(from, to, at)),
    ]
}

fn changes() -> impl Strategy<Value = Vec<Change>> {
    prop::collection::vec(change(), 1..4)
}

fn mutate(original: &[u8], changes: &[Change]) -> Vec<u8> {
    let mut bytes = original.to_vec();
    for change in changes {
        let at = |index: &Index, bytes: &[u8]| index.index(bytes.len() + 1);
        let range = |a: &Index, b: &Index, bytes: &[u8]| {
            let a = at(a, bytes);
            let b = at(b, bytes);
            a.min(b)..a.max(b)
        };
        match change {
            Change::Overwrite(index, with) => {
                let start = at(index, &bytes);
                let end = bytes.len().min(start + with.len());
                bytes[start..end].copy_from_slice(&with[..end - start]);
            }
            Change::Insert(index, with) => {
                let at = at(index, &bytes);
                bytes.splice(at..at, with.iter().copied());
            }
            Change::Cut(a, b) => {
                let range = range(a, b, &bytes);
                bytes.drain(range);
            }
            Change::Repeat(a, b, index) => {
                let again = bytes[range(a, b, &bytes)].to_vec();
                let at = at(index, &bytes);
                bytes.splice(at..at, again);
            }
        }
    }
    bytes
}

/// A bundle that is active, and the bytes of the next one.
struct Chain {
    first: Bundle,
    next: Vec<u8>,
}

static CHAIN: LazyLock<Chain> = LazyLock::new(|| {
    let first = signed(&treasury(), None, &[ERIN, FRANK]);
    let first = first.verify(Trust::Pinned(first.digest()), EVENING).unwrap();
    let next = signed(&next(2), Some(&first), &[ERIN, GRACE]).to_bytes();
    Chain { first, next }
});

/// The digest of the unmodified example.
static UNCHANGED: LazyLock<Digest> = LazyLock::new(|| bundle(&treasury()).digest());

fn verify(bytes: &[u8]) -> Result<Bundle, BundleVerifyError> {
    SignedBundle::from_bytes(bytes)?.verify(Trust::SuccessorOf(&CHAIN.first), EVENING)
}

/// This payload, signed by enough admins.
fn signed_payload(payload: Vec<u8>) -> Vec<u8> {
    let mut envelope = Envelope::decode(CHAIN.next.as_slice()).unwrap();
    let signed = pae(&envelope.payload_type, &payload);
    let by = |seed| Signature { key_id: key(seed).verifying_key().to_string(), signature: key(seed).sign(&signed) };
    envelope.signatures = [ERIN, GRACE].map(by).into();
    envelope.payload = payload;
    envelope.encode_to_vec()
}

/// Whether this is an internal error, which no input may trigger.
fn is_internal(problem: &Problem) -> bool {
    matches!(problem, Problem::Internal { .. })
}

/// The file with the value after its nth `=` replaced.
fn with_value(text: &str, nth: Index, value: &str) -> String {
    let is_row = |line: &&str| line.contains(" = ");
    let rows = text.lines().filter(is_row).count();
    let mut at = nth.index(rows);
    let line = |line: &str| match line.split_once(" = ") {
        Some((name, _)) => {
            let chosen = at == 0;
            at = at.wrapping_sub(1);
            if chosen { format!("{name} = {value}\n") } else { format!("{line}\n") }
        }
        None => format!("{line}\n"),
    };
    text.lines().map(line).collect()
}

#[test]
fn unmutated_fixture_verifies() {
    let envelope = Envelope::decode(CHAIN.next.as_slice()).unwrap();
    assert_eq!(verify(&CHAIN.next).unwrap().version(), 2);
    assert_eq!(verify(&signed_payload(envelope.payload)).unwrap().version(), 2);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    /// S-2.3: a modified envelope fails verification.
    #[test]
    fn s_2_3_a_changed_envelope_is_refused(changes in changes()) {
        let bytes = mutate(&CHAIN.next, &changes);
        if let Ok(read) = SignedBundle::from_bytes(&bytes) {
            prop_assert_eq!(read.to_bytes(), bytes.as_slice(), "one bundle, two encodings");
        }
        prop_assert_eq!(verify(&bytes).is_ok(), bytes == CHAIN.next);
    }

    /// A payload signed by admins is parsed as strictly as an unsigned one.
    #[test]
    fn signed_payload_is_parsed_strictly(changes in changes()) {
        let payload = mutate(&Envelope::decode(CHAIN.next.as_slice()).unwrap().payload, &changes);
        let bytes = signed_payload(payload);
        match verify(&bytes) {
            Ok(bundle) => prop_assert_eq!(bundle.digest(), SignedBundle::from_bytes(&bytes).unwrap().digest()),
            Err(BundleVerifyError::Content(e)) => prop_assert!(!is_internal(&e.problem), "{}", e),
            Err(_) => {}
        }
    }

    #[test]
    fn mutated_limits_and_groups_load_or_fail_with_a_location(
        path in prop::sample::select(&["limits.toml", "groups.toml"][..]),
        changes in changes(),
    ) {
        let mut files = treasury();
        files.insert(path.into(), mutate(&files[path], &changes));
        refused_or_loaded(&files)?;
    }

    #[test]
    fn arbitrary_limit_and_group_values_load_or_fail_with_a_location(
        path in prop::sample::select(&["limits.toml", "groups.toml"][..]),
        nth in any::<Index>(),
        value in prop::sample::select(&VALUES[..]),
    ) {
        let mut files = treasury();
        files.insert(path.into(), with_value(&text(&files, path), nth, value).into_bytes());
        refused_or_loaded(&files)?;
    }
}

/// Checks that the bundle either loads and decides, or is rejected with an error that names one of its files.
fn refused_or_loaded(files: &Files) -> Result<(), TestCaseError> {
    match Bundle::load(files) {
        Ok(bundle) => {
            prop_assert_eq!(bundle.digest() == *UNCHANGED, *files == treasury());
            let _ = sign(&bundle, &payout(1));
        }
        Err(e) => {
            prop_assert!(!is_internal(&e.problem), "{}", e);
            prop_assert!(files.contains_key(&e.file), "{}", e);
        }
    }
    Ok(())
}
