//! Groups rules by scope, so that a decision evaluates fewer of them.
//!
//! Most rules share their scope (client, action and key) with others, and plain Cedar evaluates it again for each rule.
//! Here each scope is a separate policy, and a rule's conditions are evaluated only when its scope matches. The results
//! are the same, because a rule is its scope `&&` its conditions, and Cedar short-circuits. For the same reason, scopes
//! for other actions are skipped.
//!
//! A scope depends only on the client, action, key and the bundle's entities, so the matching scopes are cached. The
//! conditions of their rules are evaluated for every request.

use super::conditions::absent_attribute;
use crate::error::Problem;
use cedar_policy::pst::{self, ActionConstraint, Effect, PrincipalConstraint, ResourceConstraint, Template};
use cedar_policy::{AuthorizationError, Authorizer, Entities, EntityUid, Policy, PolicyId, PolicySet, Request};
use cedar_policy_core::ast::{self, Expr, SlotEnv, Value};
use cedar_policy_core::evaluator::Evaluator;
use cedar_policy_core::extensions::Extensions;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The maximum number of cached combinations of client, action and key, at about 500 bytes each. The cache is cleared
/// when it is full.
const CACHE_ENTRIES_MAX: usize = 4_096;

type ScopeIndices = Arc<BTreeSet<usize>>;

/// All scopes of a bundle and the rules of each.
#[derive(Default)]
pub(super) struct Scopes {
    list: Vec<Scope>,
    /// Each scope as an unconditional permit whose ID is its index in `list`, grouped by the actions that it names, if
    /// any.
    by_actions: BTreeMap<Option<Vec<EntityUid>>, PolicySet>,
    /// The indices of the scopes that match a principal, an action and a resource.
    matching: Mutex<HashMap<[Option<EntityUid>; 3], ScopeIndices>>,
}

struct Scope {
    permit: Template,
    id: PolicyId,
    /// The rules that have this scope, reduced to their effect and conditions.
    rules: PolicySet,
    bodies: Vec<RuleBody>,
}

/// A rule's `when` and `unless` clauses, as the one expression that Cedar makes of them.
struct RuleBody {
    /// The rule's position in the file.
    index: usize,
    id: PolicyId,
    clauses: Option<Expr>,
}

impl RuleBody {
    /// `None` if the evaluation fails.
    fn holds(&self, evaluator: &Evaluator<'_>) -> Option<bool> {
        let Some(clauses) = &self.clauses else { return Some(true) };
        let value = evaluator.interpret(clauses, &SlotEnv::new()).ok()?;
        [true, false].into_iter().find(|truth| value == Value::from(*truth))
    }
}

/// Cedar's answer to a request.
#[derive(Default)]
pub(super) struct MatchResult {
    pub(super) scopes: ScopeIndices,
    /// The positions of the matching rules in the file. If a forbid matches, permits may be omitted.
    pub(super) rules: BTreeSet<usize>,
    /// Rules that could not be evaluated.
    pub(super) failed: Vec<RuleFailure>,
}

/// A rule that could not be evaluated.
pub(super) struct RuleFailure {
    pub(super) rule: String,
    pub(super) message: String,
    pub(super) missing_attribute: Option<String>,
}

impl Scopes {
    /// Adds the rule at this position in the file, and returns the index of its scope.
    pub(super) fn add(&mut self, position: usize, rule: &Policy) -> Result<usize, Problem> {
        let internal = || Problem::Internal { what: "scope of a rule" };
        let rule_body = rule.to_pst().map_err(|_| internal())?;
        let rule_body = rule_body.body();
        let permit = Template::new(
            "scope",
            Effect::Permit,
            rule_body.principal.clone(),
            rule_body.action.clone(),
            rule_body.resource.clone(),
        );
        let unconstrained = (PrincipalConstraint::Any, ActionConstraint::Any, ResourceConstraint::Any);
        let conditions =
            Template::new(rule_body.id.clone(), rule_body.effect, unconstrained.0, unconstrained.1, unconstrained.2)
                .try_with_clauses(rule_body.clauses().iter().cloned())
                .map_err(|_| internal())?;
        let existing = self.list.iter().position(|scope| scope.permit == permit);
        let index = existing.map_or_else(|| self.new_scope(permit).ok_or_else(internal), Ok)?;
        let scope = self.list.get_mut(index).ok_or_else(internal)?;
        let reduced = policy(conditions).ok_or_else(internal)?;
        let clauses = ast::Policy::non_scope_constraints(reduced.as_ref()).cloned();
        scope.bodies.push(RuleBody { index: position, id: reduced.id().clone(), clauses });
        scope.rules.add(reduced).map_err(|_| internal())?;
        Ok(index)
    }

    fn new_scope(&mut self, permit: Template) -> Option<usize> {
        let index = self.list.len();
        let id = PolicyId::new(index.to_string());
        let policy = policy(permit.clone())?.new_id(id.clone());
        let actions = match policy.action_constraint() {
            cedar_policy::ActionConstraint::Any => None,
            cedar_policy::ActionConstraint::Eq(action) => Some(vec![action]),
            cedar_policy::ActionConstraint::In(actions) => Some(actions),
        };
        self.by_actions.entry(actions).or_default().add(policy).ok()?;
        self.list.push(Scope { permit, id, rules: PolicySet::new(), bodies: Vec::new() });
        Some(index)
    }

    /// Evaluates all rules. `entities` are the bundle's, and so are the same on every call.
    pub(super) fn evaluate(&self, request: &Request, entities: &Entities) -> MatchResult {
        let mut matched = MatchResult::default();
        let matching = || self.matching.lock();
        let cache_key = [request.principal(), request.action(), request.resource()].map(Option::<&_>::cloned);
        let cached = matching().get(&cache_key).cloned();
        let scopes = cached.unwrap_or_else(|| {
            let scopes = Arc::new(self.find(&mut matched, request, entities));
            let mut matching = matching();
            if matching.len() >= CACHE_ENTRIES_MAX {
                matching.clear();
            }
            // Do not cache after an error, which must deny the next request too.
            if matched.failed.is_empty() {
                matching.insert(cache_key, scopes.clone());
            }
            scopes
        });
        let evaluator = Evaluator::new(request.as_ref().clone(), entities.as_ref(), Extensions::all_available());
        for scope in scopes.iter().filter_map(|index| self.list.get(*index)) {
            for body in &scope.bodies {
                let Some(holds) = body.holds(&evaluator) else {
                    // Cedar's authorizer costs much more than its evaluator, and is needed only to describe failures.
                    let ids = matched.evaluate(request, &scope.rules, entities);
                    matched
                        .rules
                        .extend(scope.bodies.iter().filter(|body| ids.contains(&body.id)).map(|body| body.index));
                    break;
                };
                matched.rules.extend(holds.then_some(body.index));
            }
        }
        MatchResult { scopes, ..matched }
    }

    /// The indices of the scopes that match.
    fn find(&self, matched: &mut MatchResult, request: &Request, entities: &Entities) -> BTreeSet<usize> {
        let covers = |named: &EntityUid| {
            request.action().is_none_or(|requested| named == requested || entities.is_ancestor_of(named, requested))
        };
        let may_match =
            self.by_actions.iter().filter(|(named, _)| named.as_ref().is_none_or(|named| named.iter().any(covers)));
        let ids =
            BTreeSet::from_iter(may_match.flat_map(|(_, policies)| matched.evaluate(request, policies, entities)));
        self.list.iter().enumerate().filter(|(_, scope)| ids.contains(&scope.id)).map(|(index, _)| index).collect()
    }
}

impl MatchResult {
    /// Records evaluation errors and returns the determining policies.
    fn evaluate(&mut self, request: &Request, policies: &PolicySet, entities: &Entities) -> BTreeSet<PolicyId> {
        let response = Authorizer::new().is_authorized(request, policies, entities);
        self.failed.extend(response.diagnostics().errors().map(|error| {
            let AuthorizationError::PolicyEvaluationError(failed) = error;
            let rule = failed.policy_id().to_string();
            let missing_attribute = absent_attribute(failed.inner());
            RuleFailure { rule, message: error.to_string(), missing_attribute }
        }));
        response.diagnostics().reason().cloned().collect()
    }
}

fn policy(body: Template) -> Option<Policy> {
    Policy::from_pst(pst::Policy::Static(pst::StaticPolicy::try_from(body).ok()?)).ok()
}
