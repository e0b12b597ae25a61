//! Loads `policy.cedar`. Each rule must validate against the schema, contain nothing that would be ignored, and refer
//! only to names that exist.

mod approval_window;
pub(crate) mod canonical;
pub(crate) mod comparisons;
mod conditions;
mod contradictions;
pub(crate) mod expression;
mod failures;
mod field_uses;
mod later_actions;
mod later_fields;
mod literals;
mod paths;
mod ranges;
mod references;
mod risk_providers;
mod scopes;
mod set_comparisons;
mod short_circuit;
mod source;
pub(crate) mod static_match;

pub(crate) use conditions::absent_attribute;
pub(crate) use failures::can_fail;
pub(crate) use field_uses::FieldUses;
pub use later_fields::reads_field;
pub(crate) use later_fields::{explain_later_field, is_visible, without_later_fields};
pub(crate) use literals::{Band, Literals};
pub(crate) use references::Definitions;
pub(crate) use short_circuit::can_lift_denial;
pub use source::{numbers as rule_numbers, rule_spans};

use crate::bundle::actions::{self, RuleAction, Timing};
use crate::bundle::vocabulary::VALUE;
use crate::bundle::{Groups, NAME_FORM, Quorum, confusable_character, confusable_in_line, parse_quorums, valid_name};
use crate::error::{BundleError, Problem};
use cedar_policy::ffi::DetailedError;
use cedar_policy::{
    ActionConstraint, Entities, Policy, PolicyId, PolicySet, Request, Schema, ValidationMode, Validator,
};
use conditions::Conditions;
use scopes::Scopes;
use source::{NormalizedText, Token};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;
use tally_domain::Edition;

/// The maximum number of rules in a bundle. A decision considers each one, and 1,000 take about two milliseconds, less
/// than an ECDSA signature.
pub const RULES_MAX: usize = 1_000;

/// The maximum size of a rule, so that a human can still review it.
pub const RULE_MAX_BYTES: usize = 8 * 1024;

/// The maximum expression depth of a rule (S-2.2 step 12), counting brackets, joining operators and attribute accesses.
///
/// Cedar recurses over expressions, using up to 50 KiB of stack per level in a debug build. When the stack runs short,
/// its parser aborts, its validator *passes* the rule, and its evaluator returns an error. At this depth all three fit
/// comfortably in a worker thread's 2 MiB. A rule with many destinations should use a list.
pub const DEPTH_MAX: usize = 24;

/// The effect of a rule that matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Permits the request, unless a forbid matches.
    Permit,
    /// Forbids the request, overriding any permit.
    Forbid,
}

/// All rules, ready to decide and to explain.
#[derive(Default)]
pub(crate) struct Rules {
    pub(crate) literals: Literals,
    pub(crate) field_uses: FieldUses,
    /// Whether a rule that may apply to a freeze or a veto names an address.
    pub(crate) protection_names_address: bool,
    list: Vec<Rule>,
    scopes: Scopes,
    conditions: Conditions,
}

pub struct Rule {
    pub id: String,
    /// Whether it permits or forbids.
    pub effect: Effect,
    /// The required approvals. Empty if the rule needs none.
    pub approvals: Vec<Quorum>,
    /// The longest validity of an intent that these approvals can permit: its `@approval_window`, or a day.
    pub approval_window_ms: u64,
    /// Its `@description`, or empty.
    pub description: String,
    /// Its text in the file, from its first annotation on.
    pub text: String,
    /// The rule as Cedar JSON, without annotations.
    pub ast: serde_json::Value,
    /// The index in [`Scopes`] of the rule's scope: its constraints on principal, action and resource.
    scope: usize,
    /// The indices in [`Conditions`] of the rule's conditions, in source order.
    conditions: Vec<usize>,
}

/// Cedar's answer to a request.
pub(crate) struct Evaluation<'a> {
    /// Whether a permit matched and no forbid did.
    pub(crate) permitted: bool,
    /// The permits or forbids that decided, in the order of the file.
    pub(crate) decided_by: Vec<&'a Rule>,
    /// Rules that could not be evaluated.
    pub(crate) errors: Vec<String>,
    /// The rules that read a missing attestation or value, in file order, each with the record's name.
    pub(crate) missing_records: Vec<(&'a Rule, String)>,
    /// The indices of the scopes that match.
    scopes: Arc<BTreeSet<usize>>,
}

/// The text of the file while it is checked.
struct PolicyFile<'a> {
    name: &'a str,
    text: &'a str,
}

impl PolicyFile<'_> {
    fn error(&self, byte: usize, problem: Problem) -> BundleError {
        BundleError::at(self.name, self.text, byte, problem)
    }

    /// Cedar's error about text that starts at `base`.
    fn cedar_error(&self, base: usize, normalized: &NormalizedText, e: &DetailedError) -> BundleError {
        let byte = e.source_locations.first().map_or(0, |label| normalized.original(label.loc.start));
        self.error(base + byte, Problem::Cedar { message: e.message.clone(), help: e.help.clone() })
    }

    /// Converts a Cedar syntax error. The usual cause is an invisible character, in which case the error says so.
    fn syntax_error(&self, normalized: &NormalizedText, e: &DetailedError) -> BundleError {
        let byte = e.source_locations.first().map_or(0, |label| normalized.original(label.loc.start));
        match confusable_in_line(self.text, byte, "//") {
            Some((byte, character)) => self.error(byte, Problem::ConfusableCharacter { character }),
            None => self.cedar_error(0, normalized, e),
        }
    }
}

/// One rule while it is checked.
struct ParsedRule<'a> {
    tokens: &'a [Token<'a>],
    start: usize,
    normalized: NormalizedText,
    id: String,
    approvals: Vec<Quorum>,
    approval_window_ms: u64,
    policy: Policy,
}

impl Rules {
    pub(crate) fn load(
        name: &str,
        text: &str,
        schema: &Schema,
        definitions: &Definitions<'_>,
    ) -> Result<Self, BundleError> {
        let file = PolicyFile { name, text };
        let tokens = source::tokens(text);
        let rule_tokens = source::rules(&tokens);
        check_sizes(&file, &rule_tokens)?;
        check_syntax(&file, &tokens, rule_tokens.len())?;
        let parsed_rules =
            rule_tokens.into_iter().map(|p| parse_rule(&file, definitions, p)).collect::<Result<Vec<_>, _>>()?;
        let mut ids = BTreeSet::new();
        let mut policies = PolicySet::new();
        for d in &parsed_rules {
            let duplicate = || Problem::Duplicate { what: "rule", value: d.id.clone() };
            if !ids.insert(&d.id) {
                return Err(file.error(source::annotation(d.tokens, "id").unwrap_or(d.start), duplicate()));
            }
            policies.add(d.policy.clone()).map_err(|_| file.error(d.start, duplicate()))?;
        }
        validate(&file, schema, &policies, &parsed_rules)?;
        check_references(&file, definitions, &parsed_rules)?;
        let mut rules = Self::default();
        for d in &parsed_rules {
            let rule = rules.build_rule(text, d).map_err(|problem| file.error(d.start, problem))?;
            rules.literals.add(&rule.ast);
            rules.field_uses.add(&rule.ast);
            rules.protection_names_address |= rule.may_be_protective() && !rule.entities("Address").is_empty();
            rules.list.push(rule);
        }
        Ok(rules)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, Effect)> {
        self.list.iter().map(|r| (r.id.as_str(), r.effect))
    }

    /// All rules, in the order of the file.
    pub(crate) fn list(&self) -> &[Rule] {
        &self.list
    }

    /// Returns the source text of each of a rule's conditions.
    pub(crate) fn condition_texts(&self, rule: &Rule) -> Vec<&str> {
        rule.conditions.iter().map(|number| self.conditions.display(*number)).collect()
    }

    /// The keys that rules name, once per mention.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.list.iter().flat_map(|rule| rule.entities("Key"))
    }

    /// Whether any permit's scope lets somebody use the key. Also true for a bundle without permits, which is only a
    /// starting point.
    pub(crate) fn may_use(&self, key: &str) -> bool {
        let mut permits = self.list.iter().filter(|rule| rule.effect == Effect::Permit).peekable();
        permits.peek().is_none() || permits.any(|rule| rule.may_use(key))
    }

    /// Evaluates the rules, with the same result as [`cedar_policy::Authorizer`] on the whole set: deny by default, and
    /// a forbid wins. `is_missing` identifies the records of missing attestations and values.
    pub(crate) fn evaluate(
        &self,
        request: &Request,
        entities: &Entities,
        is_missing: impl Fn(&str) -> bool,
    ) -> Evaluation<'_> {
        let matched = self.scopes.evaluate(request, entities);
        let (unattested, others): (Vec<_>, Vec<_>) =
            matched.failed.into_iter().partition(|failed| failed.missing_attribute.as_deref().is_some_and(&is_missing));
        let missing_provider =
            |rule: &Rule| unattested.iter().find(|failed| failed.rule == rule.id)?.missing_attribute.clone();
        let missing_records = self.list.iter().filter_map(|rule| Some((rule, missing_provider(rule)?))).collect();
        let mut errors: Vec<_> = others.into_iter().map(|failed| failed.message).collect();
        errors.sort();
        let has_effect = |effect| move |rule: &&Rule| rule.effect == effect;
        let rules = matched.rules.iter().filter_map(|index| self.list.get(*index));
        let forbids: Vec<_> = rules.clone().filter(has_effect(Effect::Forbid)).collect();
        let permitted = forbids.is_empty() && rules.clone().next().is_some();
        let decided_by = if forbids.is_empty() { rules.collect() } else { forbids };
        Evaluation { permitted, decided_by, errors, missing_records, scopes: matched.scopes }
    }

    /// A condition of the rule that cannot hold, whatever facts the request's context leaves out.
    pub(crate) fn refuted_condition(
        &self,
        rule: &Rule,
        request: &Request,
        entities: &Entities,
        is_missing: impl Fn(&str) -> bool,
    ) -> Option<&str> {
        let cache = self.conditions.for_request(request, entities);
        let refuted = rule.conditions.iter().find(|number| cache.is_refuted(**number, &is_missing));
        refuted.filter(|_| !rule.tests_presence()).map(|number| self.conditions.display(*number))
    }

    /// The rule's conditions. Each must be true for it to match.
    pub(crate) fn expressions<'a>(&'a self, rule: &'a Rule) -> impl Iterator<Item = &'a cedar_policy::Expression> {
        rule.conditions.iter().filter_map(|number| self.conditions.expression(*number))
    }

    /// Returns (rule, first failed condition) for every permit whose scope matches. Permits that met more conditions
    /// before the failed one come first.
    pub(crate) fn near_misses(
        &self,
        evaluation: &Evaluation<'_>,
        request: &Request,
        entities: &Entities,
    ) -> Vec<(&str, &str)> {
        let mut cache = self.conditions.for_request(request, entities);
        let near = self.list.iter().filter(|r| r.effect == Effect::Permit && evaluation.scopes.contains(&r.scope));
        let mut misses: Vec<_> = near
            .filter_map(|rule| {
                let (met, failed) = rule.conditions.iter().enumerate().find(|(_, c)| !cache.holds(**c))?;
                Some((met, (rule.id.as_str(), self.conditions.display(*failed))))
            })
            .collect();
        misses.sort_by_key(|(met, _)| Reverse(*met));
        misses.into_iter().map(|(_, miss)| miss).collect()
    }

    fn build_rule(&mut self, file: &str, parsed: &ParsedRule<'_>) -> Result<Rule, Problem> {
        let effect = match parsed.policy.effect() {
            cedar_policy::Effect::Permit => Effect::Permit,
            cedar_policy::Effect::Forbid => Effect::Forbid,
        };
        let mut ast = parsed.policy.to_json().map_err(|_| Problem::Internal { what: "rule as JSON" })?;
        if let Some(fields) = ast.as_object_mut() {
            fields.remove("annotations");
        }
        let conditions = source::conditions(parsed.tokens).into_iter().map(|c| self.conditions.add(c));
        Ok(Rule {
            id: parsed.id.clone(),
            effect,
            approvals: parsed.approvals.clone(),
            approval_window_ms: parsed.approval_window_ms,
            description: parsed.policy.annotation("description").unwrap_or_default().into(),
            text: source::span(file, parsed.tokens).to_owned(),
            ast,
            conditions: conditions.collect::<Result<_, _>>()?,
            scope: self.scopes.add(self.list.len(), &parsed.policy)?,
        })
    }
}

impl Rule {
    /// The names in one part of the rule's scope: `principal`, `action` or `resource`. Empty if that part is
    /// unconstrained.
    pub fn names_in(&self, part: &str) -> Vec<&str> {
        let kinds = ["Client", "Group", "Action", "Key", "Domain"];
        self.ast
            .get(part)
            .iter()
            .flat_map(|scope| kinds.map(|kind| references::entity_ids(kind, scope)))
            .flatten()
            .collect()
    }

    pub fn lists(&self) -> Vec<&str> {
        self.entities("List")
    }

    /// The IDs of the entities of this type that it names anywhere.
    pub(crate) fn entities(&self, kind: &str) -> Vec<&str> {
        references::entity_ids(kind, &self.ast)
    }

    /// Whether its scope covers a freeze or a veto.
    pub(crate) fn may_be_protective(&self) -> bool {
        let named = self.actions();
        named.is_empty() || named.into_iter().filter_map(actions::find).any(RuleAction::is_protective)
    }

    /// Whether evaluating it may fail, by the analysis of this edition.
    pub fn can_fail(&self, edition: Edition) -> bool {
        self.clauses().any(|clause| can_fail(clause.body, edition))
    }

    /// The actions that its scope names.
    pub fn actions(&self) -> Vec<&str> {
        self.ast.get("action").map(|scope| references::entity_ids("Action", scope)).unwrap_or_default()
    }

    /// Whether it reads `context.value`.
    pub fn reads_value(&self) -> bool {
        self.expressions().filter_map(expression::path).any(|path| path == [VALUE])
    }

    /// Whether the rule tests for the presence of an attribute.
    pub(crate) fn tests_presence(&self) -> bool {
        risk_providers::tests_presence(&self.ast)
    }

    /// Whether the rule's scope covers `key` and names an action that uses a key, such as `sign` or `wrap`.
    fn may_use(&self, key: &str) -> bool {
        let ids_in_scope = |kind: &str, part: &str| {
            self.ast.get(part).map(|scope| references::entity_ids(kind, scope)).unwrap_or_default()
        };
        let uses = |action: &&str| actions::find(action).is_some_and(RuleAction::uses_key);
        let keys = ids_in_scope("Key", "resource");
        ids_in_scope("Action", "action").iter().any(uses) && (keys.is_empty() || keys.contains(&key))
    }
}

/// Bounds the input to Cedar's recursive parser.
fn check_sizes(file: &PolicyFile<'_>, rule_tokens: &[&[Token<'_>]]) -> Result<(), BundleError> {
    let start = |tokens: &[Token<'_>]| tokens.first().map_or(0, |t| t.start);
    if let Some(first_excess) = rule_tokens.get(RULES_MAX) {
        let problem = Problem::TooLarge { what: "the number of rules", limit: RULES_MAX };
        return Err(file.error(start(first_excess), problem));
    }
    for tokens in rule_tokens {
        if source::span(file.text, tokens).len() > RULE_MAX_BYTES {
            let problem = Problem::TooLarge { what: "the rule's size in bytes", limit: RULE_MAX_BYTES };
            return Err(file.error(start(tokens), problem));
        }
        if source::depth(tokens) > DEPTH_MAX {
            let what = "the rule's depth (brackets, operators and attribute accesses)";
            let problem = Problem::TooLarge { what, limit: DEPTH_MAX };
            return Err(file.error(start(tokens), problem));
        }
    }
    Ok(())
}

/// Lets Cedar read the file as a whole, so that a syntax error is placed where the author made it.
fn check_syntax(file: &PolicyFile<'_>, tokens: &[Token<'_>], rule_count: usize) -> Result<(), BundleError> {
    // Cedar also rejects such a number, but cannot suggest an alternative.
    let too_precise = |window: &&[Token<'_>]| {
        let [name, _, number] = window else { return false };
        let places = number.text.trim_matches('"').split_once('.').map_or("", |(_, places)| places);
        name.text == "decimal" && places.len() > 4 && places.bytes().all(|digit| digit.is_ascii_digit())
    };
    if let Some([_, _, number]) = tokens.windows(3).find(too_precise) {
        let want = "at most 4 places; `context.tx.units` and `context.tx.fee_units` are exact, in satoshis or lamports";
        let problem = Problem::Value { what: "decimal", given: number.text.trim_matches('"').into(), want };
        return Err(file.error(number.start, problem));
    }
    let normalized = NormalizedText::new(file.text);
    let set =
        PolicySet::from_str(&normalized.text).map_err(|e| file.syntax_error(&normalized, &DetailedError::from(&e)))?;
    if set.num_of_templates() > 0 {
        let slot = tokens.iter().find(|t| t.text == "?").map_or(0, |t| t.start);
        return Err(file.error(slot, Problem::Template));
    }
    if set.num_of_policies() != rule_count {
        return Err(BundleError::in_file(file.name, Problem::Internal { what: "rules are counted differently" }));
    }
    Ok(())
}

fn parse_rule<'a>(
    file: &PolicyFile<'_>,
    definitions: &Definitions<'_>,
    tokens: &'a [Token<'a>],
) -> Result<ParsedRule<'a>, BundleError> {
    let start = tokens.first().map_or(0, |t| t.start);
    let normalized = NormalizedText::new(source::span(file.text, tokens));
    let policy = Policy::parse(None, &normalized.text)
        .map_err(|e| file.cedar_error(start, &normalized, &DetailedError::from(&e)))?;
    for (name, _) in policy.annotations() {
        if !matches!(name, "id" | "description" | "approvals" | approval_window::ANNOTATION) {
            let offset = source::annotation(tokens, name).unwrap_or(start);
            return Err(file.error(offset, Problem::UnknownAnnotation { name: name.into() }));
        }
    }
    let id = policy.annotation("id").ok_or_else(|| file.error(start, Problem::NoId))?;
    let id = valid_name(id).ok_or_else(|| {
        let problem = Problem::Value { what: "rule id", given: id.into(), want: NAME_FORM };
        file.error(source::annotation(tokens, "id").unwrap_or(start), problem)
    })?;
    let is_permit = policy.effect() == cedar_policy::Effect::Permit;
    if is_permit && policy.action_constraint() == ActionConstraint::Any {
        return Err(file.error(start, Problem::PermitAnyAction));
    }
    let approvals = approvals(&policy, definitions.approvers, definitions.warnings.edition())
        .map_err(|problem| file.error(source::annotation(tokens, "approvals").unwrap_or(start), problem))?;
    let approval_window_ms = approval_window::read(&policy, definitions.warnings.edition()).map_err(|problem| {
        file.error(source::annotation(tokens, approval_window::ANNOTATION).unwrap_or(start), problem)
    })?;
    let policy = policy.new_id(PolicyId::new(&id));
    Ok(ParsedRule { tokens, start, normalized, id, approvals, approval_window_ms, policy })
}

fn approvals(policy: &Policy, approvers: &Groups, edition: Edition) -> Result<Vec<Quorum>, Problem> {
    match policy.annotation("approvals") {
        None if policy.effect() == cedar_policy::Effect::Permit
            && named_actions(policy).any(|name| name == actions::EXPORT) =>
        {
            Err(Problem::ExportWithoutApprovals)
        }
        None => Ok(Vec::new()),
        Some(_) if policy.effect() == cedar_policy::Effect::Forbid => Err(Problem::ForbidWithApprovals),
        Some(text) => {
            named_actions(policy).try_for_each(|action| check_approvable(action, edition))?;
            parse_quorums(text, approvers)
        }
    }
}

/// The actions in a rule's scope.
fn named_actions(policy: &Policy) -> impl Iterator<Item = String> {
    let named = match policy.action_constraint() {
        ActionConstraint::Any => Vec::new(),
        ActionConstraint::Eq(action) => vec![action],
        ActionConstraint::In(actions) => actions,
    };
    named.into_iter().map(|action| action.id().unescaped().to_owned())
}

/// Checks that a rule for this action may have `@approvals`.
fn check_approvable(action: String, edition: Edition) -> Result<(), Problem> {
    match actions::find(&action).map(|row| (row.timing, row.is_protective())) {
        Some((_, true)) => Err(Problem::ProtectionWithApprovals { action }),
        Some((Timing::MayAwaitApprovalSince(since), _)) if edition < since => {
            Err(Problem::ApprovalsNeedEdition { action, edition: since.number() })
        }
        Some((Timing::MayAwaitApproval | Timing::MayAwaitApprovalSince(_), _)) => Ok(()),
        // Schema validation rejects a misspelt signing action, with a better message.
        None if action.starts_with("sign_") => Ok(()),
        Some((Timing::Immediate, _)) | None => Err(Problem::ApprovalsUnsupported { action }),
    }
}

/// Strict validation. A warning is an error here: a rule that can never match does not do what its author meant.
fn validate(
    file: &PolicyFile<'_>,
    schema: &Schema,
    set: &PolicySet,
    parsed_rules: &[ParsedRule<'_>],
) -> Result<(), BundleError> {
    let result = Validator::new(schema.clone()).validate(set, ValidationMode::Strict);
    let mut invalid: BTreeSet<_> = result.validation_errors().map(|e| e.policy_id()).collect();
    invalid.retain(|id| !set.policy(id).is_some_and(|rule| later_actions::is_valid_for_other_actions(rule, schema)));
    let errors = result.validation_errors().filter(|e| invalid.contains(e.policy_id()));
    let errors = errors.map(|e| (e.policy_id(), DetailedError::from(e)));
    let warnings = result.validation_warnings().map(|w| (w.policy_id(), DetailedError::from(w)));
    let found = errors.chain(warnings).filter_map(|(id, e)| {
        let position = parsed_rules.iter().position(|d| PolicyId::new(&d.id) == *id)?;
        let parsed = parsed_rules.get(position)?;
        let breadth = e.source_locations.first().map_or(usize::MAX, |l| l.loc.end.saturating_sub(l.loc.start));
        Some(((position, breadth), file.cedar_error(parsed.start, &parsed.normalized, &e)))
    });
    // Report the first invalid rule, and its most precisely located error, so that the result is deterministic.
    let first = found.min_by_key(|(order, e)| (*order, e.location.map(|p| (p.line, p.column))));
    match first {
        Some((_, e)) => Err(e),
        None if invalid.is_empty() => Ok(()),
        None => Err(BundleError::in_file(file.name, Problem::Internal { what: "validation" })),
    }
}

fn check_references(
    file: &PolicyFile<'_>,
    definitions: &Definitions<'_>,
    parsed_rules: &[ParsedRule<'_>],
) -> Result<(), BundleError> {
    let json = |parsed: &ParsedRule<'_>| {
        parsed.policy.to_json().map_err(|_| file.error(parsed.start, Problem::Internal { what: "rule as JSON" }))
    };
    let rules = parsed_rules.iter().map(json).collect::<Result<Vec<_>, _>>()?;
    let named = rules.iter().flat_map(|rule| references::entity_ids("Key", rule));
    let definitions = Definitions { keys: definitions.keys.with_names(named), ..*definitions };
    for (parsed, rule) in parsed_rules.iter().zip(&rules) {
        for finding in references::findings(rule, &definitions) {
            let offset = source::literal(parsed.tokens, &finding.literal).unwrap_or(parsed.start);
            // An invisible or lookalike character makes an unknown name look like a known one, so report the character.
            let confusable = confusable_character(&finding.literal).filter(|_| finding.error_since.is_some());
            let error = file.error(
                offset,
                confusable.map_or(finding.problem, |(_, character)| Problem::ConfusableCharacter { character }),
            );
            match finding.error_since {
                Some(since) if definitions.warnings.edition() >= since => return Err(error),
                Some(_) | None => definitions.warnings.warn(error),
            }
        }
    }
    Ok(())
}
