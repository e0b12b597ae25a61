//! What counts as outflow, across expiries, restarts and gaps in the logs.

mod site;

use super::*;
use crate::state;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use site::*;
use tally_domain::facts::Amount;
use tally_domain::source::Attestation;
use tally_domain::{Action, DerivationPath};
use tally_risk::{Payment, Request, Standing};

/// The checker knows only what the chain could pay: the largest signed version of each nonce.
#[test]
fn no_order_of_questions_signatures_outages_and_restarts_passes_the_threshold() {
    let mut highest = 0;
    for seed in 0..40 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut site = Site::new();
        let mut attested = Vec::new();
        let mut paid = BTreeMap::new();
        for _ in 0..120 {
            match random.random_range(0..12) {
                0 => site.wait(random.random_range(1..10)),
                1 => site.restart(),
                2 => site.read_incompletely(),
                3..6 => site.read(),
                6..10 => {
                    let nonce = random.random_range(1..15);
                    let amount = random.random_range(1..150);
                    let intent = site.pay(nonce, amount);
                    if let Ok(Answer { verdict: Verdict::Usual, expires_at, .. }) =
                        site.assessor.assess(&intent, site.now)
                    {
                        attested.push((intent, nonce, amount, expires_at));
                    }
                }
                _ => {
                    if let Some((intent, nonce, amount, _)) = attested.pop().filter(|(.., end)| site.now < *end) {
                        site.sign(&intent);
                        paid.insert(nonce, amount.max(paid.get(&nonce).copied().unwrap_or(0)));
                    }
                }
            }
        }
        highest = highest.max(paid.values().sum());
        assert!(highest <= THRESHOLD, "seed {seed}: {paid:?}");
    }
    assert!(highest > THRESHOLD * 3 / 4, "the histories come near the threshold: {highest}");
}

#[test]
fn an_unused_attestation_counts_until_complete_logs_have_passed_its_last_expiry() {
    let mut site = Site::new();
    for _ in 0..2 {
        assert_eq!(site.verdict(&site.pay(1, 300)), Verdict::Usual);
        site.wait(6);
        site.read();
    }
    site.restart();
    site.read();
    assert_eq!(site.verdict(&site.pay(2, 200)), Verdict::Burst);
    site.wait(60);
    site.read_incompletely();
    assert_ne!(site.assessor.assess(&site.pay(2, 200), site.now).unwrap().reason, DOUBTFUL);
    site.read();
    assert_eq!(site.verdict(&site.pay(2, 200)), Verdict::Usual);
}

#[test]
fn a_signed_payment_counts_once_and_from_its_signature() {
    let mut site = Site::new();
    let lasting = Intent { expires_at: UnixMillis(u64::MAX), ..site.pay(1, 300) };
    assert_eq!(site.assessor.assess(&lasting, site.now).unwrap().expires_at, site.now.plus(APPROVAL_WINDOW_MAX_MS));
    site.sign(&lasting);
    site.read();
    assert_eq!(site.verdict(&site.pay(2, 100)), Verdict::Usual);
    let other_account = Intent { path: DerivationPath::parse("m/1").unwrap(), ..site.pay(2, 100) };
    assert_eq!(site.verdict(&other_account), Verdict::Burst);
    site.wait(2 * 24 * 60);
    site.read();
    assert_eq!(site.verdict(&site.pay(3, 300)), Verdict::Usual);
}

#[test]
fn unread_stale_or_incomplete_logs_never_give_usual() {
    let mut site = Site::new();
    let outcome = |site: &Site| (site.verdict(&site.pay(1, 1)), site.assessor.doubts(site.now).len());
    assert_eq!(outcome(&site), (Verdict::Usual, 0));
    site.wait(1);
    assert_eq!(outcome(&site), (Verdict::Burst, 1));
    site.read_incompletely();
    assert_eq!(outcome(&site), (Verdict::Burst, 1));
    site.restart();
    assert!(matches!(site.assessor.assess(&site.pay(1, 1), site.now), Err(Refusal::Unavailable(_))));
}

#[test]
fn allowances_are_payments_and_unknown_amounts_are_never_usual() {
    let site = Site::new();
    let approve = |spender: [u8; 20], cap: Amount| {
        site.verdict(&site.call(1, [&[0x09, 0x5e, 0xa7, 0xb3][..], &[0; 12], &spender, &cap.0].concat()))
    };
    assert_eq!(approve(VENDOR, 5.into()), Verdict::Usual);
    assert_eq!(approve(VENDOR, Amount::MAX), Verdict::Large);
    assert_eq!(approve([0x33; 20], 5.into()), Verdict::NewPayee);
    assert_eq!(approve([0x33; 20], 0.into()), Verdict::Usual);
    assert!(site.verdict(&site.call(1, vec![1, 2, 3, 4])) >= Verdict::Large);
}

#[test]
fn foreign_and_invalid_intents_are_refused_and_count_nothing() {
    let site = Site::new();
    let own = || site.pay(1, THRESHOLD);
    let foreign = Intent { client: "foreign".parse().unwrap(), ..own() };
    for intent in [
        Intent { tenant: "globex".parse().unwrap(), content: vec![1], ..foreign.clone() },
        foreign,
        Intent { client: "revoked".parse().unwrap(), ..own() },
        Intent { cluster: "other".parse().unwrap(), ..own() },
        Intent { key: "missing".parse().unwrap(), ..own() },
    ] {
        assert!(matches!(site.assessor.assess(&intent, site.now), Err(Refusal::UnknownKey)), "{intent:?}");
    }
    for intent in [Intent { content: vec![1], ..own() }, Intent { action: Action::Freeze, ..own() }] {
        assert!(matches!(site.assessor.assess(&intent, site.now), Err(Refusal::Invalid(_))), "{intent:?}");
    }
    assert_eq!(site.verdict(&site.pay(2, THRESHOLD)), Verdict::Usual);
}

#[test]
fn a_client_with_too_many_holds_stops_only_itself() {
    let site = Site::new();
    let intent = site.pay(1, 1);
    {
        let Books { db, ledgers } = &mut *site.assessor.books.lock();
        let payment = Payment { payee: "a".into(), asset: "b".into(), amount: None };
        let flood = Request { slot: "flood".into(), payments: vec![payment; HELD_PAYMENTS_MAX] };
        ledgers.get_mut(&intent.key).unwrap().hold(db, &intent.client, flood, Standing::Flagged, site.now).unwrap();
    }
    let refusal = site.assessor.assess(&intent, site.now);
    assert!(matches!(refusal, Err(Refusal::Unavailable(cause)) if cause.contains("tally risk-provider drop-holds")));
    assert_eq!(site.verdict(&Intent { client: "payroll".parse().unwrap(), ..intent }), Verdict::Usual);
}

#[test]
fn a_verdict_that_cannot_be_stored_is_not_given() {
    let site = Site::new();
    let db = state::connect(&site.folder.path().join("state")).unwrap();
    db.execute_batch("CREATE TRIGGER fail BEFORE INSERT ON holds BEGIN SELECT raise(ABORT, 'full'); END").unwrap();
    assert!(matches!(site.assessor.assess(&site.pay(1, THRESHOLD), site.now), Err(Refusal::Failed(_))));
    db.execute_batch("DROP TRIGGER fail").unwrap();
    assert_eq!(site.verdict(&site.pay(2, THRESHOLD)), Verdict::Usual);
}

#[test]
fn another_file_is_refused_as_state_and_left_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let paths = ["text", "database"].map(|name| folder.path().join(name));
    std::fs::write(&paths[0], "state = 1\n".repeat(100)).unwrap();
    Connection::open(&paths[1]).unwrap().execute_batch("CREATE TABLE payments (id)").unwrap();
    for path in paths {
        let before = std::fs::read(&path).unwrap();
        assert!(format!("{:#}", state::open(&path).unwrap_err()).contains("set `state` to a new file"));
        assert_eq!(std::fs::read(&path).unwrap(), before);
    }
}

#[test]
fn only_a_valid_usual_attestation_makes_a_payment_ordinary_whatever_time_a_node_logs() {
    let site = Site::new();
    let intent = site.pay(1, 1);
    assert_eq!(payments::signing_time(&intent, UnixMillis(0)), intent.not_before);
    let at = payments::signing_time(&intent, UnixMillis(u64::MAX));
    let usual = || Attestation {
        source: "behaviour".parse().unwrap(),
        subject: intent.subject_digest(),
        model: "one".parse().unwrap(),
        score: None,
        verdict: "usual".parse().ok(),
        expires_at: intent.expires_at,
    };
    let standing = |attestation: Attestation, seed| {
        let attested = Intent { statements: vec![attestation.sign(&signing_key(seed))], ..intent.clone() };
        payments::standing(&site.bundle, &usual().source, &attested, at)
    };
    assert_eq!(standing(usual(), PROVIDER_SEED), Standing::Ordinary);
    assert_eq!(standing(usual(), 4), Standing::Flagged);
    for attestation in [
        Attestation { verdict: "large".parse().ok(), ..usual() },
        Attestation { subject: Digest([0; 32]), ..usual() },
        Attestation { model: "two".parse().unwrap(), ..usual() },
        Attestation { source: "other".parse().unwrap(), ..usual() },
        Attestation { expires_at: site.now, ..usual() },
    ] {
        assert_eq!(standing(attestation, PROVIDER_SEED), Standing::Flagged);
    }
}

#[test]
fn a_question_while_the_clock_is_ahead_hides_no_later_outflow() {
    let mut site = Site::new();
    let ahead = site.assessor.assess(&site.pay(1, 1), site.now.plus(30 * 24 * 60 * MINUTE_MS));
    assert_eq!(ahead.unwrap().verdict, Verdict::Burst);
    site.sign(&site.pay(1, 300));
    site.read();
    assert_eq!([100, 101].map(|amount| site.verdict(&site.pay(2, amount))), [Verdict::Usual, Verdict::Burst]);
}

#[test]
fn nothing_is_usual_after_all_clocks_have_gone_back_until_a_restart() {
    let mut site = Site::new();
    let began = site.now;
    site.wait(24 * 60);
    site.read();
    site.now = began;
    let reading = Reading { began, bundle: site.bundle.clone(), records: BTreeMap::new(), doubts: BTreeMap::new() };
    assert!(site.assessor.publish(reading).unwrap_err().to_string().contains("restart"));
    assert_eq!(site.verdict(&site.pay(1, 1)), Verdict::Burst);
    site.restart();
    site.read();
    assert_eq!(site.verdict(&site.pay(1, 1)), Verdict::Usual);
}

/// The sample payment file with one text replaced, always under the same request ID.
fn bank_file(site: &Site, from: &str, to: &str) -> Intent {
    let file = std::fs::read_to_string(tally_checkout::path("libs/chains/tests/samples/pain.001.001.09.xml")).unwrap();
    assert!(file.contains(from));
    let content = file.replace(from, to).into_bytes();
    Intent { kind: tally_domain::ContentKind::Iso20022, chain: String::new(), content, ..site.pay(1, 1) }
}

#[test]
fn other_content_under_the_same_request_id_is_another_payment() {
    let site = Site::new();
    let slot = |id| payments::decode(&site.bundle, &record(), &bank_file(&site, "<MsgId>", id)).unwrap().slot;
    assert_eq!(slot("<MsgId>1"), slot("<MsgId>1"));
    assert_ne!(slot("<MsgId>1"), slot("<MsgId>2"));
}

#[test]
fn a_reason_shows_no_card_number() {
    let site = Site::new();
    let intent = bank_file(&site, "<IBAN>DE89370400440532013000</IBAN>", "<Othr><Id>4111-1111-1111-1111</Id></Othr>");
    let reason = site.assessor.assess(&intent, site.now).unwrap().reason;
    assert!(reason.starts_with("other:") && !reason.contains("1111"), "{reason}");
}

/// Nodes do not depend on this crate, so they have their own list of its verdicts.
#[test]
fn nodes_recognize_the_model_and_explain_every_verdict() {
    let model = tally_risk::Settings::default().model();
    let digits = model.strip_prefix("history-").unwrap();
    assert!(digits.len() == 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()), "{model}");
    for verdict in tally_risk::Verdict::ALL {
        let risk =
            tally_policy::RiskVerdict { verdict: Some(verdict.name().into()), built_in: true, ..Default::default() };
        assert!(risk.meaning().is_some(), "{verdict:?}");
    }
}
