//! The policy decision. The default is to deny, a `forbid` overrides any permit, and an evaluation error denies.
//!
//! A *movement* is one transfer of one asset to one payee. Cedar evaluates each movement of a request separately. A
//! *record* is the part of Cedar's request context that describes the operation, such as `context.tx`.

mod allowance;
mod call;
mod delegation;
mod exact;
mod hints;
mod movement;
mod payment;
mod pending;
mod records;
mod spend;
mod token;
mod value;
mod wrap;

use crate::amount::whole_units;
use crate::approvals::{ApprovalRequirement, Approvals};
use crate::attestations::{MissingAttestation, VerifiedAttestations};
use crate::bundle::rules::{Effect, Rule, is_visible};
use crate::bundle::vocabulary::VALUE;
use crate::bundle::{Asset, BatchReading, Bundle, actions};
use crate::charges::{charges_or_bucket, payments_in_bucket};
use crate::context::{Field, Term, checked_request};
use crate::outlay::Outlay;
use crate::request::{DecisionRequest, PolicyAction};
use crate::summary::MESSAGE_DISPLAY_MAX_BYTES;
use cedar_policy::Request;
use records::{bundle_record, hsm_spec_record, key_record, message_record, raw_record, scope_record, spec_record};
use std::cell::OnceCell;
use tally_domain::facts::{AddressProof, Amount, AssetRef, Facts, OpaqueFacts};
use tally_domain::{
    ApproverName, ClientId, Coded, EditionRule, ExactNetwork, LimitId, Phrase, Reason, Text, UnixMillis, coded, phrase,
};
use value::Quantity;

/// The maximum number of near misses in a denial. They go into the error's metadata, which gRPC limits to 8 KiB.
pub const NEAR_MISSES_MAX: usize = 16;

/// The only instruction name that rules see for opaque content that has none. With an empty set, a rule that lists the
/// permitted instructions would permit such content.
const UNKNOWN_INSTRUCTION: &str = "unknown";

/// The outcome of a policy decision. There is no error case: a request that cannot be decided is denied.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "decisions are not stored in bulk")]
pub enum Decision {
    Permit {
        /// The rule that permits it. If several movements or transfers are permitted by different rules, their IDs are
        /// joined by `,`.
        rule: String,
    },
    Deny(Denial),
    /// The request is pending approval. Every requirement must be met, by collecting the approvals of any one of the
    /// rules that it lists. A request with several movements or transfers can have several requirements.
    NeedsApproval(Vec<ApprovalRequirement>),
}

/// A [`Decision`] without its details. A greater one is more permissive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DecisionKind {
    Deny,
    /// The request is pending approval.
    NeedsApproval,
    Permit,
}

impl DecisionKind {
    /// The verdict in responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deny => "deny",
            Self::NeedsApproval => "needs-approval",
            Self::Permit => "permit",
        }
    }
}

/// Why a request is denied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denial {
    /// The error code. It is [`Reason::TxOpaque`] when the transaction cannot be decoded and no rule permits that,
    /// [`Reason::VelocityLimit`] when a limit can never allow it, [`Reason::Rejected`] when an approver rejected it,
    /// and [`Reason::BundleExpired`] when the bundle has expired. A built-in check that rules cannot override has its
    /// own code. Otherwise it is [`Reason::PolicyDenied`].
    pub reason: Reason,
    /// The action that the rules did not permit, such as `sign_allowance`.
    pub action: Option<String>,
    pub forbidden_by: Vec<String>,
    /// Permits that are for this client, action and key, with the first condition that does not hold. Those that met
    /// the most conditions come first.
    pub near_misses: Vec<NearMiss>,
    /// Rules that could not be evaluated, or facts that rules cannot express.
    pub errors: Vec<Text>,
    /// Why the transaction could not be decoded, if it is opaque.
    pub why_opaque: Option<Text>,
    /// Why a message does not count as text, if a rule may have denied it for that. The caller fills this in, because
    /// it has the message.
    pub why_not_text: Option<Text>,
    /// The payment in a batch, or in a Bitcoin, Solana or Tron transaction, that the rules did not permit: its number
    /// (from 1) and its payee.
    pub payment: Option<Text>,
    /// Advice on what the wallet or the bundle may lack, such as why an output was not recognised as change.
    pub hints: Vec<Text>,
    /// The velocity limit that would deny the request even if its whole budget were free.
    pub limit: Option<LimitId>,
    /// The missing attestation that caused the denial, with [`Reason::StatementMissing`].
    pub attestation: Option<Box<MissingAttestation>>,
    /// The approvers who rejected the request.
    pub rejected_by: Vec<ApproverName>,
}

/// A permit that does not match because of a condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NearMiss {
    /// The permit.
    pub rule: String,
    /// Its first condition that does not hold, as written in `policy.cedar`.
    pub condition: String,
}

/// Decides a request that has no approvals. The decision is deterministic (S-2.2).
pub fn decide(bundle: &Bundle, request: &DecisionRequest<'_>, now: UnixMillis) -> Decision {
    decide_approved(bundle, request, &Approvals::none(), now)
}

/// Decides a request. Checks the bundle's validity period, then rules and approvals, then whether the limits could ever
/// allow it. The remaining budget is not known here; [`crate::charges()`] returns the amounts to reserve.
///
/// Freezes and vetoes are decided even after the bundle has expired. Otherwise nobody could veto a bundle that is
/// proposed just before the active one expires.
pub fn decide_approved(
    bundle: &Bundle,
    request: &DecisionRequest<'_>,
    approvals: &Approvals,
    now: UnixMillis,
) -> Decision {
    let is_protective = matches!(request.action, PolicyAction::Freeze(_) | PolicyAction::VetoPolicy(_));
    if let Err(e) = bundle.check_time(now).or_else(|e| if is_protective { Ok(()) } else { Err(e) }) {
        return Decision::Deny(Denial {
            errors: vec![e.to_string().into()],
            ..Denial::with_reason(Reason::BundleExpired)
        });
    }
    decide_ignoring_validity(bundle, request, approvals, now)
}

/// As [`decide_approved`], for test cases. They set their own time, which need not be in the validity period.
pub fn decide_ignoring_validity(
    bundle: &Bundle,
    request: &DecisionRequest<'_>,
    approvals: &Approvals,
    now: UnixMillis,
) -> Decision {
    let by_rules = by_rules(bundle, request, approvals, now);
    let mut decision = match (by_rules, charges_or_bucket(bundle, request)) {
        (denied @ Decision::Deny(_), _) => denied,
        (_, Err((over, bucket))) => Decision::Deny(Denial {
            payment: bucket.and_then(|bucket| payments_in_bucket(bundle, request, bucket)),
            errors: vec![over.to_string().into()],
            limit: Some(over.limit().clone()),
            ..Denial::with_reason(Reason::VelocityLimit)
        }),
        (Decision::NeedsApproval(_), Ok(_)) if is_too_long_to_show(bundle, request) => deny_with_error(format!(
            "this message needs approval, but approvers can be shown at most {MESSAGE_DISPLAY_MAX_BYTES} bytes: sign a \
             short text with its SHA-256 instead"
        )),
        (decision, Ok(_)) => decision,
    };
    if let (Decision::Deny(denial), PolicyAction::Sign(facts)) = (&mut decision, request.action) {
        let hints = hints::hints(bundle, request.key.as_str(), facts, denial);
        denial.hints.extend(hints);
    }
    decision
}

fn is_too_long_to_show(bundle: &Bundle, request: &DecisionRequest<'_>) -> bool {
    let PolicyAction::Sign(Facts::Message(message) | Facts::AddressProof(AddressProof { message, .. })) =
        request.action
    else {
        return false;
    };
    bundle.edition().has(EditionRule::MessagesShownWhole) && message.bytes > MESSAGE_DISPLAY_MAX_BYTES
}

fn by_rules(bundle: &Bundle, request: &DecisionRequest<'_>, approvals: &Approvals, now: UnixMillis) -> Decision {
    let attestations = VerifiedAttestations::verify_at(bundle, request.attestations, now);
    let content = if let PolicyAction::Sign(facts) = request.action { Some(facts) } else { None };
    let evaluator = Evaluator {
        bundle,
        client: request.client,
        key: request.resource_name(),
        content,
        outlay: OnceCell::new(),
        approvals,
        asks_for_approval: request.asks_for_approval(),
        attestations,
        now,
    };
    if let PolicyAction::Sign(facts) = request.action
        && let Err(denied) = evaluator.check_network(facts)
    {
        return Decision::Deny(*denied);
    }
    if let PolicyAction::Sign(facts) = request.action
        && let Some(reading) = bundle.contracts.batches.read(facts)
    {
        return match reading {
            BatchReading::Decoded { calls, .. } => evaluator.batch(calls),
            BatchReading::Opaque(opaque) => evaluator.opaque(&opaque),
        };
    }
    match request.action {
        PolicyAction::Sign(Facts::Transaction(tx)) => evaluator.transaction(tx),
        PolicyAction::Sign(Facts::Spend(spend)) => evaluator.spend(spend),
        PolicyAction::Sign(Facts::AddressProof(AddressProof { message, is_bip137: true, .. })) => {
            evaluator.evaluate(actions::SIGN_BIP137, message_record(message))
        }
        PolicyAction::Sign(Facts::Message(message) | Facts::AddressProof(AddressProof { message, .. })) => {
            evaluator.evaluate("sign_message", message_record(message))
        }
        PolicyAction::Sign(Facts::Reserves(facts)) => {
            evaluator.evaluate(actions::PROVE_RESERVES, records::reserves(facts))
        }
        PolicyAction::Sign(Facts::Trial(run)) => evaluator.evaluate(actions::SIGN_TRIAL, records::trial(run)),
        PolicyAction::Sign(Facts::Jwt(jwt)) => evaluator.evaluate(actions::SIGN_JWT, records::jwt(jwt)),
        PolicyAction::Sign(Facts::Opaque(opaque)) => evaluator.opaque_transaction(opaque),
        PolicyAction::Sign(Facts::Raw(raw)) => evaluator.evaluate("sign_raw", raw_record(raw)),
        PolicyAction::Sign(Facts::RawList(list)) => {
            let each = list.iter().map(|raw| evaluator.evaluate("sign_raw", raw_record(raw)));
            pending::combine(each).unwrap_or_else(|| deny_with_error("the list has no digests".into()))
        }
        PolicyAction::Sign(Facts::Payment(payment)) => evaluator.payment(payment),
        PolicyAction::Sign(Facts::TypedData(typed)) => evaluator.typed_data(typed),
        PolicyAction::CreateKey(spec) => evaluator.evaluate("create_key", spec_record(spec)),
        PolicyAction::ImportKey(spec, _) => evaluator.evaluate("import_key", spec_record(spec)),
        PolicyAction::CreateHsmKey(spec) => evaluator.evaluate("create_key", hsm_spec_record(spec)),
        PolicyAction::ImportHsmKey(spec, _) => evaluator.evaluate("import_hsm_key", hsm_spec_record(spec)),
        PolicyAction::RetireKey(retirement, key) => {
            evaluator.evaluate(retirement.action().as_str(), key_record(&key.shape))
        }
        PolicyAction::ChangeShares(facts) => {
            evaluator.evaluate(facts.params.change.action().as_str(), records::shares_record(facts))
        }
        PolicyAction::Wrap(facts) => evaluator.wrap(&facts),
        PolicyAction::CreateKek(_) => evaluator.create_kek(),
        PolicyAction::ChangeKek(change, version) => evaluator.change_kek(change, version),
        PolicyAction::Token(facts) => evaluator.token(&facts),
        PolicyAction::UpdateCard(_) => evaluator.update_card(),
        PolicyAction::ListTokens => evaluator.list_tokens(),
        PolicyAction::Forward(facts) => evaluator.forward(&facts),
        PolicyAction::Export(facts) => evaluator.export(&facts),
        PolicyAction::ManageDomain(facts, _) => evaluator.manage_domain(&facts),
        PolicyAction::Freeze(scope) => evaluator.evaluate("freeze", scope_record(scope)),
        PolicyAction::Unfreeze(scope, _) => evaluator.evaluate("unfreeze", scope_record(scope)),
        PolicyAction::VetoPolicy(version) => evaluator.evaluate("veto_policy", bundle_record(version)),
    }
}

type Fields = Vec<Field>;

struct Evaluator<'a> {
    bundle: &'a Bundle,
    client: &'a ClientId,
    key: &'a str,
    /// The whole content of a request to sign.
    content: Option<&'a Facts>,
    /// Computing this reads all of the content, and each of its movements may need it.
    outlay: OnceCell<Outlay>,
    approvals: &'a Approvals,
    asks_for_approval: bool,
    attestations: VerifiedAttestations<'a>,
    now: UnixMillis,
}

impl Evaluator<'_> {
    fn native_asset(&self, chain: &str) -> Option<&Asset> {
        self.bundle.assets.find(chain, &AssetRef::Native)
    }

    fn opaque(&self, facts: &OpaqueFacts) -> Decision {
        let why = match self.bundle.contracts.decode_call(facts) {
            Some(Ok(call)) => return self.call(&call),
            Some(Err(why)) => why.into(),
            // The denial's hint names the `[[batch]]` entry that a valid batch lacks.
            None if facts.batch.as_ref().is_some_and(|batch| batch.calls.is_ok()) => facts.description.as_str().into(),
            None if facts.call.is_some() => coded!(
                "denial.unlisted_contract",
                "{call}, and contracts.toml does not name {to} on {chain}: add the contract there with its ABI, which \
                 has this function, and a rule for the call",
                call = facts.description,
                to = facts.to,
                chain = facts.chain
            ),
            None => facts.description.as_str().into(),
        };
        self.undecoded(facts, why)
    }

    /// Decides a movement or an allowance of an asset that the bundle does not list.
    fn unknown_asset(&self, chain: &str, asset: &AssetRef, to: &str) -> Decision {
        let why = why_unknown(chain, asset);
        self.undecoded(&OpaqueFacts::new(chain, asset.contract().unwrap_or(to), why.to_string()), why)
    }

    /// Decides content under `sign_opaque`. A denial says `why` it is opaque.
    fn undecoded(&self, facts: &OpaqueFacts, why: Text) -> Decision {
        let names = facts.instructions.iter().map(String::as_str);
        let names = names.chain(facts.instructions.is_empty().then_some(UNKNOWN_INSTRUCTION));
        let mut record = vec![
            ("chain".into(), text(&facts.chain)),
            ("to".into(), self.address(&facts.to)),
            ("instructions".into(), Term::set(names.map(text))),
        ];
        let outlay = || self.content.map(|content| Outlay::of(self.bundle, self.key, content)).unwrap_or_default();
        match records::outlay(self.bundle, &facts.chain, *self.outlay.get_or_init(outlay)) {
            Ok(amounts) => record.extend(amounts),
            Err(too_large) => return deny_with_error(too_large),
        }
        match self.evaluate("sign_opaque", record) {
            permitted @ (Decision::Permit { .. } | Decision::NeedsApproval(_)) => permitted,
            Decision::Deny(denied) => {
                let only_lacks_permit =
                    !denied.overrides_permits() && denied.rejected_by.is_empty() && denied.attestation.is_none();
                let reason = if only_lacks_permit { Reason::TxOpaque } else { denied.reason };
                let why_opaque = Some(hints::with_names(why, &facts.instructions));
                Decision::Deny(Denial { reason, why_opaque, ..denied })
            }
        }
    }

    fn address(&self, address: &str) -> Term {
        Term::entity(self.bundle.vocabulary.address(address))
    }

    fn evaluate(&self, action: &str, fields: Fields) -> Decision {
        self.evaluate_valued(action, fields, Quantity::Unknown)
    }

    fn evaluate_valued(&self, action: &str, fields: Fields, quantity: Quantity<'_>) -> Decision {
        self.evaluate_with(action, fields, quantity, |permits| self.choose_permit(permits))
    }

    /// Evaluates the rules. If they permit the action, `choose` decides among the permits that match.
    fn evaluate_with(
        &self,
        action: &str,
        fields: Fields,
        quantity: Quantity<'_>,
        choose: impl FnOnce(&[&Rule]) -> Decision,
    ) -> Decision {
        let Some(request) = self.request(action, fields, quantity) else {
            return deny_with_error(format!("the facts do not fit the schema of action `{action}`"));
        };
        let (rules, Some(entities)) = (&self.bundle.rules, self.bundle.entities_for(action)) else {
            return deny_with_error("the bundle's lists cannot be indexed".into());
        };
        // In an older bundle, which has no prices, a risk provider may have this name.
        let is_value = |record: &str| record == VALUE && self.bundle.prices().is_some();
        let result =
            rules.evaluate(&request, entities, |record| is_value(record) || self.attestations.is_missing(record));
        let stopped = |effect| result.missing_records.iter().filter(move |(rule, _)| rule.effect == effect);
        let matched = result.decided_by.iter().filter(|_| !result.permitted);
        let forbids: Vec<_> = matched.chain(stopped(Effect::Forbid).map(|(rule, _)| rule)).collect();
        if result.permitted && result.errors.is_empty() && forbids.is_empty() {
            return choose(&result.decided_by);
        }
        let lacks_value = |effect| stopped(effect).any(|(_, record)| is_value(record));
        let hint = (lacks_value(Effect::Forbid) || lacks_value(Effect::Permit)).then(|| quantity.why_missing());
        // Do not blame a missing attestation if a forbid denies without it, or a rule fails to evaluate.
        let attestation_could_help = result.errors.is_empty()
            && (result.permitted || result.decided_by.is_empty())
            && !lacks_value(Effect::Forbid);
        let mut missing = stopped(Effect::Forbid).chain(stopped(Effect::Permit)).filter(|_| attestation_could_help);
        let attestation = missing.find_map(|(rule, source)| self.attestations.missing(rule, source)).map(Box::new);
        let reason = if attestation.is_some() { Reason::StatementMissing } else { Reason::PolicyDenied };
        let near = rules.near_misses(&result, &request, entities).into_iter();
        // The nearest rule is logged with the denial, so older editions keep their choice.
        let is_relevant = |condition: &str| {
            self.bundle.edition().lacks(EditionRule::RelevantNearMisses) || !only_selects_keys(condition)
        };
        let near = near.filter(|(_, condition)| is_relevant(condition)).take(NEAR_MISSES_MAX);
        Decision::Deny(Denial {
            forbidden_by: forbids.iter().map(|rule| rule.id.clone()).collect(),
            near_misses: near.map(|(rule, c)| NearMiss { rule: rule.into(), condition: c.into() }).collect(),
            errors: result.errors.iter().cloned().map(Text::from).collect(),
            action: Some(action.into()),
            attestation,
            hints: hint.into_iter().collect(),
            ..Denial::with_reason(reason)
        })
    }

    /// The request in Cedar's terms, checked against the schema.
    fn request(&self, action: &str, mut fields: Fields, quantity: Quantity<'_>) -> Option<Request> {
        let vocabulary = &self.bundle.vocabulary;
        let descriptor = actions::find(action)?;
        fields.retain(|(name, _)| is_visible(descriptor.record, name, self.bundle.edition()));
        let now = [
            ("hour".into(), Term::long(self.now.hour_utc().into())),
            ("weekday".into(), Term::long(self.now.weekday_utc().into())),
        ];
        let facts = [(descriptor.record.into(), Term::record(fields)?), ("now".into(), Term::record(now)?)];
        checked_request(
            vocabulary.client(self.client.as_str()),
            vocabulary.action(action),
            if descriptor.is_on_domain() { vocabulary.domain(self.key) } else { vocabulary.key(self.key) },
            facts.into_iter().chain(self.attestations.records()).chain(quantity.record(self.bundle)),
            vocabulary.request_schema(),
        )
    }
}

impl Denial {
    /// The faults of the request's own content, and hints about it. Every caller may see them.
    pub fn content_faults(&self) -> Vec<Text> {
        let attestation = self.attestation.iter().map(Coded::text);
        let builtin_errors = self.errors.iter().filter(|_| self.is_builtin_check());
        let errors = self.why_opaque.iter().chain(&self.why_not_text).chain(builtin_errors).cloned();
        let payment = self.payment.iter().map(|payment| coded!("denial.payment", "payment {payment}"));
        let hints = self.hints.iter().map(|hint| coded!("denial.hint", "hint: {hint}"));
        attestation.chain(errors).chain(payment).chain(hints).collect()
    }

    /// Whether no rule forbids the request, fails on it, or comes close to permitting it.
    pub fn matches_no_rule(&self) -> bool {
        self.reason == Reason::PolicyDenied && !self.overrides_permits() && self.near_misses.is_empty()
    }

    /// Whether the denial comes from a built-in check that no rule can override. `errors` then describes that check.
    pub fn is_builtin_check(&self) -> bool {
        [Reason::TxUnsafe, Reason::FeeTooHigh, Reason::ChainMismatch, Reason::BlockhashExpired].contains(&self.reason)
    }

    /// Whether a forbid or an evaluation error caused the denial, so that no permit could lift it.
    fn overrides_permits(&self) -> bool {
        !self.forbidden_by.is_empty() || !self.errors.is_empty()
    }

    fn with_reason(reason: Reason) -> Self {
        Self {
            reason,
            action: None,
            forbidden_by: vec![],
            near_misses: vec![],
            errors: vec![],
            why_opaque: None,
            why_not_text: None,
            payment: None,
            hints: vec![],
            limit: None,
            attestation: None,
            rejected_by: vec![],
        }
    }
}

/// Whether a condition only names the keys that its rule is for. A rule for other keys does not explain a denial.
fn only_selects_keys(condition: &str) -> bool {
    ["resource == ", ".contains(resource)"].iter().any(|test| condition.contains(test))
        && !["context", "principal", "unless", "!"].iter().any(|word| condition.contains(word))
}

/// A denial by a built-in check, which no rule can override.
fn builtin_denial(reason: Reason, why: Text) -> Box<Denial> {
    Box::new(Denial { errors: vec![why], ..Denial::with_reason(reason) })
}

fn deny_with_error(error: String) -> Decision {
    Decision::Deny(Denial { errors: vec![error.into()], ..Denial::with_reason(Reason::PolicyDenied) })
}

fn why_unknown(chain: &str, asset: &AssetRef) -> Text {
    let network = ExactNetwork::of_chain(chain).map_or(chain, |network| network.name());
    let kind = asset_kind(asset);
    let what = match asset.contract() {
        None => coded!("asset.coin", "the native coin of `{network}`"),
        Some(contract) if chain.is_empty() => coded!("asset.contract", "{kind} {contract}"),
        Some(contract) => coded!("asset.contract_on", "{kind} {contract} of `{network}`"),
    };
    match chain {
        "" => coded!("asset.no_chain", "{what} cannot be valued, because the EIP-712 domain names no chain"),
        _ => coded!("asset.unlisted", "{what} is not in assets.toml"),
    }
}

fn asset_kind(asset: &AssetRef) -> Phrase {
    match asset {
        AssetRef::Native | AssetRef::Contract(_) => phrase!("asset.token", "token contract"),
        AssetRef::Item { .. } | AssetRef::Collection(_) => phrase!("asset.nft", "NFT contract (`items = true`)"),
    }
}

fn asset_decimal(what: &str, amount: &Amount, asset: &Asset) -> Result<Term, String> {
    decimal(what, amount, &asset.symbol, asset.decimals)
}

fn decimal(what: &str, amount: &Amount, unit: &str, decimals: u8) -> Result<Term, String> {
    whole_units(amount, decimals)
        .map(|digits| Term::decimal(&digits))
        .ok_or_else(|| format!("the {what} in {unit} is more than a rule can express"))
}

fn text(s: &str) -> Term {
    Term::text(s)
}
