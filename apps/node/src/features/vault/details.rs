//! Decides whether a token domain accepts the details that are sent with a card, and keeps the card's CVV.

use super::VaultContext;
use super::cvvs::{ReservedCvv, WIPE_INTERVAL};
use super::state::LoadedDomain;
use std::sync::Arc;
use std::time::Instant;
use tally_domain::token::{CardToken, Reuse};
use tally_domain::{EditionRule, ExactReason, Refusal, SecretBytes, Subject};
use tally_ports::store::tokens::TokenRow;
use tally_proto::v1;
use tally_tokenization::card::{BadDetail, CardDetails, Cvv};
use zeroize::Zeroizing;

/// Moves the details out of their message, into memory that is wiped.
pub fn from_proto(message: v1::CardDetails) -> CardDetails {
    let mut details = CardDetails::new();
    details.expiry = message.expiry;
    details.holder = message.holder.map(Zeroizing::new);
    details.transaction_id = message.transaction_id.map(Zeroizing::new);
    details.transaction_link_id = message.transaction_link_id.map(Zeroizing::new);
    details.cvv = message.cvv.map(SecretBytes::new);
    details
}

/// Copies the stored details for the wire. The transport frees this copy without erasing it.
pub fn to_proto(details: &CardDetails) -> v1::CardDetails {
    v1::CardDetails {
        expiry: details.expiry.clone(),
        holder: details.holder.as_deref().cloned(),
        transaction_id: details.transaction_id.as_deref().cloned(),
        transaction_link_id: details.transaction_link_id.as_deref().cloned(),
        cvv: None,
    }
}

/// Checks that a domain can store these details. Earlier releases cannot read such a card, and the edition rules out a
/// return to them.
///
/// # Errors
/// `EDITION_TOO_OLD`; `CARD_DETAILS_INVALID` in a one-way domain.
pub fn check_accepted(ctx: &VaultContext, loaded: &LoadedDomain, sent: &CardDetails) -> Result<(), Refusal> {
    if sent.transaction_link_id.is_some() && ctx.bundle().edition().lacks(EditionRule::TransactionLinkIds) {
        let refusal = Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", "4");
        return Err(refusal.with("detail", "a Transaction Link ID needs a policy bundle of edition 4"));
    }
    if ctx.bundle().edition().lacks(EditionRule::CardDetails) {
        let refusal = Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", "3");
        return Err(refusal.with("detail", "card details need a policy bundle of edition 3"));
    }
    if loaded.mode().is_none() {
        return Err(BadDetail::new("details", "a one-way domain stores no card details").into());
    }
    Ok(())
}

/// Finds room for a CVV, before the call stores anything.
///
/// # Errors
/// `CARD_DETAILS_INVALID` in a per-domain domain; `OVERLOADED`.
pub fn reserve_cvv(ctx: &VaultContext, loaded: &LoadedDomain, cvv: &Cvv) -> Result<ReservedCvv, Refusal> {
    if loaded.checked_spec.spec().reuse == Reuse::PerDomain {
        let detail = "a per-domain domain accepts no CVV, because unrelated customers share its card tokens";
        return Err(BadDetail::new("cvv", detail).into());
    }
    // Only the owner replica forwards cards.
    ctx.check_not_follower()?;
    ctx.vaults.cvvs.reserve(&loaded.domain, cvv)
}

/// Gives a card its CVV, once the call is durable.
pub fn assign_cvv(ctx: &VaultContext, loaded: &LoadedDomain, token: &CardToken, cvv: ReservedCvv) {
    cvv.assign(token);
    // A deletion since the call's write batch found no CVV to remove.
    if !ctx.vaults.store.token(&loaded.domain, token).is_ok_and(|row| row.is_some_and(|row| row.sealed.is_some())) {
        drop(ctx.vaults.cvvs.take(&loaded.domain, token));
    }
}

/// Wipes expired CVVs for as long as the node runs. It is a task of its own, so that a slow HSM or disk cannot delay it.
pub async fn wipe_expired_cvvs(ctx: Arc<VaultContext>) {
    loop {
        tokio::time::sleep(WIPE_INTERVAL).await;
        ctx.vaults.cvvs.expire(Instant::now());
    }
}

/// Checks that a request names the card's own subject, or none if the card has none. A card token that came through a
/// browser may belong to another customer.
///
/// # Errors
/// `SUBJECT_MISMATCH`.
pub fn check_subject_matches(row: &TokenRow, subject: Option<&Subject>) -> Result<(), Refusal> {
    if row.subject.as_ref() == subject { Ok(()) } else { Err(ExactReason::SUBJECT_MISMATCH.into()) }
}
