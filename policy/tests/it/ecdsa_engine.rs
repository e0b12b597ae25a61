//! The setting `ecdsa_engine`: the switch to the native engine is permissive, and cannot be undone.

use crate::bundles::edited;
use crate::common::bundle::*;
use crate::common::treasury::*;
use crate::split::{active, checked_split, with};
use tally_domain::EcdsaEngine::{Legacy, Native};
use tally_policy::{AuditBundle, BundleVerifyError, Direction, SignedBundle, Trust, changes};
use tally_policy_tools::renewal;

const NATIVE: &str = "edition = 3\necdsa_engine = \"native\"";

/// The ways to select the legacy engine.
const LEGACY: [&str; 4] = ["edition = 3\necdsa_engine = \"legacy\"", "edition = 3", "edition = 2", ""];

fn files(version: u64, settings: &str) -> Files {
    let mut files = treasury();
    files.insert("bundle.toml".into(), format!("version = {version}\n{settings}\n").into_bytes());
    files
}

#[test]
fn invalid_settings_are_explained() {
    for (settings, part) in [
        ("edition = 2\necdsa_engine = \"native\"", "bundle.toml:3:16: `ecdsa_engine` requires bundle edition 3"),
        ("edition = 3\necdsa_engine = \"Native\"", "`Native` is not a valid ECDSA engine: `native` or `legacy`"),
        ("edition = 3\necdsa_engine = native", "bundle.toml:3:16: invalid value: write text in quotes"),
    ] {
        let error = load_error(&files(1, settings)).to_string();
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn the_switch_is_permissive_and_says_that_it_cannot_be_undone() {
    for settings in LEGACY {
        let first = signed(&files(1, settings), None, &[ERIN, FRANK]);
        let first = first.verify(Trust::Pinned(first.digest()), EVENING).unwrap();
        let second = signed(&files(2, NATIVE), Some(&first), &[ERIN, FRANK]);
        let second = second.verify(Trust::SuccessorOf(&first), EVENING).unwrap();
        assert_eq!((first.ecdsa_engine(), second.ecdsa_engine()), (Legacy, Native));
        let change = changes(&first, &second).into_iter().find(|change| change.item == "ecdsa_engine").unwrap();
        assert_eq!(change.direction, Direction::Permissive);
        assert!(change.description.contains("from legacy to native; this cannot be undone"), "{change}");
    }
    assert_eq!(changes(&bundle(&files(1, LEGACY[0])), &bundle(&files(2, LEGACY[1]))), []);
}

#[test]
fn admins_nodes_and_auditors_refuse_a_return_to_the_legacy_engine() {
    let first = signed(&files(1, NATIVE), None, &[ERIN, FRANK]);
    let native = first.verify(Trust::Pinned(first.digest()), EVENING).unwrap();
    let audited = AuditBundle::load(first, None).unwrap();
    let refused = Some(BundleVerifyError::LegacyEngine);
    for settings in LEGACY {
        let files = files(2, settings);
        assert_eq!(SignedBundle::pack(&files, Some(&native), month()).err(), refused);
        let mut forced = edited(&signed(&files, None, &[]), |body| body.previous = native.digest().0.to_vec());
        [ERIN, FRANK].iter().for_each(|seed| forced.sign(&key(*seed)));
        for trust in [Trust::SuccessorOf(&native), Trust::CertifiedSuccessorOf(&native)] {
            assert_eq!(forced.verify(trust, EVENING).err(), refused);
        }
        assert_eq!(AuditBundle::load(forced, Some(&audited)).err(), refused);
    }
    assert!(BundleVerifyError::LegacyEngine.to_string().contains("must have the line `ecdsa_engine = \"native\"`"));
}

#[test]
fn renewals_keep_the_engine() {
    for renew in [renewal::files, renewal::superseding_files] {
        assert_eq!(bundle(&renew(files(1, NATIVE), 2).unwrap()).ecdsa_engine(), Native);
    }
}

#[test]
fn a_split_draft_switches_in_its_second_bundle() {
    let switch = ("bundle.toml", "", "ecdsa_engine = \"native\"");
    let draft = with(&active(3), &[switch, ("bundle.toml", "", "max_validity = \"20d\"")]);
    let pair = checked_split(&active(3), &draft).0.pair.unwrap();
    assert_eq!((pair.first.ecdsa_engine(), pair.first.max_validity_ms()), (Legacy, 20 * 24 * 3_600_000));
    assert_eq!(bundle(&pair.second_files).ecdsa_engine(), Native);
}
