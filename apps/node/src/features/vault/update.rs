//! Changes the details of a stored card, or gives it a CVV.
//!
//! The revision is inside the card's ciphertext. The store replaces the ciphertext only if it is still the one that was
//! decrypted, so two updates cannot both succeed for one revision.

use super::call::{CardCall, usable_row};
use super::cvvs::ReservedCvv;
use super::state::{KEY_RELOADS_MAX, LoadedDomain};
use super::{VaultContext, check_subject_matches, decrypt_card, details, encrypt, issue, scrub_wal, with_domain};
use crate::clock::now;
use crate::pipeline::{self, Admitted, Call, LogPermit, RunningRequest, Work};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{ActionKind, EditionRule, ExactReason, Intent, Reason, Refusal};
use tally_ports::store::Write;
use tally_ports::store::tokens::{ResealedCard, TokenRow, VaultWrite};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::card_actions::admit_update;
use tally_signer::request::ClearedPermit;
use tally_tokenization::actions::UpdateCall;
use tally_tokenization::card::{BadDetail, CardDetails, CardRecord, RecordChange, update_commitment};

/// The data sent alongside the intent, which has only a commitment to it.
struct Attached {
    salt: Vec<u8>,
    subject: String,
    details: CardDetails,
}

/// Updates a card for a client and returns the encoded response. The same intent always gets the same bytes.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the domain.
pub async fn update(ctx: Arc<VaultContext>, call: Call, message: v1::UpdateCardRequest) -> Result<Vec<u8>, Refusal> {
    let details = message.details.map(details::from_proto).unwrap_or_default();
    let attached = Attached { salt: message.salt, subject: message.subject, details };
    let request = call.verify(ActionKind::UpdateCard).await?;
    pipeline::run(&ctx, request, move |ctx, verified, _| admit(ctx, verified, &attached)).await
}

/// Decides an update and validates its input, so that an invalid call uses no limit budget.
fn admit(ctx: &VaultContext, verified: VerifiedIntent, attached: &Attached) -> Admitted<Update> {
    let (permit, loaded) = with_domain(ctx, verified, |verified, domain, _| {
        admit_update(verified, domain, false, ctx.name(), &ctx.bundle(), now())
    })?;
    let subject = issue::subject(&attached.subject)?;
    let salt = attached.salt.as_slice().try_into().map_err(|_| Refusal::malformed("salt"))?;
    if update_commitment(salt, subject.as_ref(), &attached.details) != permit.operation().details {
        return Err(Refusal::malformed("details"));
    }
    details::check_accepted(ctx, &loaded, &attached.details)?;
    if attached.details.is_empty() {
        return Err(BadDetail::new("details", "the update names no detail").into());
    }
    let (change, cvv) = attached.details.check()?;
    loaded.check_subject(subject.as_ref())?;
    check_subject_matches(&usable_row(ctx, &loaded, &permit.operation().token, false)?, subject.as_ref())?;
    let cvv = cvv.map(|cvv| details::reserve_cvv(ctx, &loaded, &cvv)).transpose()?;
    Ok((permit, Update { loaded, change, cvv }))
}

struct Update {
    loaded: Arc<LoadedDomain>,
    change: RecordChange,
    cvv: Option<ReservedCvv>,
}

/// An update that is ready to be stored.
struct Prepared {
    /// `None` for a CVV alone, which leaves the row as it is.
    write: Option<Write>,
    revision: u32,
    replaces_holder: bool,
    changed: Vec<&'static str>,
}

impl Update {
    async fn prepare_write(&self, ctx: &VaultContext, call: &UpdateCall) -> Result<Prepared, Refusal> {
        let row = usable_row(ctx, &self.loaded, &call.token, false)?;
        let record = decrypt_card(ctx, self.loaded.clone(), row.clone()).await?;
        if record.revision() != call.revision {
            return Err(Refusal::from(ExactReason::CARD_CHANGED).with("revision", record.revision().to_string()));
        }
        let reports_changes = ctx.bundle().edition().has(EditionRule::CardUpdatesReportChanges);
        let changed = if reports_changes { self.change.differences_from(&record) } else { Vec::new() };
        if self.change.is_empty() {
            return Ok(Prepared { write: None, revision: record.revision(), replaces_holder: false, changed });
        }
        let replaces_holder = self.change.replaces_holder_of(&record);
        let record = record.updated(&self.change)?;
        let write = self.replacement(ctx, row, &record).await?;
        Ok(Prepared { write: Some(write), revision: record.revision(), replaces_holder, changed })
    }

    async fn replacement(&self, ctx: &VaultContext, row: TokenRow, record: &CardRecord) -> Result<Write, Refusal> {
        let sealed = encrypt(ctx, &self.loaded, &[(&row.token, record)]).await?.pop().flatten();
        let (old, sealed) = row.sealed.zip(sealed).ok_or(Reason::Tampered)?;
        let row = ResealedCard { token: row.token, old_key: old.key, old_iv: old.iv, sealed };
        Ok(Write::Vault(VaultWrite::Update { domain: self.loaded.domain.clone(), row, at: now() }))
    }
}

impl Work for Update {
    type Context = VaultContext;
    type Operation = UpdateCall;
    type Response = Vec<u8>;

    const TIME_MAX: Duration = CardCall::TIME_MAX;
    const LOG_PERMIT: LogPermit = LogPermit::WithOutcome;

    /// The work does not run again, so a repeated intent cannot bring back a CVV that has been used.
    fn response_for_retry(_: &VaultContext, _: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        Ok(Some(result.to_vec()))
    }

    async fn work(
        mut self,
        ctx: &Arc<VaultContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let call = cleared.operation();
        for _ in 0..KEY_RELOADS_MAX {
            let Prepared { write, revision, replaces_holder, changed } = match self.prepare_write(ctx, call).await {
                Ok(prepared) => prepared,
                Err(refusal) => {
                    self.loaded = ctx.vaults.reload_if_rotated(&self.loaded)?.ok_or(refusal)?;
                    continue;
                }
            };
            let rule = cleared.rule().into();
            let home = ctx.name().to_string();
            let changed = changed.into_iter().map(String::from).collect();
            let response = v1::UpdateCardResponse { rule, home, revision, changed }.encode_to_vec();
            match running
                .record(cleared.batch(Vec::from_iter(write), revision, response.clone(), &ctx.boot, now()))
                .await
            {
                Ok(()) => {}
                Err(refusal) if refusal.reason == Reason::Contention => {
                    ctx.vaults.invalidate_record(&self.loaded.domain);
                    self.loaded = ctx.vaults.load(&self.loaded.domain)?;
                    continue;
                }
                Err(refusal) => return Err(refusal),
            }
            if let Some(cvv) = self.cvv {
                details::assign_cvv(ctx, &self.loaded, &call.token, cvv);
            }
            if replaces_holder {
                scrub_wal(ctx).await;
            }
            return Ok(response);
        }
        Err(Reason::Contention.into())
    }

    fn is_refusal(reason: Reason) -> bool {
        CardCall::is_refusal(reason)
    }
}
