//! `tally policy check --prove`: proves properties for all possible requests, with Cedar's verified symbolic compiler
//! and the solver cvc5.
//!
//! List and group membership is unconstrained, so the proofs hold for any list. Limits are not considered. A simple
//! count, without the solver, checks that enough approvers are eligible.

mod solver;

use super::{advice, read};
use crate::output::{Progress, Shown, field};
use anyhow::{Context as _, bail};
use cedar_policy::{Policy, PolicyId, PolicySet};
use serde_json::{Value, json};
use solver::{Example, Prover};
use std::path::Path;
use std::str::FromStr as _;
use tally_client::Exit;
use tally_policy::{Bundle, Effect, Quorum, Rule};

/// Facts that no node can produce. They are forbidden on both sides of every comparison, so that counterexamples are
/// realistic.
const IMPOSSIBLE: &str = r#"
forbid (principal, action, resource)
when { context.now.hour < 0 || context.now.hour > 23 || context.now.weekday < 1 || context.now.weekday > 7 };
forbid (principal, action == Action::"sign", resource)
when { context.tx.amount.lessThan(decimal("0.0")) || context.tx.fee.lessThan(decimal("0.0"))
       || context.tx.units < 0 || context.tx.total_units < context.tx.units || context.tx.fee_units < 0
       || context.tx.fee_rate < 0 || context.tx.change_units < 0 };
forbid (principal, action == Action::"sign_payment", resource)
when { context.payment.amount.lessThan(decimal("0.0")) || context.payment.total.lessThan(decimal("0.0"))
       || context.payment.count < 1 };
forbid (principal, action == Action::"sign_message", resource) when { context.message.bytes < 0 };
forbid (principal, action == Action::"sign_raw", resource) when { context.raw.bytes < 0 };
forbid (principal, action == Action::"create_key", resource) when { context.spec.t < 1 || context.spec.n < context.spec.t };
"#;

pub async fn run(dir: &Path, against: Option<&Path>) -> anyhow::Result<Shown> {
    let draft = read::any(dir)?.bundle;
    let old = against.map(read::any).transpose()?.map(|read| read.bundle);
    let progress = Progress::start("proving", None);
    if old.as_ref().is_some_and(|old| old.schema() != draft.schema()) {
        bail!(
            "cannot compare the rules of the two bundles, because the functions in contracts.toml or the fields \
             that sources.toml exposes to rules have changed; omit --against"
        );
    }
    let mut prover = Prover::new(&draft)?;
    let mut findings = Vec::new();
    for rule in draft.rules_in_full() {
        if let Some(example) = prover.fails(&policy(rule)?).await? {
            // Plain Cedar would skip a failing rule. Here a failure denies the request, so the rule does decide.
            findings.push(Finding { what: "can fail", rule: rule.id.clone(), example: Some(example) });
        } else if never_decides(&mut prover, &draft, rule).await? {
            findings.push(Finding { what: "never decides", rule: rule.id.clone(), example: None });
        }
    }
    for rule in old.iter().flat_map(Bundle::rules_in_full) {
        // A rule that fails denies the request, but the solver would count that request as permitted.
        if prover.fails(&policy(rule)?).await?.is_some() {
            bail!(
                "rule `{}` of the old bundle can fail during evaluation, so nothing can be proven against that \
                 bundle",
                rule.id
            );
        }
    }
    for rule in draft.rules_in_full().iter().filter(|rule| rule.effect == Effect::Permit) {
        let Some(old) = &old else { break };
        let (new, before) = (alone(&draft, rule)?, as_easy(old, rule, None)?);
        if let Some(example) = prover.permits_more(&new, &before).await? {
            findings.push(Finding { what: "permits more", rule: rule.id.clone(), example: Some(example) });
        }
    }
    drop(progress);
    Ok(shown(&draft, old.as_ref(), &findings))
}

struct Finding {
    what: &'static str,
    rule: String,
    example: Option<Example>,
}

/// Returns whether the rule is redundant. A permit is redundant if other permits cover all its requests without needing
/// more approvals. A forbid is redundant if its requests are denied anyway.
async fn never_decides(prover: &mut Prover, bundle: &Bundle, rule: &Rule) -> anyhow::Result<bool> {
    let example = match rule.effect {
        Effect::Permit => {
            let (with, without) = (alone(bundle, rule)?, as_easy(bundle, rule, Some(rule))?);
            prover.permits_more(&with, &without).await?
        }
        Effect::Forbid => {
            let without = set(bundle.rules_in_full().iter().filter(|other| other.id != rule.id))?;
            prover.permits_more(&without, &set(bundle.rules_in_full().iter())?).await?
        }
    };
    Ok(example.is_none())
}

/// Returns one permit together with all forbids.
fn alone(bundle: &Bundle, permit: &Rule) -> anyhow::Result<PolicySet> {
    set(bundle.rules_in_full().iter().filter(|rule| rule.effect == Effect::Forbid || rule.id == permit.id))
}

/// Returns all forbids, and the permits that need no more approvals than `permit`, except `but`.
fn as_easy(bundle: &Bundle, permit: &Rule, but: Option<&Rule>) -> anyhow::Result<PolicySet> {
    let is_easy = |rule: &&Rule| {
        let permits = but.is_none_or(|but| but.id != rule.id) && asks_no_more(&rule.approvals, &permit.approvals);
        rule.effect == Effect::Forbid || permits
    };
    set(bundle.rules_in_full().iter().filter(is_easy))
}

fn asks_no_more(easy: &[Quorum], hard: &[Quorum]) -> bool {
    easy.iter().all(|e| hard.iter().any(|h| h.group == e.group && h.needed >= e.needed))
}

fn set<'a>(rules: impl Iterator<Item = &'a Rule>) -> anyhow::Result<PolicySet> {
    let mut set = PolicySet::from_str(IMPOSSIBLE)
        .context("cannot parse the built-in policy that excludes impossible requests")?;
    for rule in rules {
        set.add(policy(rule)?).context("two rules have the same name")?;
    }
    Ok(set)
}

fn policy(rule: &Rule) -> anyhow::Result<Policy> {
    // A name that none of the policies of `IMPOSSIBLE` has.
    let id = PolicyId::new(format!("rule {}", rule.id));
    Policy::from_json(Some(id), rule.meaning.clone()).context("cannot load a rule from its Cedar JSON form")
}

fn shown(draft: &Bundle, old: Option<&Bundle>, findings: &[Finding]) -> Shown {
    let rules = draft.rules_in_full().len();
    let mut lines = Vec::new();
    for finding in findings {
        lines.push(field(finding.what, &finding.rule));
        lines.extend(finding.example.iter().flat_map(|example| example.lines.iter().map(|line| field("", line))));
    }
    let unmet: Vec<_> = draft.unmet().iter().map(advice::unmet).collect();
    lines.extend(unmet.iter().map(|warning| field("warning", warning)));
    let count = |what| findings.iter().filter(|f| f.what == what).count();
    lines.push(match count("can fail") {
        0 => format!("proven: none of the {rules} rules can fail"),
        n => format!("{n} of the {rules} rules can fail, and then deny the request regardless of other rules"),
    });
    match count("never decides") {
        0 => lines.push("proven: every rule decides some request".into()),
        n => lines.push(format!("{n} rules never decide: without them, all requests are decided the same")),
    }
    match (old, count("permits more")) {
        (None, _) => {}
        (Some(_), 0) => lines.push("proven: the new rules are no more permissive than the old rules".into()),
        (Some(_), n) => lines.push(format!("{n} rules permit requests that the old rules deny, or permit only with more approvals")),
    }
    if old.is_some() {
        lines.push("List entries, limits, approvers and clients are compared by `tally policy diff`.".into());
    }
    let listed: Vec<Value> = findings
        .iter()
        .map(|f| json!({ "what": f.what, "rule": f.rule, "example": f.example.as_ref().map(|e| &e.lines) }))
        .collect();
    let exit = if count("can fail") == 0 { Exit::Done } else { Exit::Other };
    Shown::with_exit(exit, lines.join("\n"), json!({ "rules": rules, "findings": listed, "warnings": unmet }))
}
