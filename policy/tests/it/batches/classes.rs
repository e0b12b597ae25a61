//! Cedar is evaluated once for all movements that no rule can distinguish. These tests compare the result with that of
//! evaluating every movement.

use crate::common::bundle::*;
use crate::common::exchange::*;
use crate::reference::generate::SplitMix;
use std::collections::BTreeSet;
use tally_domain::facts::Movement;
use tally_policy::Decision;

/// A rule that never matches, but reads the whole record. With it, only identical movements share a decision.
const READS_EVERYTHING: &str = r#"
@id("everything") forbid (principal, action == Action::"sign", resource) when { [context.tx].isEmpty() };
"#;

const ADDRESSES: [&str; 5] = [
    VENDOR,
    STRANGER,
    "0x0000000000000000000000000000000000000001",
    "0x0000000000000000000000000000000000000002",
    "0x0000000000000000000000000000000000000003",
];
const UNITS: [u128; 9] = [1, 99, 100, 101, 199, 200, 201, 250, 1_000];
const TO_PATHS: [&str; 7] = ["", "", "m/0/1", "m/0/12", "m/0/2", "m/0/21", "m/5"];

/// Conditions on the fields that differ between the movements of a batch.
const CONDITIONS: [&str; 25] = [
    "context.tx.units <= 100",
    "200 < context.tx.units",
    "context.tx.units != 250",
    "[99, 201].contains(context.tx.units)",
    "context.tx.units * 3 < context.tx.total_units",
    "context.tx.units + 1 == 200",
    "-context.tx.units < -150",
    "context.tx.units * 9223372036854776 > 7",
    "context.tx.amount.lessThanOrEqual(decimal(\"0.0002\"))",
    "context.tx.amount == decimal(\"0.0003\")",
    "context.tx.amount.lessThan(context.tx.fee)",
    "context.tx.to in List::\"blocked\"",
    "context.tx.to == Address::\"0x0000000000000000000000000000000000000001\"",
    "context.tx.from in [Address::\"0x0000000000000000000000000000000000000002\"]",
    "context.tx.to == context.tx.from",
    "[context.tx.from].contains(context.tx.to)",
    "{ copy: context.tx }.copy.to == context.tx.from",
    "(if context.now.hour > 1 then context.tx else context.tx).to_path like \"*1\"",
    "context.tx.to_path like \"m/0/1*\"",
    "context.tx.to_path like \"m/0/12*\"",
    "context.tx.to_path like \"m/*2\"",
    "context.tx.to_path == \"m/0/2\"",
    "context.tx.from_path == context.tx.to_path",
    "context.tx.from_path like \"m/0/*\"",
    "context.tx.asset == \"USDC\"",
];

fn any_policy(rng: &mut SplitMix) -> String {
    let kinds = ["permit", "permit", "permit", "@approvals(\"1 of risk\") permit", "forbid"];
    let actions = "action in [Action::\"sign\", Action::\"fund_deposit\"]";
    let mut rule = |number| {
        let kind = rng.pick(&kinds);
        let first = rng.pick(&CONDITIONS);
        let second = rng.pick(&CONDITIONS);
        let joined = if kind == "forbid" { "&&" } else { rng.pick(&["&&", "&& !", "||"]) };
        format!(
            "@id(\"r{number}\") {kind} (principal, {actions}, resource) when {{ ({first}) {joined} ({second}) }};\n"
        )
    };
    (0..3).map(&mut rule).collect::<String>() + &format!("@id(\"rest\") permit (principal, {actions}, resource);")
}

/// Two movements that differ in one field. The second is the one that a wrong class would skip.
fn any_pair(rng: &mut SplitMix) -> Vec<Movement> {
    let mut any = || Movement {
        from: rng.pick(&ADDRESSES).into(),
        paths: paths(rng.pick(&["m/0/1", "m/0/2", "m/5"]), rng.pick(&TO_PATHS)),
        ..usdc(rng.pick(&UNITS), rng.pick(&ADDRESSES))
    };
    let first = any();
    let other = any();
    let mut second = first.clone();
    match rng.below(6) {
        0 => second.to = other.to,
        1 => second.from = other.from,
        2 => second.paths.from = other.paths.from,
        3 => second.paths.to = other.paths.to,
        _ => second.amount = other.amount,
    }
    vec![first, second]
}

#[test]
fn classes_decide_as_if_every_movement_were_evaluated() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..40 {
        let mut rng = SplitMix::new(seed);
        let policy = any_policy(&mut rng);
        let load = |policy: &str| bundle(&exchange_with(&[("policy.cedar", policy), ("limits.toml", "")]));
        let grouping = load(&policy);
        let exact = load(&[&policy, READS_EVERYTHING].concat());
        for _ in 0..30 {
            let facts = disperse(any_pair(&mut rng));
            let expected = decision(&exact, "hot", &facts);
            assert_eq!(decision(&grouping, "hot", &facts), expected, "seed {seed}\n{policy}\n{facts:?}");
            outcomes.insert(match expected {
                Decision::Permit { rule } if rule.contains(',') => "two permits",
                Decision::Permit { .. } => "one permit",
                Decision::NeedsApproval(_) => "waits",
                Decision::Deny(denial) if denial.payment.as_ref().unwrap().starts_with('2') => "second is denied",
                Decision::Deny(_) => "first is denied",
            });
        }
    }
    assert!(["two permits", "one permit", "second is denied"].iter().all(|one| outcomes.contains(one)), "{outcomes:?}");
}

/// The reference here does not depend on the classes at all: it is the decision about each movement alone.
#[test]
fn each_condition_distinguishes_in_a_batch_what_it_distinguishes_alone() {
    let base = Movement { from: ADDRESSES[4].into(), paths: paths("m/0/2", "m/0/30"), ..usdc(150, ADDRESSES[2]) };
    let mut variants = vec![base.clone()];
    variants.extend(UNITS.map(|units| Movement { amount: amount(units), ..base.clone() }));
    variants.extend(ADDRESSES.map(|to| Movement { to: to.into(), ..base.clone() }));
    variants.extend(ADDRESSES.map(|from| Movement { from: from.into(), ..base.clone() }));
    variants.extend(
        ["m/0/1", "m/0/12", "m/0/2", "m/0/21"].map(|to| Movement { paths: paths("m/0/2", to), ..base.clone() }),
    );
    variants.push(Movement { paths: paths("m", "m/0/30"), ..base.clone() });
    let is_independent = |condition: &&str| !condition.contains("total_units") && !condition.contains("\"USDC\"");
    for condition in CONDITIONS.into_iter().filter(is_independent) {
        let scope = "(principal, action == Action::\"fund_deposit\", resource)";
        let policy = format!("@id(\"holds\") permit {scope} when {{ {condition} }};\n@id(\"rest\") permit {scope};");
        let bundle = bundle(&exchange_with(&[("policy.cedar", &policy), ("limits.toml", "")]));
        let result = |all: &[&Movement]| verdict(&bundle, "hot", &disperse(all.iter().copied().cloned().collect()));
        let alone: Vec<_> = variants.iter().map(|one| result(&[one])).collect();
        assert!(alone.iter().any(|other| *other != alone[0]), "{condition} distinguishes nothing");
        for (variant, own) in variants.iter().zip(&alone).filter(|(_, own)| **own != alone[0]) {
            let expected = if own == "POLICY_DENIED" { own.clone() } else { format!("{},{own}", alone[0]) };
            assert_eq!(result(&[&base, variant]), expected, "{condition}: {variant:?}");
        }
    }
}
