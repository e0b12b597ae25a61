//! Warnings about likely mistakes in a valid bundle.
//!
//! A permit is a Cedar `permit` rule. A quorum in this file is a rule's approval requirement, such as two approvers
//! from one group. A client's operators are the approvers who run that client; they cannot approve its requests.

use super::editions::is_solana;
use crate::example::EXAMPLE;
use tally_domain::{Coded, EditionRule, ExactNetwork, Text, coded, phrase};
use tally_policy::{Bundle, Effect, Files, UnsatisfiableQuorum};

/// Returns the warnings for a bundle. A permit gets a warning if it does not cap the fee, implicitly affects other
/// tenants, or requires approvals that cannot be obtained. Other warnings cover content that is probably unintended,
/// empty lists, publicly known approver or admin keys, and a policy that permits nothing.
pub(super) fn warnings(bundle: &Bundle, files: &Files) -> Vec<Text> {
    let text = |path: &str| files.get(path).map(|text| String::from_utf8_lossy(text)).unwrap_or_default();
    let policy = text("policy.cedar");
    let mut found: Vec<Text> = super::source_warnings(bundle, files).iter().map(Coded::text).collect();
    if !bundle.rules().any(|(_, effect)| effect == Effect::Permit) {
        found.push(coded!("review.no_permit", "no rule permits anything: every request will be denied"));
    }
    for ((id, effect), rule) in bundle.rules().zip(rules(&policy)) {
        let pays =
            ["sign", "consolidate", "fund_deposit"].iter().any(|name| rule.contains(&format!("Action::\"{name}\"")));
        let bounds_fee = rule.contains("context.tx.fee") || rule.contains("context.tx.network_fee_units");
        if effect == Effect::Permit && pays && !bounds_fee {
            found.push(coded!(
                "review.unbounded_fee",
                "permit `{id}` does not bound the fee (context.tx.fee): unless a forbid does, the key's coins can \
                 all go to fees"
            ));
        }
    }
    let admins = bundle.admins().names().len();
    let needed = bundle.admins().needed().unwrap_or(usize::MAX);
    if needed <= admins / 2 {
        found.push(coded!(
            "review.admin_minority",
            "{needed} of {admins} admins can sign a bundle: that many can remove the others immediately, and the \
             others could do the same; require more than half"
        ));
    }
    found.extend(bundle.cluster_wide_permits().into_iter().map(|(rule, action)| cross_tenant_warning(rule, action)));
    found.extend(bundle.unsatisfiable_quorums().iter().map(unsatisfiable_approval_warning));
    let empty_lists = bundle.summary().lists.into_iter().filter(|(_, addresses)| *addresses == 0);
    found.extend(
        empty_lists.map(|(name, _)| coded!("review.empty_list", "list `{name}` is empty: no address is in it")),
    );
    let example_key_count =
        example_keys().filter(|key| text("groups.toml").contains(key) || text("roster.toml").contains(key)).count();
    if example_key_count > 0 {
        found.push(coded!(
            "review.example_keys",
            "{example_key_count} approver or admin keys come from the example bundle: anyone can sign with them"
        ));
    }
    found.extend(rent_warnings(bundle));
    found
}

/// Nodes cannot look up the price of Solana's rent, and before edition 5 the default is the lowest one that is planned.
fn rent_warnings(bundle: &Bundle) -> Vec<Text> {
    // Editions 1 and 2 have no such setting.
    let edition = bundle.edition();
    if edition.lacks(EditionRule::MoreSolanaInstructions) || edition.has(EditionRule::HighestDefaultRent) {
        return Vec::new();
    }
    let listed = || bundle.networks().keys().filter_map(|key| Some((key, bundle.networks().get(key)?)));
    let unpriced = listed().filter(|(_, network)| is_solana(&network.chain) && network.rent_per_byte.is_none());
    let mut subjects: Vec<_> = unpriced.map(|(key, _)| coded!("review.solana_key", "Solana key `{key}`")).collect();
    // A key that the file does not name is on the main network.
    let main = ExactNetwork::Solana.chain();
    if bundle.assets.has_chain(main) && listed().all(|(_, network)| network.chain != main) {
        subjects.push(coded!("review.solana_main", "Solana's main network"));
    }
    let warning = |subject: Text| {
        coded!(
            "review.rent",
            "{subject} has no `rent_per_byte`: rules and limits may count as little as a tenth of the rent; set the \
             network's price for the key in networks.toml"
        )
    };
    subjects.into_iter().map(warning).collect()
}

/// The warning for a permit that lets clients affect other tenants.
fn cross_tenant_warning(rule: &str, action: &str) -> Text {
    let effect = match action {
        "veto_policy" => phrase!(
            "review.whole_bundle",
            "the bundle of all tenants: if that is intended, add `resource == Key::\"*\"`"
        ),
        _ => {
            phrase!(
                "review.all_keys",
                "all keys, including those of other tenants: add `when { context.freeze.scope == \"key\" }`, or name \
                 \"all\" there if that is intended"
            )
        }
    };
    coded!(
        "review.cross_tenant",
        "permit `{rule}` allows {action} without a scope, in a cluster with several tenants; it affects {effect}"
    )
}

/// Explains which approvals cannot be obtained, for which client, and why.
fn unsatisfiable_approval_warning(u: &UnsatisfiableQuorum) -> Text {
    let required = u.required.needed;
    let group = &u.required.group;
    let operators: Vec<_> = u.operators.iter().map(|approver| approver.as_str()).collect();
    coded!(
        "review.unsatisfiable",
        "permit `{rule}` requires {required} of {group}, which requests from client `{client}` can never get: only \
         {eligible} of {group} may approve them, because a client's operators do not count ({operators}); require \
         fewer approvals, or add approvers to the group",
        rule = u.rule,
        client = u.client,
        eligible = required - u.missing,
        operators = Text::list(operators)
    )
}

/// The public keys of the approvers and admins in the example bundle.
fn example_keys() -> impl Iterator<Item = &'static str> {
    let example_file =
        |file: &'static str| EXAMPLE.into_iter().filter(move |(path, _)| *path == file).map(|(_, text)| text);
    let admins = example_file("roster.toml").filter_map(|text| Some(text.split_once("[[admin]]")?.1));
    example_file("groups.toml")
        .chain(admins)
        .flat_map(|text| text.split('"'))
        .filter(|word| word.starts_with("ed25519:"))
}

/// Returns the rules of a valid policy in order, without comments or whitespace. Strings are emptied unless they name
/// an entity, so that a description is not mistaken for a condition.
fn rules(policy: &str) -> Vec<String> {
    let mut finished_rules = Vec::new();
    let mut rule = String::new();
    let mut rest = policy.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '/' if rest.peek() == Some(&'/') => drop(rest.by_ref().find(|c| matches!(c, '\n' | '\r'))),
            '"' => {
                let text = read_string_literal(&mut rest);
                rule.push_str(if rule.ends_with("::") { &text } else { "\"\"" });
            }
            ';' => finished_rules.push(std::mem::take(&mut rule)),
            c if c.is_whitespace() => {}
            c => rule.push(c),
        }
    }
    finished_rules
}

/// The rest of a string up to its closing quote, in quotes.
fn read_string_literal(rest: &mut impl Iterator<Item = char>) -> String {
    let mut text = String::from('"');
    while let Some(c) = rest.next() {
        text.push(c);
        match c {
            '"' => break,
            '\\' => text.extend(rest.next()),
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_extraction_strips_comments_and_annotation_text() {
        let policy = "// context.tx.fee;\n@id(\"a;\\\"//\") permit (principal, action == Action::\"sign\",\n resource) \
                      when { context . tx\n.fee == x }; // no rule\r@description(\"context.tx.fee\") forbid (b);";
        let expected = [
            "@id(\"\")permit(principal,action==Action::\"sign\",resource)when{context.tx.fee==x}",
            "@description(\"\")forbid(b)",
        ];
        assert_eq!(rules(policy), expected);
        assert_eq!(rules("@id(\"open"), Vec::<String>::new());
    }
}
