//! Signed bundles: signatures, chaining and validity periods.

use crate::common::bundle::*;
use crate::common::treasury::*;
use proptest::prelude::*;
use prost::Message as _;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Digest, Reason, UnixMillis};
use tally_policy::versions::VERSION_STEP_MAX;
use tally_policy::{
    BUNDLE_TYPE, Bundle, BundleVerifyError, Decision, SignedBundle, TIME_LOCK_DEFAULT_MS, Trust, VALIDITY_MAX_MS,
    Validity,
};

fn first() -> SignedBundle {
    signed(&treasury(), None, &[ERIN, FRANK])
}

fn verified_first() -> Bundle {
    let first = first();
    first.verify(Trust::Pinned(first.digest()), EVENING).unwrap_or_else(|e| panic!("{e}"))
}

/// A signed bundle that `pack` would refuse as a successor.
fn handcrafted(files: &Files, previous: Option<Digest>) -> SignedBundle {
    let mut signed = edited(&signed(files, None, &[]), |body| {
        body.previous = previous.map(|d| d.0.to_vec()).unwrap_or_default();
    });
    [ERIN, FRANK].iter().for_each(|seed| signed.sign(&key(*seed)));
    signed
}

fn refused_after(previous: &Bundle, next: &SignedBundle) -> BundleVerifyError {
    refused_at(next, Trust::SuccessorOf(previous), EVENING)
}

fn refused_at(signed: &SignedBundle, trust: Trust<'_>, now: UnixMillis) -> BundleVerifyError {
    match signed.verify(trust, now) {
        Ok(_) => panic!("the bundle passed verification"),
        Err(e) => e,
    }
}

#[test]
fn s_2_3_each_bundle_is_signed_by_the_admins_of_its_predecessor() {
    let first = verified_first();
    assert_eq!((first.version(), first.header().previous, first.header().validity), (1, None, Some(month())));
    let mut files = next(2);
    // The admins of the first bundle sign the second. Admins added by the second cannot sign it.
    change(&mut files, "roster.toml", "5c9c6df261c9cb840475776aaefcd944b405328fab28f9b3a95ef40490d3de84", &pubkey(50));
    let second = signed(&files, Some(&first), &[ERIN, GRACE]);
    let second = second.verify(Trust::SuccessorOf(&first), EVENING).unwrap();
    assert_eq!((second.version(), second.header().previous), (2, Some(first.digest())));
    let third = signed(&next(3), Some(&second), &[ERIN, FRANK]);
    assert!(matches!(refused_after(&second, &third), BundleVerifyError::Signature { key } if key.contains("5c9c6df2")));
    let third = signed(&next(3), Some(&second), &[50, FRANK]);
    assert_eq!(third.verify(Trust::SuccessorOf(&second), EVENING).unwrap().digest(), third.digest());
}

fn pubkey(seed: u8) -> String {
    key(seed).verifying_key().to_string().replace("ed25519:", "")
}

/// The quorum counts admins, not keys (S-2.3).
#[test]
fn a_bundle_with_one_signature_too_few_is_refused() {
    let first = verified_first();
    let open = |by: &[u8]| signed(&next(2), Some(&first), by).verify(Trust::SuccessorOf(&first), EVENING).map(|_| ());
    let too_few = |have| Err(BundleVerifyError::TooFewSignatures { have, need: 2 });
    assert_eq!(open(&[]), too_few(0));
    assert_eq!(open(&[ERIN]), too_few(1));
    assert_eq!(open(&[ERIN, ERIN]), too_few(1));
    assert_eq!(open(&[GRACE, GRACES_SECOND]), too_few(1));
    assert_eq!(open(&[GRACE, GRACES_SECOND, FRANK]), Ok(()));
    // A non-admin signature is rejected even alongside enough valid ones, because it shows an unauthorised attempt.
    assert!(matches!(open(&[ERIN, FRANK, ALICE]), Err(BundleVerifyError::Signature { .. })));
    let message = open(&[ERIN]).unwrap_err().to_string();
    assert_eq!(message, "1 of the 2 required admins have signed; collect more signatures");

    let pinned = signed(&treasury(), None, &[ERIN]);
    assert_eq!(refused_at(&pinned, Trust::Pinned(pinned.digest()), EVENING).to_string(), message);
    assert_eq!(pinned.verify(Trust::PreviouslyVerified(pinned.digest()), EVENING).unwrap().digest(), pinned.digest());
}

#[test]
fn bundle_is_usable_only_during_its_validity_period() {
    let first = first();
    let at = |now| first.verify(Trust::Pinned(first.digest()), now).map(|_| ());
    let end = EVENING.plus(VALIDITY_MAX_MS);
    assert_eq!(at(EVENING.minus(1_000)), Ok(()));
    assert_eq!(at(EVENING.minus(1_001)), Err(BundleVerifyError::NotYetValid { not_before: EVENING }));
    assert_eq!(at(end.plus(999)), Ok(()));
    assert_eq!(at(end.plus(1_000)), Err(BundleVerifyError::Expired { not_after: end }));

    // An expired bundle denies every request, but is still the predecessor of the next bundle.
    let bundle = first.verify(Trust::PreviouslyVerified(first.digest()), end.plus(DAY_MS)).unwrap();
    let facts = payout(1);
    let late = sign_as(&bundle, "payout-service", "hot", &facts, end.plus(DAY_MS));
    assert_eq!(denied(late).reason, Reason::BundleExpired);
    assert_eq!(sign_as(&bundle, "payout-service", "hot", &facts, EVENING), permit("payouts-small"));
    let validity = Validity { not_before: end, not_after: end.plus(DAY_MS) };
    let mut next = SignedBundle::pack(&next(2), Some(&bundle), validity).unwrap();
    [ERIN, FRANK].iter().for_each(|seed| next.sign(&key(*seed)));
    assert!(next.verify(Trust::SuccessorOf(&bundle), end).is_ok());
}

#[test]
fn a_bundle_is_valid_for_a_month_at_most() {
    let pack = |not_after: u64| {
        let validity = Validity { not_before: EVENING, not_after: UnixMillis(not_after) };
        SignedBundle::pack(&treasury(), None, validity).map(|_| ())
    };
    assert_eq!(pack(EVENING.0 + VALIDITY_MAX_MS), Ok(()));
    for (not_after, ms) in [(EVENING.0 + VALIDITY_MAX_MS + 1, VALIDITY_MAX_MS + 1), (EVENING.0, 0), (0, 0)] {
        assert_eq!(pack(not_after), Err(BundleVerifyError::Validity { ms, most_ms: VALIDITY_MAX_MS }));
    }
    // A bundle built without `pack` is rejected on verification.
    let long = edited(&first(), |body| body.not_after_ms += 1);
    assert!(matches!(refused_at(&long, Trust::Pinned(long.digest()), EVENING), BundleVerifyError::Validity { .. }));
    let unlimited = edited(&first(), |body| (body.not_before_ms, body.not_after_ms) = (0, 0));
    assert!(matches!(
        refused_at(&unlimited, Trust::PreviouslyVerified(unlimited.digest()), EVENING),
        BundleVerifyError::Validity { .. }
    ));
}

#[test]
fn s_2_4_forks_downgrades_and_broken_chains_are_refused() {
    let first = verified_first();
    let second = signed(&next(2), Some(&first), &[ERIN, FRANK]).verify(Trust::SuccessorOf(&first), EVENING).unwrap();
    // Two bundles of one version.
    let mut other = next(2);
    change(&mut other, "policy.cedar", "500000", "500001");
    let fork = handcrafted(&other, Some(first.digest()));
    assert_eq!(refused_after(&second, &fork), BundleVerifyError::Forked { version: 2, active: second.digest() });
    assert!(fork.verify(Trust::SuccessorOf(&first), EVENING).is_ok());
    // The same one once more.
    let again = signed(&next(2), Some(&first), &[GRACE, FRANK]);
    assert_eq!(refused_after(&second, &again), BundleVerifyError::AlreadyActive);
    // A downgrade.
    let downgrade = handcrafted(&treasury(), Some(second.digest()));
    assert_eq!(refused_after(&second, &downgrade), BundleVerifyError::Downgraded { version: 1, active: 2 });
    // Too large a version gap, the wrong predecessor, and no predecessor.
    for (version, previous) in [(2 + VERSION_STEP_MAX + 1, Some(second.digest())), (3, Some(first.digest())), (3, None)]
    {
        let broken = handcrafted(&next(version), previous);
        let expected = BundleVerifyError::BrokenChain { version, active_version: 2, active: second.digest() };
        assert_eq!(refused_after(&second, &broken), expected);
    }
    // Version numbers may be skipped, because bundles can be vetoed.
    for version in [3, 2 + VERSION_STEP_MAX] {
        assert!(
            handcrafted(&next(version), Some(second.digest())).verify(Trust::SuccessorOf(&second), EVENING).is_ok()
        );
    }
    // Packing fails early, so admins are not asked to sign a bundle that no node would accept.
    let packed = SignedBundle::pack(&next(99), Some(&second), month());
    assert!(matches!(packed, Err(BundleVerifyError::BrokenChain { version: 99, .. })));
}

#[test]
fn the_edition_of_the_successor_decides_how_far_its_version_may_be() {
    let with_edition = |version: u64, edition: u32| {
        let mut files = next(version);
        change(&mut files, "bundle.toml", "edition = 2", &format!("edition = {edition}"));
        files
    };
    for previous_edition in [2, 4, 5] {
        let first = signed(&with_edition(1, previous_edition), None, &[ERIN, FRANK]);
        let previous = first.verify(Trust::Pinned(first.digest()), EVENING).unwrap();
        for (edition, highest) in [(4, 17), (5, 1_000_001)] {
            let valid = signed(&with_edition(highest, edition), Some(&previous), &[ERIN, FRANK]);
            assert_eq!(valid.verify(Trust::SuccessorOf(&previous), EVENING).unwrap().version(), highest);

            let too_far = handcrafted(&with_edition(highest + 1, edition), Some(previous.digest()));
            assert!(matches!(refused_after(&previous, &too_far), BundleVerifyError::BrokenChain { .. }));
        }
    }
}

#[test]
fn first_bundle_must_match_the_pin() {
    let first = first();
    let other = Digest([1; 32]);
    let expected = BundleVerifyError::OtherDigest { expected: other, found: first.digest() };
    assert_eq!(refused_at(&first, Trust::Pinned(other), EVENING), expected);
    assert_eq!(refused_at(&first, Trust::PreviouslyVerified(other), EVENING), expected);
    let mut elsewhere = next(2);
    change(&mut elsewhere, "roster.toml", "cluster = \"example\"", "cluster = \"other\"");
    let e = SignedBundle::pack(&elsewhere, Some(&verified_first()), month()).unwrap_err();
    assert_eq!(e.to_string(), "the bundle is for cluster `other`, not `example`");
    let nobody = example();
    let unsigned = SignedBundle::pack(&nobody, None, month()).unwrap();
    assert_eq!(refused_at(&unsigned, Trust::Pinned(unsigned.digest()), EVENING), BundleVerifyError::NoAdmins);
}

#[test]
fn newer_format_versions_are_reported() {
    let later = edited_bytes(&first(), |body| body.format = 2);
    let e = SignedBundle::from_bytes(&later).unwrap_err();
    assert_eq!(e, BundleVerifyError::UnknownFormat { found: 2, known: 1 });
    // The signed header must match the files.
    let other_version = edited(&first(), |body| body.version = 7);
    let e = refused_at(&other_version, Trust::PreviouslyVerified(other_version.digest()), EVENING).to_string();
    assert!(e.starts_with("bundle.toml: the version here is not the one"), "{e}");
    let other_delay = edited(&first(), |body| body.loosening_delay_ms -= 1);
    let e = refused_at(&other_delay, Trust::PreviouslyVerified(other_delay.digest()), EVENING).to_string();
    assert!(e.starts_with("bundle.toml: the time lock here is not the one"), "{e}");
}

#[test]
fn a_successor_cannot_choose_the_unit_of_a_limit() {
    use crate::limits::units::{BNB_CHAIN, activated, draft};
    let first = activated(&draft(1, 4, &[]), None);
    let honest = signed(&draft(2, 4, &[BNB_CHAIN]), Some(&first), &[]);
    let edits: [fn(&mut Vec<LimitUnit>); 4] = [
        Vec::clear,
        |units| units[0].decimals = 7,
        |units| units[0].decimals = 18,
        |units| units.push(LimitUnit { limit: "vendor-hour".into(), decimals: 6 }),
    ];
    for edit in edits {
        let mut forged = edited(&honest, |body| edit(&mut body.limit_units));
        [ERIN, FRANK].into_iter().for_each(|seed| forged.sign(&key(seed)));
        let error = refused_at(&forged, Trust::SuccessorOf(&first), EVENING).to_string();
        assert!(error.starts_with("limits.toml: the unit of a limit here is not the one"), "{error}");
    }
}

#[test]
fn bundle_encoding_is_canonical() {
    let twice = |body: &mut Body| body.files.push(body.files.last().unwrap().clone());
    let unsorted = |body: &mut Body| body.files.reverse();
    let previous = |body: &mut Body| body.previous = vec![1; 31];
    for edit in [twice, unsorted, previous] {
        assert_eq!(SignedBundle::from_bytes(&edited_bytes(&first(), edit)), Err(BundleVerifyError::NotCanonical));
    }
    let mut longer = first().to_bytes();
    longer.extend_from_slice(&[0x98, 0x06, 0x01]); // field 99, varint 1
    assert_eq!(SignedBundle::from_bytes(&longer), Err(BundleVerifyError::NotCanonical));
    assert!(matches!(SignedBundle::from_bytes(&vec![0; 17 << 20]), Err(BundleVerifyError::Oversized { .. })));
}

/// A directory and its signed form go through one digest function.
#[test]
fn directory_and_signed_bundle_use_the_same_digest_function() {
    let directory = bundle(&treasury());
    let packed = first();
    let as_directory = edited(&packed, |body| (body.not_before_ms, body.not_after_ms) = (0, 0));
    assert_eq!(as_directory.digest(), directory.digest());
    assert_ne!(packed.digest(), directory.digest());
    assert_eq!(packed.files().unwrap(), treasury());
    assert_eq!(directory.header().time_lock_ms, TIME_LOCK_DEFAULT_MS);
    let e = load_error(&changed("bundle.toml", "\"24h\"", "\"59m\"")).to_string();
    assert!(e.starts_with("bundle.toml:3:19: `59m` is not a valid time lock: 1h to 30d"), "{e}");
}

/// Decodes the envelope, edits the body, and returns it without signatures.
fn edited_bytes(signed: &SignedBundle, edit: impl FnOnce(&mut Body)) -> Vec<u8> {
    let envelope = Envelope::decode(signed.to_bytes().as_slice()).unwrap();
    let mut body = Body::decode(envelope.payload.as_slice()).unwrap();
    assert_eq!(body.encode_to_vec(), envelope.payload);
    edit(&mut body);
    let payload = body.encode_to_vec();
    Envelope { payload, payload_type: BUNDLE_TYPE.into(), signatures: vec![] }.encode_to_vec()
}

pub fn edited(signed: &SignedBundle, edit: impl FnOnce(&mut Body)) -> SignedBundle {
    SignedBundle::from_bytes(&edited_bytes(signed, edit)).unwrap()
}

/// An independent definition of the body's wire format.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Body {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(string, tag = "2")]
    cluster: String,
    #[prost(uint64, tag = "3")]
    version: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub previous: Vec<u8>,
    #[prost(uint64, tag = "5")]
    not_before_ms: u64,
    #[prost(uint64, tag = "6")]
    not_after_ms: u64,
    #[prost(uint64, tag = "7")]
    loosening_delay_ms: u64,
    #[prost(message, repeated, tag = "8")]
    files: Vec<File>,
    #[prost(message, repeated, tag = "9")]
    limit_units: Vec<LimitUnit>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LimitUnit {
    #[prost(string, tag = "1")]
    limit: String,
    #[prost(uint32, tag = "2")]
    decimals: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct File {
    #[prost(string, tag = "1")]
    path: String,
    #[prost(bytes = "vec", tag = "2")]
    content: Vec<u8>,
}

/// S-2.0: no byte can be changed without detection.
#[test]
fn every_flipped_byte_of_a_signed_bundle_is_refused() {
    let first = verified_first();
    let good = signed(&next(2), Some(&first), &[ERIN, GRACE]).to_bytes();
    assert!(SignedBundle::from_bytes(&good).unwrap().verify(Trust::SuccessorOf(&first), EVENING).is_ok());
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1 << (at % 8);
        let verified = SignedBundle::from_bytes(&bad).and_then(|b| b.verify(Trust::SuccessorOf(&first), EVENING));
        assert!(verified.is_err(), "byte {at}");
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_are_rejected(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(SignedBundle::from_bytes(&bytes).is_err());
    }
}

#[test]
fn admins_are_parsed_strictly() {
    let refused = |from, to| load_error(&changed("roster.toml", from, to)).to_string();
    for (from, to, part) in [
        (
            "admins_needed = 2",
            "admins_needed = 4",
            "`admins_needed` must be set, to a value from 1 to the number of admins (3)",
        ),
        ("admins_needed = 2", "admins_needed = 0", "roster.toml:6:17: `admins_needed` must be set"),
        ("admins_needed = 2", "", "`admins_needed` must be set"),
        ("\"frank\"", "\"erin\"", "admin `erin` appears twice"),
        (
            "d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737",
            &pubkey(ERIN),
            "public key `ed25519:5c9c6df2",
        ),
        ("[\"ed25519:d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737\"]", "[]", "`frank` has no keys"),
        // An admin cannot share a key with a client.
        (
            "d04ab232742bb4ab3a1368bd4615e4e6d0224ab71a016baf8520a332c9778737",
            "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
            "appears twice",
        ),
    ] {
        let e = refused(from, to);
        assert!(e.starts_with("roster.toml:") && e.contains(part), "{from}: {e}");
    }
}

#[test]
fn content_digest_covers_the_payload_type() {
    let first = first();
    let envelope = Envelope::decode(first.to_bytes().as_slice()).unwrap();
    assert_eq!((content_digest(&envelope), envelope.payload_type.as_str()), (first.digest(), BUNDLE_TYPE));
    assert!(matches!(sign(&verified_first(), &payout(1)), Decision::Permit { .. }));
}

/// A rule that Cedar rejects is reported with its source location, whether or not the bundle is signed.
#[test]
fn invalid_bundle_is_rejected_with_the_source_location() {
    let wrong = changed("policy.cedar", "context.tx.amount.lessThanOrEqual", "context.tx.ammount.lessThanOrEqual");
    let e = SignedBundle::pack(&wrong, None, month()).unwrap_err().to_string();
    assert!(e.starts_with("policy.cedar:8:11: ") && e.contains("`amount`"), "{e}");
    let handcrafted = edited(&first(), |body| {
        let policy = body.files.iter_mut().find(|f| f.path == "policy.cedar").unwrap();
        policy.content.clone_from(&wrong["policy.cedar"]);
    });
    let verified = refused_at(&handcrafted, Trust::PreviouslyVerified(handcrafted.digest()), EVENING);
    assert!(matches!(&verified, BundleVerifyError::Content(content) if content.to_string() == e), "{verified}");
}
