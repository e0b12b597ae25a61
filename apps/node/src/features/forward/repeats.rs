//! Checks the request that a forward names in `repeats`. Its ID becomes the idempotency key, so the processor charges
//! the card again unless it has already received that ID.
//!
//! The check guards against mistakes, not against the client, which may start a new charge at any time. The option
//! that skips it therefore needs no signature.

use crate::pipeline::request::card_action_intent;
use crate::pipeline::state::Pipeline;
use tally_domain::{Edition, EditionRule, Intent, Refusal};
use tally_ports::store::RequestState;
use tally_proto::v1::RepeatsCheck;
use tally_routes::Route;
use tally_signer::card_actions::invalid_value;
use tally_tokenization::actions::{CardAction, ForwardCall};

pub(super) fn check(
    ctx: &Pipeline,
    intent: &Intent,
    call: &ForwardCall,
    wanted: RepeatsCheck,
    edition: Edition,
    route: &Route,
) -> Result<(), Refusal> {
    let Some(earlier_id) = call.repeats else { return Ok(()) };
    // No earlier request can make this safe, so no option allows it.
    if route.ignores_idempotency_key() {
        let detail = "`repeats` could charge the card again, because this route's processor ignores idempotency keys. \
                      This request was not sent. Ask the processor what became of the first one.";
        return Err(invalid_value("repeats".into(), detail.into()));
    }

    let earlier_intent = card_action_intent(ctx, &intent.tenant, earlier_id)?;
    let earlier = match earlier_intent.as_ref().and_then(CardAction::of) {
        Some(Ok(CardAction::Forward(earlier))) => Some(earlier),
        _ => None,
    };
    // The processor has never seen the ID of a repetition, so no option allows this.
    if let Some(first) = earlier.as_ref().and_then(|earlier| earlier.repeats) {
        return Err(invalid(&format!("names a repetition of the request {first}")));
    }
    let is_required = match wanted {
        RepeatsCheck::Unspecified => edition.has(EditionRule::CheckedRepeats),
        RepeatsCheck::Required => true,
        RepeatsCheck::Skipped => false,
    };
    if !is_required {
        return Ok(());
    }
    let Some((earlier, row)) = earlier.zip(ctx.store.request(&intent.tenant, &earlier_id)?) else {
        return Err(invalid("names no forward that this node knows: the ID is wrong, archived or lost in a restore"));
    };
    // Only the domain's home node completes a forward, and it does so just before it sends.
    let problems = [
        (row.reserved_id.key != intent.key, "names a forward in another token domain"),
        (earlier.token != call.token, "names a forward of another card token"),
        (earlier.route != call.route, "names a forward through another route"),
        (earlier.amount != call.amount, "names a forward with another amount or currency"),
        (!matches!(row.state, RequestState::Completed(_)), "names a forward that this node has no record of sending"),
    ];
    problems.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, problem)| Err(invalid(problem)))
}

fn invalid(problem: &str) -> Refusal {
    let detail = format!(
        "`repeats` {problem}. Nothing was sent. Name the first forward of this charge, and use its card token, route, \
         amount and currency."
    );
    invalid_value("repeats".into(), detail)
}
