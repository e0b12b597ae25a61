//! `ceremonies.toml`, and the rules for trial messages and proofs of reserves.

use crate::common::bundle::*;
use crate::split::with;
use tally_domain::facts::{Facts, MessageFacts, ReservesFacts};
use tally_domain::{Digest, KeyName};
use tally_policy::{CeremonyState, Direction, changes};
use tally_policy_tools::{BundleSource, Case, Edit, split};

fn entry(name: &str, script: u8, closed: Option<(u8, u8)>) -> String {
    let digest = |byte| Digest([byte; 32]);
    let closed = closed.map(|(one, two)| format!("transcript = '{}'\nidentity = '{}'\n", digest(one), digest(two)));
    format!("[[key]]\nname = '{name}'\nscript = '{}'\n{}", digest(script), closed.unwrap_or_default())
}

fn files(ceremonies: &str) -> Files {
    with(&example_with("bundle.toml", "version = 1\nedition = 3\n"), &[("ceremonies.toml", "", ceremonies)])
}

#[test]
fn entry_is_read_strictly() {
    let text = entry("cold", 1, None) + &entry("vault", 1, Some((2, 0xab))).replace("abab", "ABAB");
    let loaded = bundle(&files(&text.replace('\n', "\r\n")));
    let state = |name, identity| loaded.ceremony(&KeyName::parse(name).unwrap()).map(|one| one.state(identity));
    assert_eq!(state("hot", None), None);
    assert_eq!(state("cold", Some(Digest([0xab; 32]))), Some(CeremonyState::Open));
    assert_eq!(state("vault", Some(Digest([0xab; 32]))), Some(CeremonyState::Closed));
    assert_eq!([state("vault", Some(Digest([2; 32]))), state("vault", None)], [Some(CeremonyState::OtherKey); 2]);
    for (text, expected) in [
        (entry("cold", 1, None).repeat(2), "cold"),
        (entry("Hot", 1, None), "hot"),
        (entry("cold", 1, None).replace("0101", "01"), "64 hex digits"),
        (entry("cold", 1, Some((2, 3))).replace("identity", "# identity"), "both `transcript` and `identity`"),
        (entry("cold", 1, Some((2, 3))).replace("identity", "identiy"), "identiy"),
    ] {
        let error = load_error(&files(&text)).to_string();
        assert!(error.starts_with("ceremonies.toml") && error.contains(expected), "{error}");
    }
    let older = load_error(&with(&files(""), &[("bundle.toml", "edition = 3", "edition = 2")])).to_string();
    assert!(older.starts_with("ceremonies.toml") && older.contains("edition = 3"), "{older}");
    assert!(bundle(&files(&entry("reciepts", 1, None))).warnings().iter().any(|one| one.file == "ceremonies.toml"));
}

#[test]
fn only_a_new_open_entry_is_restrictive() {
    let states = [(1, None), (9, None), (1, Some((2, 3))), (1, Some((9, 3))), (1, Some((2, 9))), (9, Some((2, 3)))];
    let texts = states.map(|(script, closed)| entry("cold", script, closed));
    let all: Vec<_> =
        std::iter::once("").chain(texts.iter().map(String::as_str)).map(|text| bundle(&files(text))).collect();
    for (i, old) in all.iter().enumerate() {
        for (j, new) in all.iter().enumerate() {
            let directions: Vec<_> = changes(old, new).iter().map(|change| change.direction).collect();
            let expected =
                (i != j).then_some(if i == 0 && j <= 2 { Direction::Restrictive } else { Direction::Permissive });
            assert_eq!(directions, Vec::from_iter(expected), "{i} to {j}");
        }
    }
    let words = |i: usize, j: usize| changes(&all[i], &all[j])[0].description.clone();
    assert_eq!(words(0, 1), "key cold signs only its trial message until its ceremony is closed");
    assert_eq!(words(1, 3), "the ceremony of key cold is closed, and the key may sign whatever the rules permit");
    assert!(words(1, 6).contains("UNDER ANOTHER SCRIPT") && words(1, 0).contains("no longer needs a ceremony"));
}

#[test]
fn split_draft_adds_the_new_entry_first_and_closes_the_old_one_later() {
    let old_files = files(&entry("cold", 1, None));
    let draft = files(&(entry("cold", 1, Some((2, 3))) + &entry("vault", 1, None)));
    let draft = Edit::Version { version: 2 }.apply(draft).unwrap();
    let old = bundle(&old_files);
    let new = bundle(&draft);
    let found = split(BundleSource { bundle: &old, files: &old_files }, BundleSource { bundle: &new, files: &draft });
    let first = found.pair.unwrap().first;
    let entries: Vec<_> = first.ceremonies().map(|(name, one)| (name.as_str(), one.closed)).collect();
    assert_eq!(entries, [("cold", None), ("vault", None)]);
    assert!(found.deferred.is_empty());
}

const RULES: &str = r#"
@id("reserves") permit (principal, action == Action::"prove_reserves", resource == Key::"hot")
when { context.reserves.challenge like "Audit *" };
@id("trials") permit (principal, action == Action::"sign_trial", resource == Key::"hot");
"#;

const CASES: &str = r#"
[[case]]
name = "proof"
client = "operator"
key = "hot"
at = 2026-11-21T12:00:00Z
prove_reserves = { chain = "eip155:1", challenge = "Audit 1" }
expect = "permit"
charges = {}
[[case]]
name = "a rule for messages does not permit BIP-137"
client = "payout-service"
key = "receipts"
at = 2026-11-21T12:00:00Z
sign_bip137 = { bytes = 100, text = true }
expect = "deny"
reason = "POLICY_DENIED"
[[case]]
name = "trial"
client = "operator"
key = "hot"
at = 2026-11-21T12:00:00Z
sign_trial = {}
expect = "permit"
charges = {}
"#;

#[test]
fn trials_and_proofs_need_their_own_rules_and_move_nothing() {
    let limit = "[[limit]]\nid = 'all'\nkey = 'hot'\nasset = 'ETH'\nmax = '1'\nper = '1h'";
    let network = "[[key]]\nname = 'hot'\nnetwork = 'eip155:1'";
    let edits =
        [("limits.toml", limit), ("networks.toml", network), ("tests/a.case.toml", CASES), ("policy.cedar", RULES)];
    let files = with(&files(""), &edits.map(|(file, text)| (file, "", text)));
    let loaded = bundle(&files);
    let reports: Vec<_> =
        Case::load_all(&loaded, &files).unwrap().iter().map(|case| case.run(&loaded).mismatch).collect();
    assert_eq!(reports, [None, None, None]);

    let reserves = |chain: &str, challenge: &str| {
        let chain = chain.into();
        let challenge = challenge.into();
        Facts::Reserves(ReservesFacts { chain, address: VENDOR.into(), challenge, block: String::new() })
    };
    denied(sign(&loaded, &reserves("eip155:1", "Other")));
    assert_eq!(denied(sign(&loaded, &reserves("eip155:5", "Audit 1"))).reason, tally_domain::Reason::ChainMismatch);
    // The key `receipts` may sign messages, and nothing else.
    let on_receipts = |facts: &Facts| sign_as(&loaded, "payout-service", "receipts", facts, EVENING);
    let message = Facts::Message(MessageFacts { bytes: 100, text: true, on_behalf: None });
    assert!(matches!(on_receipts(&message), tally_policy::Decision::Permit { .. }));
    assert_eq!(denied(on_receipts(&reserves("eip155:1", "Audit 1"))).action.unwrap(), "prove_reserves");
    assert_eq!(denied(on_receipts(&Facts::Trial(Digest([1; 32])))).action.unwrap(), "sign_trial");
    assert_eq!(
        summary(&loaded, &reserves("eip155:1", "a; b")),
        format!("proof of reserves for {VENDOR} on eip155:1, which moves nothing; challenge: a\u{fffd} b")
    );

    let older = load_error(&with(&example(), &[("policy.cedar", "", RULES)])).to_string();
    assert!(older.contains("`prove_reserves` or `sign_trial`"), "{older}");
}
