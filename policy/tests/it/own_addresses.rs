//! A key's own addresses: how movements between them are classified, decided, counted and shown on each chain.

mod files;

use crate::common::bundle::*;
use crate::common::exchange::*;
use tally_domain::facts::{
    AssetRef, CANCEL_NONCE, CLOSE_ACCOUNT, Delegation, Expiry, Facts, Movement, OpaqueFacts, Payee, Payout, SpendFacts,
    SpendTerms, TransactionFacts,
};
use tally_domain::{DerivationPath, ExactNetwork, KeyName, Reason};
use tally_policy::{Bundle, OverLimit, payouts, side_effects};

const SOLANA: &str = "solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp";
/// The fee of [`transfer`], in wei.
const EVM_FEE: u128 = 1_000_000_000_000_000;
const FEE: u64 = 500;

/// The example, with rules that reveal each movement's action.
fn permissive() -> Bundle {
    bundle(&exchange_with(&[("policy.cedar", ANY_MOVEMENT), ("limits.toml", "")]))
}

fn coins(amount: u128, from: &str, to: &str) -> Payout {
    Payout { paths: paths(from, to), ..Payout::transfer(AssetRef::Native, amount, "payee".into()) }
}

fn spend(network: ExactNetwork, terms: SpendTerms, payouts: Vec<Payout>, retained: Vec<Payout>) -> Facts {
    let memos = Vec::new();
    let hints = Vec::new();
    Facts::Spend(SpendFacts { network, payouts, retained, fee: FEE, fee_rate: 1, memos, hints, terms })
}

fn bitcoin(inputs: &[&str], payouts: Vec<Payout>, retained: Vec<Payout>) -> Facts {
    let inputs = inputs.iter().map(|path| DerivationPath::parse(path).unwrap()).collect();
    let terms = SpendTerms::Bitcoin { inputs, lock_time: 0, exclusion_outpoint: [1; 36] };
    spend(ExactNetwork::Bitcoin, terms, payouts, retained)
}

fn solana_terms(rent_bytes: u64, sponsored: &[&str]) -> SpendTerms {
    let sponsored = sponsored.iter().map(ToString::to_string).collect();
    SpendTerms::Solana { fee_payer: None, rent: 0, rent_bytes, sponsored, nonce: None }
}

fn solana(payouts: Vec<Payout>, retained: Vec<Payout>) -> Facts {
    spend(ExactNetwork::Solana, solana_terms(0, &[]), payouts, retained)
}

fn tron(payouts: Vec<Payout>, delegation: Option<Delegation>) -> Facts {
    let terms = SpendTerms::Tron { expires_at: EVENING.plus(3_600_000), fee_limit: 0, delegation };
    spend(ExactNetwork::parse("tron").unwrap(), terms, payouts, Vec::new())
}

fn ether(from: &str, to: &str) -> Facts {
    evm(vec![wei(7, VENDOR, paths(from, to))])
}

#[test]
fn side_effects_name_consolidations_the_fee_and_the_accounts_nonce() {
    let bundle = permissive();
    let key = KeyName::parse("hot").unwrap();
    let effects = |from: &str, to| side_effects(&bundle, &key, &DerivationPath::parse(from).unwrap(), &ether(from, to));
    let sweep = effects("m/0/7", "m");
    let payment = effects("m", "");
    let other_payment = effects("m", "m/0/7");
    assert_eq!([&sweep, &payment, &other_payment].map(|one| one.consolidations.len()), [1, 0, 0]);
    assert_eq!(payment.fee.unwrap().amount.unwrap(), "0.001");
    assert_eq!(payment.exclusion, other_payment.exclusion);
    assert_ne!(payment.exclusion, sweep.exclusion, "each account has its own nonces");
}

#[test]
fn paths_select_the_action_on_every_chain_with_accounts() {
    let bundle = permissive();
    for (from, to, action) in [
        ("m", "", "sign"),
        ("m/0/7", "", "sign"),
        ("m/0/7", "m", "consolidate"),
        ("m/0/100000", "m", "consolidate"),
        ("m", "m/0/7", "fund_deposit"),
        ("m/0/7", "m/0/8", "fund_deposit"),
        ("m/0/7", "m/0/7", "fund_deposit"),
        ("", "m/0/7", "fund_deposit"),
        ("", "m", "sign"),
        ("m/5", "m", "sign"),
        ("m/0/7", "m/5", "sign"),
        ("m/0/7/0", "m", "sign"),
        ("m", "m/0/200001", "sign"),
    ] {
        let payout = || vec![coins(7, from, to)];
        for (key, facts) in
            [("hot", ether(from, to)), ("sol", solana(payout(), vec![])), ("tron", tron(payout(), None))]
        {
            assert_eq!(verdict(&bundle, key, &facts), action, "{key}: {from} to {to}");
        }
    }
}

#[test]
fn max_index_ends_the_range_of_deposit_paths() {
    let bundle = permissive();
    assert_eq!(verdict(&bundle, "hot", &ether("m", "m/0/200000")), "fund_deposit");
    assert_eq!(verdict(&bundle, "tron", &tron(vec![coins(7, "m/0/100001", "m")], None)), "sign");
    // Naming the payee as a signer must not turn a payment to a customer beyond the range into uncounted change.
    let beyond = solana(vec![], vec![coins(7, "m", "m/0/100001")]);
    assert_eq!(charged("asset = 'SOL'\nmax = '1'\nby = ['to']", "sol", &beyond), Ok(vec![7]));
    let denial = denied(decision(&crate::common::bundle::bundle(&exchange()), "sol", &beyond));
    assert!(denial.hints[0].contains("ends at 100000: raise `max_index` in wallets.toml"), "{denial:?}");
}

#[test]
fn a_key_without_an_entry_has_deposit_paths_and_no_treasury() {
    let bundle = permissive();
    assert_eq!(verdict(&bundle, "other", &ether("m", "m/0/7")), "fund_deposit");
    assert_eq!(verdict(&bundle, "other", &ether("m/0/7", "m")), "sign");
    // A wallet with a single address returns its change there, unless the key is declared to have customers.
    let reused = bitcoin(&["m/0/0"], vec![coins(7, "", "")], vec![coins(90, "", "m/0/0")]);
    assert_eq!(["other", "btc"].map(|key| verdict(&bundle, key, &reused)), ["sign", "sign,fund_deposit"]);
    // A small coin of the thief's own must not turn a payment to their deposit address into change.
    let seeded = bitcoin(&["m/0/7", "m/1/3"], vec![], vec![coins(90, "", "m/0/7")]);
    assert_eq!(verdict(&bundle, "other", &seeded), "fund_deposit");
}

#[test]
fn a_detour_between_the_signers_of_a_declared_key_is_a_payment() {
    let per_payee = "asset = 'SOL'\nmax = '1'\nby = ['to']";
    for (from, to) in [("m/0/5", "m/1/9"), ("m/1/9", "m")] {
        assert_eq!(charged(per_payee, "sol", &solana(vec![], vec![coins(7, from, to)])), Ok(vec![7]));
    }
    assert_eq!(charged(per_payee, "sol", &solana(vec![], vec![coins(7, "m", "m")])), Ok(vec![]));
}

#[test]
fn cancelling_a_nonce_keeps_its_action_at_a_deposit_path() {
    let cancel =
        TransactionFacts { method: CANCEL_NONCE.into(), ..transfer(vec![wei(0, VENDOR, paths("m/0/7", "m/0/7"))]) };
    assert_eq!(verdict(&permissive(), "hot", &Facts::Transaction(cancel)), "sign");
}

#[test]
fn a_bitcoin_sweep_spends_a_deposit_and_pays_only_the_treasury() {
    let bundle = permissive();
    let own = |path| coins(90, "", path);
    let unscanned = |path| Payout { payee: Payee::Unscanned, ..own(path) };
    for (inputs, payouts, retained, expected) in [
        (&["m/0/7", "m/0/8"][..], vec![], vec![own("m/1/0")], "consolidate"),
        (&["m/0/7", "m/1/4"], vec![], vec![own("m/1/0")], "consolidate"),
        (&["m/1/4"], vec![], vec![own("m/1/0")], "sign"),
        (&["m/0/7"], vec![coins(7, "", "")], vec![own("m/1/0")], "sign"),
        (&["m/0/7"], vec![], vec![own("m/1/0"), own("m/0/9")], "fund_deposit"),
        (&["m/1/4"], vec![unscanned("m/0/100001")], vec![], "TX_UNSAFE"),
        (&["m/0/7"], vec![unscanned("m/7/7")], vec![], "TX_UNSAFE"),
    ] {
        let facts = bitcoin(inputs, payouts, retained);
        assert_eq!(verdict(&bundle, "btc", &facts), expected, "{facts:?}");
    }
    let raised = "[[key]]\nname = 'btc'\ntreasury = ['m/7/7']\nmax_index = 200_000";
    let raised =
        crate::common::bundle::bundle(&exchange_with(&[("policy.cedar", ANY_MOVEMENT), ("wallets.toml", raised)]));
    assert_eq!(verdict(&raised, "btc", &bitcoin(&["m/7/7"], vec![unscanned("m/0/100001")], vec![])), "fund_deposit");
    assert_eq!(verdict(&raised, "btc", &bitcoin(&["m/0/7"], vec![unscanned("m/7/7")], vec![])), "consolidate");
}

#[test]
fn from_edition_4_only_the_treasury_is_a_declared_keys_bitcoin_change() {
    let fourth = ("bundle.toml", "version = 1\nedition = 4\n");
    let fourth = bundle(&exchange_with(&[fourth, ("policy.cedar", ANY_MOVEMENT), ("limits.toml", "")]));
    let third = permissive();
    let with_change_at = |path| bitcoin(&["m/1/0"], vec![coins(7, "", "")], vec![coins(90, "", path)]);
    for path in ["m/1/0/1/77777", "m/1/0/0/1", "m/1/100001", "m/0/100001", "m"] {
        let facts = with_change_at(path);
        assert_eq!(verdict(&fourth, "btc", &facts), "TX_UNSAFE", "{path}");
        assert_eq!(verdict(&fourth, "other", &facts), "sign", "{path}");
        assert_eq!(verdict(&third, "btc", &facts), "sign", "{path}");
    }
    assert_eq!(verdict(&fourth, "btc", &with_change_at("m/1/1")), "sign");
    assert_eq!(verdict(&fourth, "btc", &with_change_at("m/0/7")), "sign,fund_deposit");
    let sweep = bitcoin(&["m/0/7"], vec![], vec![coins(7, "", "m/1/0"), coins(90, "", "m/0/7/1/5")]);
    assert_eq!(verdict(&fourth, "btc", &sweep), "TX_UNSAFE");
}

#[test]
fn rules_see_both_paths() {
    let sees = |key, facts: &Facts, from: &str, to: &str| {
        let rule = format!(
            "@id(\"seen\") permit (principal, action in [Action::\"sign\", Action::\"consolidate\"], resource) \
             when {{ context.tx.from_path == \"{from}\" && context.tx.to_path == \"{to}\" }};"
        );
        assert_eq!(verdict(&bundle(&exchange_with(&[("policy.cedar", &rule)])), key, facts), "seen", "{from} to {to}");
    };
    sees("hot", &ether("m/0/7", "m"), "m/0/7", "m");
    sees("hot", &ether("m", ""), "m", "");
    sees("tron", &tron(vec![coins(7, "m/0/7", "m")], None), "m/0/7", "m");
    for (inputs, from) in [(["m/0/7", "m/0/7"], "m/0/7"), (["m/0/7", "m/0/8"], "m/0/*"), (["m/0/7", "m/1/7"], "m/*")] {
        sees("btc", &bitcoin(&inputs, vec![], vec![coins(90, "", "m/1/0")]), from, "m/1/0");
    }
}

#[test]
fn each_kind_of_limit_counts_its_own_movements() {
    let fee = u128::from(FEE);
    let evm_requests = [ether("m", ""), ether("m/0/7", "m"), ether("m", "m/0/7")];
    let bitcoin_requests = [
        bitcoin(&["m/1/0"], vec![coins(7, "", "")], vec![coins(90, "", "m/1/1")]),
        bitcoin(&["m/0/7"], vec![], vec![coins(7, "", "m/1/1")]),
        bitcoin(&["m/1/0"], vec![], vec![coins(7, "", "m/0/7"), coins(90, "", "m/1/1")]),
    ];
    // The charges of a payout, a consolidation and a funding.
    for (action, on_evm, on_bitcoin) in [
        ("", [7, 0, 7], [7 + fee, 0, 7 + fee]),
        ("action = 'sign'", [7, 0, 0], [7 + fee, 0, 0]),
        ("action = 'consolidate'", [0, 7, 0], [0, 7, 0]),
        ("action = 'fund_deposit'", [0, 0, 7], [0, 0, 7 + fee]),
        ("action = 'fee'", [EVM_FEE; 3], [fee; 3]),
    ] {
        let sum = |asset, key, facts| -> u128 {
            charged(&format!("{action}\nasset = '{asset}'\nmax = '1'"), key, facts).unwrap().iter().sum()
        };
        assert_eq!(evm_requests.each_ref().map(|facts| sum("ETH", "hot", facts)), on_evm, "{action}");
        assert_eq!(bitcoin_requests.each_ref().map(|facts| sum("BTC", "btc", facts)), on_bitcoin, "{action}");
    }
    assert_eq!(charged("count = 5", "hot", &evm_requests[1]), Ok(vec![]));
    assert_eq!(charged("count = 5\naction = 'consolidate'", "hot", &evm_requests[1]), Ok(vec![1]));
}

#[test]
fn a_fee_limit_counts_opaque_transactions_and_denies_a_fee_above_it() {
    let call =
        |fee: u128| Facts::Opaque(OpaqueFacts { fee_max: fee.into(), ..OpaqueFacts::new("eip155:1", STRANGER, "") });
    let fees = "action = 'fee'\nasset = 'ETH'\nmax = '0.001'";
    assert_eq!(charged(fees, "hot", &call(EVM_FEE)), Ok(vec![EVM_FEE]));
    assert!(matches!(charged(fees, "hot", &call(EVM_FEE + 1)), Err(OverLimit::Amount { .. })));
}

#[test]
fn sweeping_an_unlisted_asset_is_opaque() {
    let token = Movement { asset: AssetRef::Contract(STRANGER.into()), ..wei(7, VENDOR, paths("m/0/7", "m")) };
    assert_eq!(verdict(&permissive(), "hot", &evm(vec![token])), "TX_OPAQUE");
}

#[test]
fn a_closed_account_pays_only_its_owner_or_the_treasury() {
    let bundle = permissive();
    let close = |from, to| Payout { method: CLOSE_ACCOUNT, ..coins(0, from, to) };
    let sweep = solana(vec![close("m/0/7", "m")], vec![]);
    assert_eq!(verdict(&bundle, "sol", &sweep), "consolidate");
    assert_eq!(verdict(&bundle, "sol", &solana(vec![], vec![close("m/0/7", "m/0/7")])), "sign");
    for to in ["", "m/0/8"] {
        assert_eq!(verdict(&bundle, "sol", &solana(vec![close("m", to)], vec![])), "TX_OPAQUE");
    }
    let limited =
        exchange_with(&[("limits.toml", &limit("sweeps", "action = 'consolidate'\nasset = 'SOL'\nmax = '9'"))]);
    let denial = denied(decision(&crate::common::bundle::bundle(&limited), "sol", &sweep));
    assert!(denial.reason == Reason::VelocityLimit && denial.hints[0].contains("closed token account"), "{denial:?}");
}

#[test]
fn rent_has_the_bundles_price_and_is_not_a_network_fee() {
    let opening = spend(ExactNetwork::Solana, solana_terms(293, &[]), vec![coins(7, "m", "")], vec![]);
    let rule = |fee| {
        format!(
            "@id(\"seen\") permit (principal, action == Action::\"sign\", resource) \
             when {{ context.tx.network_fee_units == {FEE} && context.tx.fee_units == {fee} }};"
        )
    };
    let networks = "[[key]]\nname = 'sol'\nnetwork = 'solana'\nrent_per_byte = 1_000";
    let files = exchange_with(&[("policy.cedar", &rule(293_000 + FEE)), ("networks.toml", networks)]);
    assert_eq!(verdict(&bundle(&files), "sol", &opening), "seen");

    for (edition, default) in [(4, 696), (5, 6_960)] {
        let header = format!("version = 1\nedition = {edition}\n");
        let networks = "[[key]]\nname = 'sol'\nnetwork = 'solana'";
        let rule = rule(293 * default + FEE);
        let files = exchange_with(&[("policy.cedar", &rule), ("networks.toml", networks), ("bundle.toml", &header)]);
        assert_eq!(verdict(&bundle(&files), "sol", &opening), "seen", "edition {edition}");
    }
}

#[test]
fn sponsoring_needs_a_rule_even_beside_a_permitted_payment() {
    let sponsoring = spend(ExactNetwork::Solana, solana_terms(0, &["customer"]), vec![coins(7, "m", "m/0/7")], vec![]);
    assert_eq!(verdict(&bundle(&exchange()), "sol", &sponsoring), "gas,sponsoring");
    let without = exchange_changed("policy.cedar", "== \"sponsor\"", "== \"cancel-nonce\"");
    assert_eq!(verdict(&bundle(&without), "sol", &sponsoring), "POLICY_DENIED");
}

#[test]
fn only_a_rule_that_considers_programs_pays_one() {
    let program = Payout { payee: Payee::ProgramAddress, ..coins(7, "m", "") };
    // The second payment must not share the decision of the first.
    let facts = solana(vec![coins(7, "m", ""), program], vec![]);
    assert_eq!(verdict(&permissive(), "sol", &facts), "TX_UNSAFE");
    let aware =
        "@id(\"vaults\") permit (principal, action == Action::\"sign\", resource) when { context.tx.to_program };";
    let files = exchange_with(&[("policy.cedar", &[ANY_MOVEMENT, aware].concat())]);
    assert_eq!(verdict(&bundle(&files), "sol", &facts), "sign,vaults");
}

#[test]
fn a_delegation_has_its_own_action_and_moves_nothing() {
    let paths = paths("m", "m/0/7");
    let to = "payee".to_owned();
    let facts =
        tron(vec![], Some(Delegation { method: "delegate", resource: "energy", amount: 9, to, paths, lock_blocks: 0 }));
    assert_eq!(verdict(&permissive(), "tron", &facts), "POLICY_DENIED");
    assert_eq!(verdict(&bundle(&exchange()), "tron", &facts), "energy");
    assert_eq!(charged("asset = 'TRX'\nmax = '1'", "tron", &facts), Ok(vec![]));
    assert_eq!(charged("action = 'delegate_resource'\ncount = 1", "tron", &facts), Ok(vec![1]));
}

#[test]
fn opaque_instructions_reach_rules_and_approvers() {
    let bundle = bundle(&exchange());
    let opaque = |names: &[&str], expiry| {
        let instructions = names.iter().map(ToString::to_string).collect();
        Facts::Opaque(OpaqueFacts { instructions, expiry, ..OpaqueFacts::new(SOLANA, "", "staking") })
    };
    let unstake = opaque(&["Stake.Deactivate"], Expiry::Never);
    assert_eq!(verdict(&bundle, "sol", &unstake), "waits");
    assert_eq!(verdict(&bundle, "sol", &opaque(&["Stake.Deactivate"], Expiry::Blockhash)), "BLOCKHASH_EXPIRED");
    assert_eq!(verdict(&bundle, "sol", &opaque(&["Stake.Deactivate", "Stake.Authorize"], Expiry::Never)), "TX_OPAQUE");
    assert_eq!(verdict(&bundle, "sol", &opaque(&[], Expiry::Never)), "TX_OPAQUE", "no names is not a subset");
    assert_eq!(
        summary_for(&bundle, "sol", &unstake),
        "opaque on solana: staking; instruction 1: Stake.Deactivate; fee at most 0 SOL; DOES NOT EXPIRE once signed"
    );
}

#[test]
fn approvers_and_reports_tell_a_consolidation_from_funding() {
    let bundle = permissive();
    for (from, to, note, reported) in [
        ("m/0/7", "m", ", a consolidation from m/0/7 to this key's treasury address m", 0),
        ("m", "m/0/7", ", which FUNDS THE CUSTOMER DEPOSIT ADDRESS m/0/7 from m", 1),
        ("m", "m/5", ", this key's own address m/5", 1),
        ("m", "", "", 1),
    ] {
        let expected =
            format!("transfer on eip155:1; 0.000000000000000007 ETH to {VENDOR}{note}; fee at most 0.001 ETH");
        assert_eq!(summary(&bundle, &ether(from, to)), expected);
        assert_eq!(payouts(&bundle, &KeyName::parse("hot").unwrap(), &ether(from, to)).len(), reported);
    }
    assert_eq!(
        summary_for(&bundle, "btc", &bitcoin(&["m/0/7", "m/0/8"], vec![], vec![coins(9_000, "", "m/1/0")])),
        "consolidation on bitcoin; 0.000005 BTC spent in total, from 2 inputs; fee 0.000005 BTC, 1 sat/vB; 0.00009 BTC \
         to payee, a consolidation from m/0/* to this key's treasury address m/1/0"
    );
}

#[test]
fn a_denial_says_why_an_own_address_is_an_ordinary_payee() {
    let bundle = bundle(&exchange());
    for (from, to, hint) in [
        ("m/5", "m", "because it does not come from a deposit path in wallets.toml"),
        ("m", "m/5", "m/5 is not among its `treasury` or `deposits` paths in wallets.toml"),
    ] {
        let denial = denied(decision(&bundle, "hot", &ether(from, to)));
        assert!(denial.hints.len() == 1 && denial.hints[0].contains(hint), "{denial:?}");
    }
}

#[test]
fn a_denied_sweep_says_what_its_request_or_the_range_lacks() {
    let bundle = bundle(&exchange_with(&[("policy.cedar", ""), ("limits.toml", "")]));
    let hints = |facts| denied(decision(&bundle, "hot", &facts)).hints.join("; ");
    assert!(hints(ether("m/0/7", "")).contains("sweep of the deposit address m/0/7"));
    assert!(hints(ether("m/0/200001", "m")).contains("raise `max_index`"));
    assert_eq!(hints(ether("m", "")), "");
}

#[test]
fn a_limit_per_payee_names_the_payee_who_exceeds_it() {
    let per_payee = limit("each", "asset = 'ETH'\nmax = '0.000000000000000009'\nby = ['to']");
    let bundle = bundle(&exchange_with(&[("policy.cedar", ANY_MOVEMENT), ("limits.toml", &per_payee)]));
    let other = format!("0x{}", "12".repeat(20));
    let payments = [VENDOR, &other, &other].map(|to| wei(5, to, paths("m", "")));
    assert_eq!(denied(decision(&bundle, "hot", &evm(payments.into()))).payment, Some(format!("to {other}").into()));
}

#[test]
fn under_edition_two_every_output_to_the_key_is_change() {
    let rule = "@id(\"sign\") permit (principal, action == Action::\"sign\", resource);";
    let bundle = bundle(&second_edition_with(&[("policy.cedar", rule)]));
    let Facts::Spend(spend) = bitcoin(&["m/1/0"], vec![], vec![coins(9_000, "", "m/0/7")]) else { panic!() };
    let facts = Facts::Spend(SpendFacts { hints: vec!["advice".into()], ..spend });
    assert_eq!(verdict(&bundle, "btc", &facts), "sign");
    assert_eq!(
        summary_for(&bundle, "btc", &facts),
        "pays nobody on bitcoin; 0.000005 BTC leave in all, from 1 coin; fee 0.000005 BTC, 1 sat/vB; 0.00009 BTC stay \
         with the key, at m/0/7"
    );
}
