//! Finds out whether any request of a client for a key or a token domain could be permitted.

use tally_domain::{ClientId, ExactPurpose, KeyName};
use tally_policy::internals::{Holds, actions, is_call, rule_matches_on};
use tally_policy::{Bundle, Effect, Rule};

/// Whether a rule may let the client use a key of this purpose. Managing it, a ceremony's trial and a proof of reserves
/// do not count. `false` is certain, whereas `true` still depends on a request's facts.
pub fn may_use_key(bundle: &Bundle, client: &ClientId, key: &KeyName, purpose: ExactPurpose) -> bool {
    let usable: Vec<&str> = match purpose {
        ExactPurpose::Jwt => vec!["sign_jwt"],
        ExactPurpose::Raw => vec!["sign_raw"],
        ExactPurpose::Message => vec!["sign_message"],
        ExactPurpose::Wrap => actions::names(|action| action.record == "wrap").collect(),
        _ => {
            let records = ["tx", "delegation", "allowance", "typed", "payment", "message", "opaque"];
            let mut usable: Vec<&str> = actions::names(|action| records.contains(&action.record)).collect();
            usable.extend(bundle.full_rules().iter().flat_map(Rule::actions).filter(|action| is_call(action)));
            usable
        }
    };
    usable.into_iter().any(|action| may_permit(bundle, client, action, ("Key", key.as_str())))
}

/// Like [`may_use_key`], for one action on a token domain.
pub fn may_use_domain(bundle: &Bundle, client: &ClientId, domain: &KeyName, action: &str) -> bool {
    may_permit(bundle, client, action, ("Domain", domain.as_str()))
}

fn may_permit(bundle: &Bundle, client: &ClientId, action: &str, resource: (&str, &str)) -> bool {
    let Some(client) = bundle.roster().client(client) else { return false };
    let matches = |effect: Effect| {
        let rules = bundle.full_rules().iter().filter(move |rule| rule.effect == effect);
        rules.map(move |rule| rule_matches_on(rule, client, action, resource))
    };
    matches(Effect::Permit).any(|holds| holds != Holds::Never)
        && matches(Effect::Forbid).all(|holds| holds != Holds::Always)
}
