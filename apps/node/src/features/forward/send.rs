//! Builds a permitted forward's request, sends it once, and records the outcome.

use super::result::{StoredResult, unreadable_cause};
use super::{Forward, ForwardContext};
use crate::clock::now;
use crate::features::vault::cvvs::ReservedCvv;
use crate::features::{hsm_backup, vault};
use crate::net::deadline;
use crate::pipeline::RunningRequest;
use crate::state::disk::commit;
use crate::telemetry::metrics::names::FORWARDS;
use tally_audit::event::CardStep;
use tally_domain::{EditionRule, ExactReason, Reason, Refusal};
use tally_outbound::{Connection, NotConfigured, NotSent, Response};
use tally_ports::store::Write;
use tally_ports::store::tokens::VaultWrite;
use tally_proto::v1;
use tally_routes::{CallValues, CardData, Redactor, RenderError, RenderedRequest, Route};
use tally_signer::card_actions::invalid_value;
use tally_signer::request::ClearedPermit;
use tally_tokenization::actions::{ForwardCall, idempotency_key};
use tally_tokenization::card::CardRecord;

/// Stands in for the CVV and the processor's secret while a request is only checked.
const TRIAL_VALUE: &[u8] = b"000";

/// A connection on which nothing has been sent, and the request for it.
struct Ready {
    connection: Connection,
    request: RenderedRequest,
    redactor: Redactor,
    cvv_cell: Option<ReservedCvv>,
}

pub(super) async fn send_once(
    ctx: &ForwardContext,
    forward: Forward,
    cleared: &ClearedPermit<ForwardCall>,
    running: &RunningRequest,
) -> Result<v1::ForwardResponse, Refusal> {
    let call = cleared.operation();
    let processor = forward.route.processor();
    let has_use_limit = forward.row.uses_left.is_some();
    if has_use_limit {
        hsm_backup::check_backup_dir(&ctx.hsm_backup)?;
    }
    let key = idempotency_key(call.repeats.unwrap_or(cleared.intent().request_id));
    let Ready { connection, request, redactor, cvv_cell } = get_ready(ctx, &forward, call, &key).await?;

    // The store checks again, in this write, that the card token is usable.
    let count_use = VaultWrite::Use { domain: forward.loaded.domain.clone(), token: call.token.clone(), at: now() };
    let writes = vec![Write::Vault(count_use)];
    let provisional = StoredResult::sending().to_bytes();
    let batch = cleared.sending_batch(writes, processor.clone(), provisional.clone(), &ctx.boot, now());
    if let Err(refusal) = running.record(batch).await {
        // Nothing is sent, and a repetition must not go without its CVV.
        cvv_cell.into_iter().for_each(|cell| cell.put_back(&call.token));
        return Err(refusal);
    }
    let cvv_sent = cvv_cell.is_some();
    drop(cvv_cell);
    running.announce_if_approved(&provisional);

    let (step, result, outcome) = match connection.send(request, redactor).await {
        Ok(response)
            if response.filtered.unreadable.is_some()
                && forward.edition.has(EditionRule::UnreadableResponsesInDoubt) =>
        {
            let response = to_proto(ctx, cleared.rule(), key, cvv_sent, response);
            let cause = unreadable_cause(&response);
            tracing::warn!(%processor, cause, "the outcome of a forward is unknown");
            (CardStep::ForwardInDoubt { cause }, StoredResult::Unreadable(response), "in_doubt")
        }
        Ok(response) => {
            let step = CardStep::ForwardAnswered { status: response.status };
            (step, StoredResult::Answered(to_proto(ctx, cleared.rule(), key, cvv_sent, response)), "answered")
        }
        Err(cause) => {
            let cause = cause.as_str().to_owned();
            tracing::warn!(%processor, cause, "the outcome of a forward is unknown");
            (CardStep::ForwardInDoubt { cause: cause.clone() }, StoredResult::InDoubt(cause), "in_doubt")
        }
    };
    let batch = cleared.outcome_batch(step, provisional, result.to_bytes(), &ctx.boot, now());
    let recorded = commit(ctx, batch).await;
    ctx.metrics.count(&FORWARDS, &[processor.as_str(), if recorded.is_ok() { outcome } else { "in_doubt" }]);
    if let Err(refusal) = recorded {
        tracing::error!(%processor, %refusal, "cannot record the outcome of a forward");
        // The write may still have become durable. This error makes the client repeat the intent, and so find out.
        return Err(Refusal::new(Reason::Storage).with("detail", "the request was sent; repeat it to get its outcome"));
    }
    // A restore should not undo the counted use. The card may be charged, though, so the caller gets the response anyway.
    if has_use_limit && hsm_backup::wait_until_saved(&ctx.hsm_backup, &cleared.intent().key).await.is_err() {
        tracing::warn!("the use of a card token is not in the backup yet");
    }
    result.into_response()
}

/// Does everything that can fail without consequence. The CVV is taken last, so that it survives a failed connection.
async fn get_ready(ctx: &ForwardContext, forward: &Forward, call: &ForwardCall, key: &str) -> Result<Ready, Refusal> {
    let Forward { loaded, row, route, values, .. } = forward;
    let card = {
        let _slot = ctx.preparing.acquire().await.map_err(|_| Reason::Bug)?;
        vault::decrypt_card(&ctx.vault, loaded.clone(), row.clone()).await?
    };
    let values = CallValues { amount: call.amount, values, idempotency_key: key, secret: Some(TRIAL_VALUE) };
    route.render(&card_data(&card, Some(TRIAL_VALUE)), &values).map_err(render_error)?;
    let connection = ctx.outbound.connect(route).await.map_err(|cause| {
        ctx.metrics.count(&FORWARDS, &[route.processor().as_str(), "not_sent"]);
        not_sent(route, &cause)
    })?;
    // A caller that has given up must not find later that its card was charged after all.
    deadline::check()?;
    let (cvv, cvv_cell) =
        route.sends_cvv().then(|| ctx.vault.vaults().cvvs.borrow(&loaded.domain, &call.token)).flatten().unzip();
    let card = card_data(&card, cvv.as_ref().map(|cvv| cvv.expose()));
    let values = CallValues { secret: connection.body_secret(), ..values };
    let request = route.render(&card, &values).map_err(render_error)?;
    let redactor = Redactor::new(&card, &values);
    Ok(Ready { connection, request, redactor, cvv_cell })
}

fn card_data<'a>(card: &'a CardRecord, cvv: Option<&'a [u8]>) -> CardData<'a> {
    CardData {
        number: card.pan.expose(),
        expiry: card.expiry().map(|expiry| (expiry.month(), expiry.year())),
        holder: card.holder(),
        transaction_id: card.transaction_id(),
        transaction_link_id: card.transaction_link_id(),
        cvv,
    }
}

fn to_proto(ctx: &ForwardContext, rule: &str, key: String, cvv_sent: bool, response: Response) -> v1::ForwardResponse {
    let Response { status, filtered } = response;
    v1::ForwardResponse {
        rule: rule.into(),
        home: ctx.name().to_string(),
        status: status.into(),
        fields: filtered.fields.into_iter().map(|(name, value)| v1::ForwardValue { name, value }).collect(),
        withheld: filtered.withheld,
        unreadable: filtered.unreadable.map_or("", |cause| cause.as_str()).into(),
        idempotency_key: key,
        cvv_sent: Some(cvv_sent),
    }
}

fn render_error(error: RenderError) -> Refusal {
    match error {
        RenderError::Value(bad) => invalid_value(bad.field, bad.detail),
        RenderError::CardLacks(field) => Refusal::from(ExactReason::CARD_INCOMPLETE).with("field", field),
        RenderError::CvvMissing => ExactReason::CVV_MISSING.into(),
    }
}

pub(super) fn not_configured(route: &Route, cause: &NotConfigured) -> Refusal {
    about_processor(ExactReason::PROCESSOR_NOT_CONFIGURED, route, cause)
}

fn not_sent(route: &Route, cause: &NotSent) -> Refusal {
    tracing::warn!(processor = %route.processor(), %cause, "a forward was not sent");
    match cause {
        NotSent::NotConfigured(cause) => not_configured(route, cause),
        _ => about_processor(ExactReason::NOT_SENT, route, cause),
    }
}

fn about_processor(reason: ExactReason, route: &Route, cause: &dyn std::fmt::Display) -> Refusal {
    Refusal::from(reason).with("processor", route.processor().as_str()).with("detail", cause.to_string())
}
