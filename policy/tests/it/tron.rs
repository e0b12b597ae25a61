//! Tron: expiry, the fee cap, addresses, and bundles of editions that do not support it.

use crate::common::bundle::*;
use tally_domain::facts::{AssetRef, Expiry, Facts, OpaqueFacts, Payout, SpendFacts, SpendTerms};
use tally_domain::{ExactNetwork, UnixMillis};
use tally_policy::{Bundle, Decision};

const VENDOR: &str = "TCFuxhPHVgjZr5ZrbQitHzAqmziNKS8X4t";

/// Payee names are told from mistyped addresses by their digits, and this address has none.
const WITHOUT_DIGITS: &str = "TCHDTPNcQPRirUjCQVWpLBmfgVALanZBBH";

const TRX: u64 = 1_000_000;
const MINUTE: u64 = 60_000;

const RULES: &str = r#"
@id("small")
permit (principal, action == Action::"sign", resource)
when { context.tx.to in List::"vendors" && context.tx.amount.lessThanOrEqual(decimal("100")) };

@id("large") @approvals("2 of treasury")
permit (principal, action in [Action::"sign", Action::"sign_opaque"], resource);
"#;

const ASSETS: &str = "[[asset]]\nsymbol = \"TRX\"\nchain = \"tron:728126428\"\ndecimals = 6\n";

fn files(edition: u32, replaced: &[(&str, &str)]) -> Files {
    let settings = format!("version = 1\nedition = {edition}\n");
    let mut files = example();
    let own = [
        ("bundle.toml", settings.as_str()),
        ("policy.cedar", RULES),
        ("assets.toml", ASSETS),
        ("groups.toml", include_str!("../../examples/wallets/groups.toml")),
        ("roster.toml", include_str!("../../examples/wallets/roster.toml")),
        ("lists/vendors.txt", if edition == 3 { VENDOR } else { STRANGER }),
    ];
    files.extend(own.iter().chain(replaced).map(|(path, text)| ((*path).into(), text.as_bytes().into())));
    files
}

fn transfer_of(trx: u64, fee: u64, expires_at: UnixMillis) -> Facts {
    Facts::Spend(SpendFacts {
        network: ExactNetwork::Tron,
        payouts: vec![Payout::transfer(AssetRef::Native, (trx * TRX).into(), VENDOR.into())],
        retained: Vec::new(),
        fee,
        fee_rate: 0,
        memos: Vec::new(),
        hints: Vec::new(),
        terms: SpendTerms::Tron { expires_at, fee_limit: 0, delegation: None },
    })
}

/// Returns the permitting rule, the denial's reason, or `waits` if approval is needed.
fn verdict(bundle: &Bundle, facts: &Facts) -> String {
    match sign(bundle, facts) {
        Decision::Permit { rule } => rule,
        Decision::Deny(denied) => denied.reason.as_str().into(),
        Decision::NeedsApproval(_) => "waits".into(),
    }
}

#[test]
fn transaction_must_be_valid_now_and_long_enough_for_approvers() {
    let bundle = bundle(&files(3, &[]));
    let expired = "BLOCKHASH_EXPIRED";
    for (expires_at, small, with_approval) in [
        (EVENING, expired, expired),
        (EVENING.plus(MINUTE), "small", expired),
        (EVENING.plus(2 * MINUTE), "small", "waits"),
        (EVENING.plus(24 * 60 * MINUTE), "small", "waits"),
        (EVENING.plus(25 * 60 * MINUTE), "TX_UNSAFE", "TX_UNSAFE"),
        (UnixMillis(i64::MAX.cast_unsigned()), "TX_UNSAFE", "TX_UNSAFE"),
    ] {
        let opaque = OpaqueFacts::new(ExactNetwork::Tron.chain(), "", "VoteWitnessContract is not decoded");
        let opaque = Facts::Opaque(OpaqueFacts { expiry: Expiry::At(expires_at), ..opaque });
        let all = [transfer_of(100, TRX, expires_at), transfer_of(101, TRX, expires_at), opaque];
        assert_eq!(all.map(|facts| verdict(&bundle, &facts)), [small, with_approval, with_approval], "{expires_at}");
    }
}

#[test]
fn fee_above_200_trx_needs_a_setting() {
    let with_fee = |files: &Files, fee| verdict(&bundle(files), &transfer_of(1, fee, EVENING.plus(MINUTE)));
    let raised = files(3, &[("networks.toml", "[[key]]\nname = \"hot\"\nnetwork = \"tron\"\nmax_fee = 200_000_001\n")]);
    assert_eq!(with_fee(&files(3, &[]), 200 * TRX), "small");
    assert_eq!(with_fee(&files(3, &[]), 200 * TRX + 1), "FEE_TOO_HIGH");
    assert_eq!(with_fee(&raised, 200 * TRX + 1), "small");
    let call = OpaqueFacts::new(ExactNetwork::Tron.chain(), VENDOR, "a call");
    let call = Facts::Opaque(OpaqueFacts { fee_max: u128::from(200 * TRX + 1).into(), ..call });
    assert_eq!([&files(3, &[]), &raised].map(|files| verdict(&bundle(files), &call)), ["FEE_TOO_HIGH", "waits"]);
    let on_nile = files(3, &[("networks.toml", "[[key]]\nname = \"hot\"\nnetwork = \"tron-nile\"\n")]);
    assert_eq!(with_fee(&on_nile, TRX), "CHAIN_MISMATCH");
}

#[test]
fn tron_addresses_and_networks_load_only_from_edition_three() {
    let limit = |to| format!("[[limit]]\nid = \"one\"\nasset = \"TRX\"\nmax = \"1\"\nper = \"1h\"\nto = \"{to}\"\n");
    let forbid = |condition: &str| {
        format!(
            "{RULES}@id(\"no\") forbid (principal, action == Action::\"sign_opaque\", resource) when {{ {condition} }};"
        )
    };
    for (path, text, said) in [
        ("lists/vendors.txt", VENDOR.to_owned(), "edition 3"),
        ("lists/vendors.txt", WITHOUT_DIGITS.to_owned(), "edition 3"),
        ("limits.toml", limit(VENDOR), "edition 3"),
        ("limits.toml", limit(WITHOUT_DIGITS), "edition 3"),
        ("networks.toml", "[[key]]\nname = \"hot\"\nnetwork = \"tron\"\n".to_owned(), "edition 3"),
        ("policy.cedar", forbid(&format!("context.opaque.to == Address::\"{VENDOR}\"")), "edition 3"),
        ("policy.cedar", forbid("context.opaque.chain == \"tron:728126428\""), "tron:728126428"),
    ] {
        bundle(&files(3, &[(path, &text)]));
        let error = load_error(&files(2, &[(path, &text)])).to_string();
        assert!(error.contains(said), "{text}: {error}");
    }
}

#[test]
fn edition_two_reads_a_tron_address_as_a_name_and_edition_three_as_a_second_payee() {
    let line = format!("{STRANGER}, {WITHOUT_DIGITS}");
    let older = bundle(&files(2, &[("lists/vendors.txt", &line)]));
    let names: Vec<_> = older.payee_lists().flat_map(|(_, payees)| payees).filter_map(|payee| payee.name).collect();
    assert_eq!(names, [WITHOUT_DIGITS]);
    let with_two = |second: &str| load_error(&files(3, &[("lists/vendors.txt", &format!("{STRANGER}, {second}"))]));
    assert_eq!(with_two(WITHOUT_DIGITS).to_string(), with_two(VENDOR).to_string());
}

#[test]
fn mistyped_addresses_and_chains_are_refused_with_the_right_form() {
    let in_hex = format!("41{}", "19".repeat(20));
    for (path, text, said) in [
        ("lists/vendors.txt", VENDOR.replace('4', "5"), "a Tron address (in Base58"),
        ("lists/vendors.txt", VENDOR.to_lowercase(), "a Tron address (in Base58"),
        ("lists/vendors.txt", in_hex.clone(), "a Tron address (in Base58"),
        ("assets.toml", format!("{ASSETS}contract = \"{in_hex}\"\n"), "a Tron address that begins with T"),
        ("assets.toml", ASSETS.replace("728126428", "0x2b6653dc"), "tron.md"),
        ("assets.toml", ASSETS.replace("= 6", "= 18"), "6 for TRX"),
    ] {
        let error = load_error(&files(3, &[(path, &text)])).to_string();
        assert!(error.contains(said), "{text}: {error}");
    }
}
