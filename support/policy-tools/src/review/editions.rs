//! Warnings about the defects of editions 1 to 3, and about the rules and lists that edition 4 reads differently.

use tally_domain::{EditionRule, ExactNetwork, Text, coded};
use tally_policy::internals::{CONSOLIDATE, FUND_DEPOSIT, ListEntry, changes_under, reads_field, restarts};
use tally_policy::{Bundle, Direction, Effect, Rule, changes, is_restrictive};

/// Parts of the names of the Solana instructions that get a variant from edition 4 on.
const ACCOUNT_INSTRUCTIONS: [&str; 8] = [
    "Token.Initialize",
    "Token2022.Initialize",
    "Vote.Initialize",
    "AssociatedToken.Create",
    "CreateLookupTable",
    "Loader.InitializeBuffer",
    "Loader.DeployWithMaxDataLen",
    "CreateAccountAllowPrefund",
];

/// The warnings for a bundle of an older edition.
pub(super) fn defects(bundle: &Bundle) -> Vec<Text> {
    let corrections =
        [EditionRule::ExplicitSolanaPayees, EditionRule::FailingRulesDenyAllowances, EditionRule::SolanaAccountControl];
    if corrections.into_iter().all(|rule| bundle.edition().has(rule)) {
        return Vec::new();
    }
    let mut found = Vec::new();
    found.extend(vouching_lists(bundle).map(|list| {
        coded!(
            "edition.vouching_list",
            "list `{list}` lets any Solana token account on it be paid without naming its owner, although no permit \
             requires the list; use edition 4"
        )
    }));
    found.extend(program_permits(bundle).filter(|_| bundle.edition().has(EditionRule::ProgramPayees)).map(|rule| {
        coded!(
            "edition.program_permit",
            "permit `{rule}` lets approvers pay a Solana address without a private key; use edition 4"
        )
    }));
    let allows_opaque = permits(bundle).any(|rule| rule.actions().contains(&"sign_opaque"));
    for rule in bundle.full_rules().iter().filter(|_| allows_opaque) {
        let id = &rule.id;
        let actions = rule.actions();
        if (actions.is_empty() || actions.contains(&"sign_allowance"))
            && rule.can_fail(EditionRule::RestrictionsLiftNoDenial.since())
        {
            found.push(coded!(
                "edition.fallible_rule",
                "rule `{id}` can fail to evaluate, and is then ignored for allowances of unlisted tokens; use edition 4"
            ));
        }
    }
    for rule in permits(bundle).filter(|rule| names_new_account(rule)) {
        found.push(coded!(
            "edition.new_account",
            "permit `{rule}` cannot tell who will control a new Solana account; use edition 4",
            rule = rule.id
        ));
    }
    found
}

/// The warnings for the change from one bundle to the next.
pub(super) fn of_change(previous: &Bundle, draft: &Bundle) -> Vec<Text> {
    let all = changes(previous, draft);
    let restarted = all.iter().filter(|change| restarts(change));
    let mut found: Vec<_> = restarted
        .map(|change| {
            coded!(
                "edition.restarted_limit",
                "this bundle restarts the count of limit `{limit}`, so its budget can be spent again",
                limit = change.item
            )
        })
        .collect();
    if previous.edition().lacks(EditionRule::RestrictionsLiftNoDenial) && is_restrictive(&all) {
        let unproven = changes_under(previous, draft, EditionRule::RestrictionsLiftNoDenial.since());
        let unproven = unproven.iter().filter(|change| change.direction == Direction::Permissive);
        found.extend(unproven.map(|change| {
            coded!(
                "edition.unproven",
                "this takes effect immediately, but may permit more, and edition 4 would time-lock it: {change}"
            )
        }));
    }
    if previous.edition().lacks(EditionRule::ExplicitSolanaPayees)
        && draft.edition().has(EditionRule::ExplicitSolanaPayees)
    {
        found.extend(vouching_lists(draft).map(|list| {
            coded!(
                "edition.list_changes",
                "under edition 4, list `{list}` no longer vouches for Solana token accounts, because no permit \
                 requires it; payments to them must name the owner"
            )
        }));
        found
            .extend(program_permits(draft).filter(|_| previous.edition().has(EditionRule::ProgramPayees)).map(|rule| {
            coded!(
                "edition.permit_changes",
                "under edition 4, permit `{rule}` no longer allows a Solana address without a private key, unless it \
                 reads `context.tx.to_program`"
            )
        }));
        found.extend(draft.full_rules().iter().filter(|rule| names_new_account(rule)).map(|rule| {
            coded!(
                "edition.instruction_changes",
                "under edition 4, a Solana instruction in rule `{rule}` has another name if it gives an account to \
                 somebody else; add the variants that the rule should cover",
                rule = rule.id
            )
        }));
    }
    found
}

fn names_new_account(rule: &Rule) -> bool {
    let mut texts = rule.expressions().filter_map(|expression| expression.get("Value")?.as_str());
    texts.any(|text| ACCOUNT_INSTRUCTIONS.iter().any(|name| text.contains(name)))
}

fn permits(bundle: &Bundle) -> impl Iterator<Item = &Rule> {
    bundle.full_rules().iter().filter(|rule| rule.effect == Effect::Permit)
}

/// The lists with Solana addresses that vouch for token accounts only before edition 4.
fn vouching_lists(bundle: &Bundle) -> impl Iterator<Item = &String> {
    let is_key = |entry: &ListEntry| bs58::decode(entry.as_str()).into_vec().is_ok_and(|key| key.len() == 32);
    let lists = bundle.lists().iter().filter(|(name, _)| has_solana(bundle) && !bundle.is_allow_list(name));
    lists.filter(move |(_, entries)| entries.iter().any(is_key)).map(|(name, _)| name)
}

/// The permits that may pay a program's address on Solana only under edition 3, because they have `@approvals`.
fn program_permits(bundle: &Bundle) -> impl Iterator<Item = &String> {
    let is_affected = |rule: &&Rule| {
        let is_on_solana = |key: &&str| bundle.networks().get(key).is_none_or(|network| is_solana(&network.chain));
        let keys = rule.names_in("resource");
        !rule.approvals.is_empty()
            && rule.actions().iter().any(|action| ["sign", CONSOLIDATE, FUND_DEPOSIT].contains(action))
            && !reads_field(&rule.ast, "tx", "to_program")
            && (keys.is_empty() || keys.iter().any(is_on_solana))
    };
    permits(bundle).filter(is_affected).filter(|_| has_solana(bundle)).map(|rule| &rule.id)
}

fn has_solana(bundle: &Bundle) -> bool {
    let mut bound = bundle.networks().keys().filter_map(|key| bundle.networks().get(key));
    bundle.assets.has_chain(ExactNetwork::Solana.chain()) || bound.any(|network| is_solana(&network.chain))
}

pub(super) fn is_solana(chain: &str) -> bool {
    ExactNetwork::of_chain(chain).map(ExactNetwork::main) == Some(ExactNetwork::Solana)
}
