//! A limit keeps its unit from bundle to bundle, and the diff says when a count restarts.

use crate::common::bundle::*;
use crate::common::exchange::with_request;
use crate::common::treasury::{ERIN, FRANK, signed, treasury};
use crate::split::{Replacement, with};
use tally_domain::facts::{AssetRef, Facts, Movement, TransactionFacts};
use tally_policy::{Bundle, Trust, changes, charges, is_restrictive};
use tally_policy_tools::Review;

const BNB_USDC: &str = "0x8ac76a51cc950d9822d68b83fe1ad97b32cd580d";

/// Adds a chain on which USDC has 18 decimals.
pub const BNB_CHAIN: Replacement<'static> = (
    "assets.toml",
    "",
    "[[asset]]\nsymbol = 'BNB'\nchain = 'eip155:56'\ndecimals = 18\n\
     [[asset]]\nsymbol = 'USDC'\nchain = 'eip155:56'\ncontract = '0x8ac76a51cc950d9822d68b83fe1ad97b32cd580d'\ndecimals = 18",
);

pub fn draft(version: u64, edition: u8, edits: &[Replacement<'_>]) -> Files {
    let mut files = with(&treasury(), edits);
    files.insert("bundle.toml".into(), format!("version = {version}\nedition = {edition}\n").into());
    files
}

/// Signs the files, and loads them as a node does after a restart.
pub fn activated(files: &Files, previous: Option<&Bundle>) -> Bundle {
    let signed = signed(files, previous, &[ERIN, FRANK]);
    signed.verify(previous.map_or(Trust::Pinned(signed.digest()), Trust::SuccessorOf), EVENING).unwrap();
    signed.verify(Trust::PreviouslyVerified(signed.digest()), EVENING).unwrap()
}

/// The charge and the budget of the limit on USDC.
fn charge(bundle: &Bundle, facts: &Facts) -> (u128, u128) {
    let all = with_request("hot", facts, |request| charges(bundle, request)).unwrap();
    all.iter().find(|charge| charge.limit.as_str() == "hot-usdc-day").map(|charge| (charge.amount, charge.max)).unwrap()
}

fn descriptions(old: &Bundle, new: &Bundle) -> Vec<String> {
    changes(old, new).into_iter().filter(|change| change.file == "limits.toml").map(|c| c.description.into()).collect()
}

#[test]
fn a_limit_keeps_its_unit_when_a_chain_joins_or_leaves_and_when_the_edition_rises() {
    for (before, after) in [(&[][..], &[BNB_CHAIN][..]), (&[BNB_CHAIN], &[])] {
        for edition in [3, 4] {
            let first = activated(&draft(1, edition, before), None);
            let second = activated(&draft(2, 4, after), Some(&first));
            let renewed = activated(&draft(3, 4, after), Some(&second));
            let simulated = bundle(&draft(3, 4, after)).with_units_of(&second);
            for later in [&second, &renewed, &simulated] {
                assert_eq!(charge(later, &payout(7)), charge(&first, &payout(7)));
            }
            assert_eq!(descriptions(&first, &bundle(&draft(2, 4, after))), [""; 0]);
            let lower = [after, &[("limits.toml", "2_000_000", "5")]].concat();
            assert_eq!(descriptions(&second, &bundle(&draft(3, 4, &lower))), ["the limit is lower"]);
            assert!(is_restrictive(&changes(&second, &activated(&draft(3, 4, &lower), Some(&second)))));
        }
    }
}

#[test]
fn an_amount_below_the_inherited_unit_is_rounded_up() {
    let second = activated(&draft(2, 4, &[BNB_CHAIN]), Some(&activated(&draft(1, 4, &[]), None)));
    for (wei, expected) in [(1, 1), (1_000_000_000_000, 1), (1_000_000_000_001, 2)] {
        let movement = Movement { asset: AssetRef::Contract(BNB_USDC.into()), ..usdc(wei, VENDOR) };
        let facts = Facts::Transaction(TransactionFacts { chain: "eip155:56".into(), ..transfer(vec![movement]) });
        assert_eq!(charge(&second, &facts).0, expected);
    }
}

#[test]
fn the_diff_and_the_review_say_when_a_count_restarts() {
    for (edition, edit, restarts) in [
        (3, BNB_CHAIN, true),
        (4, BNB_CHAIN, false),
        (4, ("limits.toml", "hot-usdc-day", "renamed"), true),
        (4, ("limits.toml", "by = [\"key\"]", "by = [\"client\"]"), true),
        (4, ("limits.toml", "asset = \"USDC\"", "asset = \"ETH\""), true),
        (4, ("limits.toml", "2_000_000", "3_000_000"), false),
    ] {
        let old = bundle(&draft(1, edition, &[]));
        let files = draft(2, edition, &[edit]);
        assert_eq!(descriptions(&old, &bundle(&files)).concat().contains("restarts its count"), restarts, "{edit:?}");
        let warnings = Review::of_draft(Some(&old), &bundle(&files), &files).warnings.concat();
        assert_eq!(warnings.contains("restarts the count of limit `hot-usdc-day`"), restarts, "{edit:?}");
    }
}

#[test]
fn allowances_that_no_limit_counts_get_a_warning() {
    let transfers_only = ("limits.toml", "asset = \"USDC\"", "asset = \"USDC\"\naction = \"sign\"");
    let counted =
        ("limits.toml", "", "[[limit]]\nid = 'a'\nasset = 'USDC'\naction = 'sign_allowance'\nmax = '9'\nper = '1h'");
    for (edits, expected) in [(&[][..], false), (&[transfers_only], true), (&[transfers_only, counted], false)] {
        let warnings: String = source_warnings(&draft(1, 4, edits)).iter().map(ToString::to_string).collect();
        assert_eq!(warnings.contains("`approve-vendors` grants allowances, which limit `hot-usdc-day`"), expected);
        assert!(!warnings.contains("deeds-are-lent"));
    }
}

#[test]
fn another_symbol_restarts_a_count_by_asset() {
    let old = draft(1, 4, &[("limits.toml", "by = [\"to\"]", "by = [\"asset\"]")]);
    let mut new = old.clone();
    for path in ["assets.toml", "policy.cedar"] {
        new.insert(path.into(), crate::common::treasury::text(&old, path).replace("DEED", "TITLE").into());
    }
    let expected = ["an asset has another symbol, which restarts the count for that asset"];
    assert_eq!(descriptions(&bundle(&old), &bundle(&new)), expected);
}
