//! Records the outcomes and balances that clients report (docs/operate/search-and-reports.md).

pub mod balances;

use crate::clock::now;
use crate::pipeline::Call;
use crate::state::disk::commit;
use tally_audit::event::EventBody;
use tally_domain::outcome::Outcome;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Action, EditionRule, Reason, Refusal};
use tally_ports::store::{RequestState, WriteBatch};
use tally_tokenization::plaintext::contains_pan;

/// Logs a client's signed report of what happened to a transaction after it was signed.
///
/// # Errors
/// `INTENT_SIGNATURE`, `REQUEST_NOT_FOUND`, `PARAMETER_RANGE`, `CLOCK_SKEW`, `CARD_IN_TEXT`, `STORAGE`.
pub async fn record_outcome(Call { ctx, client, envelope }: Call) -> Result<(), Refusal> {
    let bundle = ctx.bundle();
    let range_error = |detail| Refusal::new(Reason::ParameterRange).with("detail", detail);
    Outcome::read_unverified(&envelope).ok_or_else(|| Refusal::malformed("outcome"))?;
    let outcome = Outcome::verify(&envelope, bundle.roster())
        .filter(|outcome| outcome.client == client)
        .ok_or(Reason::IntentSignature)?;
    let row = ctx.store.request(&outcome.tenant, &outcome.request_id)?;
    if row.is_none() && ctx.store.tombstone((&outcome.tenant, &outcome.request_id))?.is_some() {
        return Err(range_error("this node has archived the request, and accepts no more outcomes for it"));
    }
    let row =
        row.filter(|row| row.reserved_id.intent_digest == outcome.intent_digest).ok_or(Reason::RequestNotFound)?;
    if bundle.edition().lacks(EditionRule::ReportedOutcomes) {
        Err(range_error("reporting an outcome requires bundle edition 2; set `edition = 2` in bundle.toml"))
    } else if row.reserved_id.action != Action::Sign || !matches!(row.state, RequestState::Completed(_)) {
        Err(range_error("this node has no signature of the request; report the outcome to a node that has the result"))
    } else if outcome.at > now().plus(CLOCK_TOLERANCE_MS) {
        // A future-dated outcome would count as the latest for too long.
        Err(Reason::ClockSkew.into())
    } else if contains_pan(outcome.transaction.as_bytes()) {
        Err(Refusal::new(Reason::CardInText).with("field", "transaction"))
    } else {
        commit(
            &ctx,
            WriteBatch {
                writes: Vec::new(),
                log_entries: vec![ctx.log_entry(EventBody::OutcomeReported { outcome: envelope })],
            },
        )
        .await
    }
}
