//! Caches the rules' answer for requests that look the same to them.
//!
//! Rules see little of a message, a digest, a wrap or a token call: not its content, but facts such as its length or
//! purpose. A client's calls therefore mostly repeat one [`RuleInput`], and the rules are a pure function of it and the
//! bundle. Transactions and payments rarely repeat, and are always evaluated.
//!
//! Only a permit without approvals is cached. The bundle's validity period, attestations and limits are checked for
//! every request.

use super::RuleInput;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::collections::hash_map::{HashMap, RandomState};
use std::hash::BuildHasher as _;

/// The maximum number of combinations of client, key and action. The cache is cleared when it is full.
const SCOPES_MAX: usize = 512;

/// The number of inputs kept for each combination. An input takes about 1 KiB, and 10 KiB with the largest encryption
/// context.
const INPUTS_PER_SCOPE: usize = 4;

/// The latest inputs that one bundle has permitted, each with the permitting rule.
#[derive(Default)]
pub(crate) struct PermitCache {
    hasher: RandomState,
    /// Indexed by [`Self::scope`], which only narrows the search: a hit compares the whole input.
    permits: Mutex<HashMap<u64, VecDeque<(RuleInput, String)>>>,
}

impl PermitCache {
    fn scope(&self, input: &RuleInput) -> u64 {
        self.hasher.hash_one((&input.client, &input.key, &input.action))
    }

    pub(crate) fn rule_for(&self, input: &RuleInput) -> Option<String> {
        let permits = self.permits.lock();
        permits.get(&self.scope(input))?.iter().find(|(known, _)| known == input).map(|(_, rule)| rule.clone())
    }

    pub(crate) fn insert(&self, input: RuleInput, rule: String) {
        let (scope, mut permits) = (self.scope(&input), self.permits.lock());
        if permits.len() >= SCOPES_MAX && !permits.contains_key(&scope) {
            permits.clear();
        }
        let latest = permits.entry(scope).or_default();
        latest.truncate(INPUTS_PER_SCOPE - 1);
        latest.push_front((input, rule));
    }
}
