//! Explains why this node denied a request.
//!
//! The audit log records the error code, the rule and its failed condition, but not the decoder's message. That is
//! recomputed from the logged intent, under the bundle and at the time of the decision.

use super::proof::{RequestName, VisibleRequest};
use super::response::{ApiError, ApiResult, run_blocking};
use super::rules::{rule_json, vocabulary};
use super::sessions::ConsoleUser;
use crate::features::bundle;
use crate::features::bundle::simulate::{DetailLevel, evaluation, evaluation_to_proto};
use crate::features::log::history::{LoggedDecision, RequestEvent, scan_requests};
use crate::node::Node;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_audit::event::Verdict;
use tally_domain::{Action, KeyName, LimitId, Reason, UnixMillis};
use tally_events::Kind;
use tally_policy::{Bundle, Decision, Effect, Screen};
use tally_signer::evaluate::ApprovalInput;
use tally_tokenization::scrub::scrub;
use tokio::sync::Semaphore;

/// How far an intent can precede the decision on it. Both are in one write batch.
const INTENT_BEFORE_ENTRIES: u64 = 4;

/// Each explanation may decode a payment file of several megabytes, on a thread of its own.
static EXPLANATIONS: Semaphore = Semaphore::const_new(4);

/// How much of the policy a user may see.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sight {
    /// The name of the rule.
    Request,
    /// Also the limits of the request's key.
    Key,
    /// Also the rule itself, which can name the keys and lists of other tenants.
    Rules,
}

/// What a second evaluation adds to the log's record.
#[derive(Default)]
struct Recomputed {
    /// Faults of the request's content, which any client of the tenant can get from `Simulate`.
    messages: Vec<String>,
    /// The limit whose whole budget is smaller than the request.
    limit: Option<LimitId>,
}

/// Explains the last denial of a request. Returns null if this node has denied nothing.
pub async fn explain(node: &Arc<Node>, user: &ConsoleUser, name: RequestName) -> ApiResult {
    let request = name.find(node, user).await?;
    let views_key = KeyName::parse(&request.entry.key).is_ok_and(|key| user.access.views(&request.tenant, &key));
    let sight = match (user.access.can_open(Screen::Rules), views_key) {
        (true, _) => Sight::Rules,
        (false, true) => Sight::Key,
        (false, false) => Sight::Request,
    };
    let (permit, node) = (EXPLANATIONS.try_acquire().map_err(|_| Reason::Overloaded)?, node.clone());
    run_blocking(move || {
        let _permit = permit;
        Ok(last_denial(&node, &request)?.map_or(Value::Null, |(time, logged)| describe(&node, time, &logged, sight)))
    })
    .await
}

fn last_denial(node: &Node, request: &VisibleRequest) -> Result<Option<(UnixMillis, Box<LoggedDecision>)>, ApiError> {
    let Some(event) = request.history.iter().rfind(|event| event.kind == Kind::Refused.word()) else { return Ok(None) };
    let (index, mut found) = (event.leaf.cast_unsigned(), None);
    scan_requests(&node.log, index.saturating_sub(INTENT_BEFORE_ENTRIES)..index + 1, |entry| {
        if (entry.index, &entry.tenant, entry.request) == (index, &request.tenant, request.id)
            && let RequestEvent::Decided(logged) = entry.event
        {
            found = Some((entry.time, logged));
        }
        Ok(true)
    })?;
    Ok(found)
}

fn describe(node: &Node, time: UnixMillis, logged: &LoggedDecision, sight: Sight) -> Value {
    let Verdict::Refused { reason, rule, condition } = &logged.verdict else { return Value::Null };
    let bundle = bundle::load_stored(&node.bundles, &logged.bundle).ok();
    let bundle = bundle.as_deref();
    let Recomputed { messages, limit: too_small } =
        bundle.and_then(|bundle| recompute(node, bundle, time, logged, reason)).unwrap_or_default();
    let limits = bundle.filter(|_| sight != Sight::Request).map(Bundle::limit_summaries).unwrap_or_default();
    // The usage is left out, because a limit may count the requests of other tenants.
    let limits = limits.iter().filter_map(|limit| {
        let bucket = logged.limits.iter().find(|bucket| bucket.limit == limit.id && bucket.available_at.is_some());
        let asset = limit.scope.iter().find(|(field, _)| *field == "asset").map(|(_, asset)| asset);
        (bucket.is_some() || too_small.as_ref() == Some(&limit.id)).then(|| {
            json!({
                "id": limit.id.as_str(), "max": limit.max.to_string(), "decimals": limit.decimals, "asset": asset,
                "window_ms": limit.window_ms, "is_too_small": bucket.is_none(),
            })
        })
    });
    let found = bundle.and_then(|bundle| bundle.full_rules().iter().find(|one| one.id == *rule));
    let policy = bundle.filter(|_| sight == Sight::Rules).and_then(|bundle| {
        Some(json!({ "rule": rule_json(bundle, rule)?, "vocabulary": vocabulary(bundle), "condition": condition }))
    });
    json!({
        "reason": reason, "rule": rule, "forbids": found.is_some_and(|found| found.effect == Effect::Forbid),
        "messages": messages, "limits": limits.collect::<Vec<_>>(), "policy": policy,
    })
}

/// Returns `None` unless the second evaluation gives the logged reason. It may not, if the key has changed since.
fn recompute(
    node: &Node,
    bundle: &Bundle,
    time: UnixMillis,
    logged: &LoggedDecision,
    reason: &str,
) -> Option<Recomputed> {
    let intent = logged.intent.as_ref().filter(|intent| intent.action == Action::Sign)?;
    let (found, messages, limit) = match evaluation(&node.bundles, intent, ApprovalInput::None, bundle, time) {
        Ok(evaluation) => {
            let evaluation = evaluation?;
            let Decision::Deny(denied) = &evaluation.decision else { return None };
            let messages = evaluation_to_proto(bundle, &evaluation, None, DetailLevel::Codes).errors;
            (denied.reason, messages, denied.limit.clone())
        }
        Err(refusal) => (refusal.reason, Vec::from_iter(refusal.metadata.get("detail").cloned()), None),
    };
    let mask = |message: &String| String::from_utf8_lossy(&scrub(message.as_bytes()).0).into_owned();
    (found.as_str() == reason).then(|| Recomputed { messages: messages.iter().map(mask).collect(), limit })
}
