//! No bundle locks the admins out.

use crate::bundles::edited;
use crate::common::bundle::{EVENING, bundle};
use crate::common::treasury::{ERIN, FRANK, GRACE, key, month, signed, text, treasury};
use crate::console::{CONSOLE_URLS, enrolled, passkey_signature};
use crate::split::{Replacement, active, checked_split, with};
use tally_policy::{AuditBundle, BundleVerifyError, EnrolledPasskey, Files, Lockout, SignedBundle, Trust};
use tally_policy_tools::{ADMINS_NEED_EVERY_CONSOLE, Edit, Review};

const ZOE: u8 = 102;
const ZOE_IS_NEEDED: Replacement<'static> = ("roster.toml", "admins_needed = 2", "admins_needed = 4");
const CONSOLE_WITHOUT_NODE: Replacement<'static> = ("console.toml", "node-2 =", "node-9 =");
const THIRD_CONSOLE: Replacement<'static> =
    ("console.toml", "[pages]", "[pages]\nnode-3 = \"https://three.tally.example\"");
const OTHER_DOMAIN: Replacement<'static> = ("console.toml", "rp_id = \"tally.example\"", "rp_id = \"example\"");
const NO_TLS_KEYS: [Replacement<'static>; 2] =
    [("roster.toml", "[\"4444", "[] # \"4444"), ("roster.toml", "[\"5555", "[] # \"5555")];
const TOO_FEW_CONSOLES: Lockout = Lockout::TooFewConsoles { able: 3, needed: 4 };
const ALTERED: Lockout = Lockout::AlteredPasskeys { able: 3, needed: 4 };

/// All four admins must sign. Zoe has only a passkey, and needs both consoles.
fn needing_zoe(edition: u8) -> Files {
    with(&active(edition), &[ZOE_IS_NEEDED])
}

fn second_version(files: Files) -> Files {
    Edit::Version { version: 2 }.apply(files).unwrap()
}

/// Why tools refuse to pack the edited files as a successor.
fn lockout(old: &Files, edits: &[Replacement<'_>]) -> Option<Lockout> {
    match SignedBundle::pack(&second_version(with(old, edits)), Some(&bundle(old)), month()) {
        Ok(_) => None,
        Err(BundleVerifyError::Lockout(lockout)) => Some(lockout),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn the_check_agrees_with_the_verification_of_signatures() {
    let one_console = ("console.toml", "pages_needed = 2", "pages_needed = 1");
    for (edits, expected) in [
        (vec![], None),
        (vec![CONSOLE_WITHOUT_NODE], Some(TOO_FEW_CONSOLES)),
        (vec![CONSOLE_WITHOUT_NODE, THIRD_CONSOLE], None),
        (vec![CONSOLE_WITHOUT_NODE, one_console], None),
        (vec![OTHER_DOMAIN], Some(ALTERED)),
    ] {
        let old = needing_zoe(4);
        assert_eq!(lockout(&old, &edits), expected, "{edits:?}");

        let new = bundle(&with(&old, &edits));
        let urls: Vec<_> = new.console().unwrap().relying_party.consoles.values().map(String::as_str).collect();
        let mut next = signed(&old, None, &[ERIN, FRANK, GRACE]);
        next.attach(passkey_signature(ZOE, next.digest(), &urls));
        let is_signed = next.signers(new.admins()).is_ok_and(|names| names.len() == 4);
        assert_eq!(is_signed, expected.is_none(), "{edits:?}");
    }
}

#[test]
fn an_altered_passkey_does_not_count_but_a_new_one_or_a_key_file_does() {
    let old = needing_zoe(5);
    assert_eq!(lockout(&old, &[("console.toml", "id = \"Zg\"", "id = \"Zw\"")]), Some(ALTERED));
    for (admin, expected) in [(true, None), (false, Some(ALTERED))] {
        let entry = EnrolledPasskey { admin, ..enrolled("zoe", 103) }.entry();
        assert_eq!(lockout(&old, &[OTHER_DOMAIN, ("console.toml", "", entry.as_str())]), expected);
    }
    assert_eq!(lockout(&active(5), &[OTHER_DOMAIN, CONSOLE_WITHOUT_NODE]), None);
}

#[test]
fn relabelling_a_synced_passkey_does_not_make_it_device_bound() {
    let synced = ("console.toml", "false\nid = \"Zg\"", "true\nid = \"Zg\"");
    let relabelled = ("console.toml", "synced = true", "synced = false");
    let bound = ("groups.toml", "", "[[group]]\nname = \"vault\"\npersons = [\"zoe\"]\npasskeys = \"device-bound\"");
    let old = with(&needing_zoe(5), &[synced]);
    assert_eq!(lockout(&old, &[relabelled]), None);
    assert_eq!(lockout(&old, &[relabelled, bound]), Some(ALTERED));
    assert_eq!(lockout(&needing_zoe(2), &[synced]), Some(ALTERED));
}

#[test]
fn admins_and_a_way_to_propose_must_remain() {
    let old = treasury();
    let roster = text(&old, "roster.toml");
    let admins = &roster[roster.find("[[admin]]").unwrap()..];
    let no_admins = [("roster.toml", admins, ""), ("roster.toml", "admins_needed = 2", "")];
    assert_eq!(lockout(&old, &no_admins), Some(Lockout::NoAdmins));

    assert_eq!(lockout(&old, &NO_TLS_KEYS[..1]), None);
    assert_eq!(lockout(&old, &NO_TLS_KEYS), Some(Lockout::NoProposer));
    assert_eq!(lockout(&active(5), &NO_TLS_KEYS), None, "Zoe can propose in a console");
}

#[test]
fn nodes_and_auditors_refuse_a_lockout_if_either_bundle_has_edition_5() {
    for (before, after, is_refused) in [(4, 4, false), (4, 5, true), (5, 4, true), (5, 5, true)] {
        let first = signed(&active(before), None, &[ERIN, FRANK]);
        let previous = first.verify(Trust::Pinned(first.digest()), EVENING).unwrap();
        let audited = AuditBundle::load(first, None).unwrap();
        let files = second_version(with(&needing_zoe(after), &[CONSOLE_WITHOUT_NODE]));
        let mut forced = edited(&signed(&files, None, &[]), |body| body.previous = previous.digest().0.to_vec());
        forced.sign(&key(ERIN));
        forced.attach(passkey_signature(ZOE, forced.digest(), &CONSOLE_URLS));

        let expected = is_refused.then_some(BundleVerifyError::Lockout(TOO_FEW_CONSOLES));
        for trust in [Trust::SuccessorOf(&previous), Trust::CertifiedSuccessorOf(&previous)] {
            assert_eq!(forced.verify(trust, EVENING).err(), expected, "{before} to {after}");
        }
        assert!(forced.verify(Trust::PreviouslyVerified(forced.digest()), EVENING).is_ok());
        assert_eq!(AuditBundle::load(forced, Some(&audited)).err(), expected);
    }
}

#[test]
fn the_review_warns_without_failing_if_the_admins_need_every_console() {
    for (files, is_warned) in
        [(needing_zoe(5), true), (with(&needing_zoe(5), &[THIRD_CONSOLE]), false), (active(5), false)]
    {
        let review = Review::new(&bundle(&files), &files);
        assert_eq!(review.warnings.contains(&ADMINS_NEED_EVERY_CONSOLE), is_warned);
        assert!(!review.has_failed());
    }
}

#[test]
fn a_split_defers_only_the_restriction_that_would_lock_the_admins_out() {
    // The URL without a node lets the first bundle load with `pages_needed = 2`.
    let one_console = ("console.toml", "pages_needed = 2", "pages_needed = 1");
    let old = with(&needing_zoe(5), &[CONSOLE_WITHOUT_NODE, one_console]);
    let draft = with(&needing_zoe(5), &[CONSOLE_WITHOUT_NODE, THIRD_CONSOLE, NO_TLS_KEYS[0]]);

    let (found, _) = checked_split(&old, &draft);
    let first = found.pair.unwrap().first;
    assert_eq!(first.console().unwrap().relying_party.consoles_needed, 1);
    assert!(found.deferred.iter().any(|one| one.reason.contains("lock the admins out")));
}
