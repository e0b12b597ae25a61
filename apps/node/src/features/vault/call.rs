//! Single calls to one of this node's token domains. One write batch stores the caller, the decision and the outcome
//! before the client gets a response.

mod tasks;

pub(super) use tasks::token_infos;

use crate::clock::now;
use crate::features::hsm_backup;
use crate::features::vault::cvvs::ReservedCvv;
use crate::features::vault::issue::{Card, card, subject};
use crate::features::vault::purge::Purge;
use crate::features::vault::state::LoadedDomain;
use crate::features::vault::{self, VaultContext, details};
use crate::pipeline::{self, Admitted, Call, LogPermit, RunningRequest, Work};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::reason::Class;
use tally_domain::token::CardToken;
use tally_domain::{Action, ActionKind, Digest, Intent, Reason, Refusal, SecretBytes, Subject};
use tally_ports::store::tokens::TokenRow;
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::request::{ClearedPermit, Permit};
use tally_signer::tokens::{admit_token, check_commitment};
use tally_tokenization::card::{CardDetails, RecordChange, details_commitment};
use tally_tokenization::lifecycle::{NotUsable, StoredLifecycle, TokenLifecycle};
use tally_tokenization::pan::Form;
use tally_tokenization::{Call as CardOperation, TokenCall};
use tasks::Worker;

/// The data sent alongside an intent. The intent contains only a salted commitment to it.
pub struct AttachedCard {
    salt: Vec<u8>,
    /// The card number; empty if the call has none.
    card: SecretBytes,
    /// The subject that the card belongs to; empty if there is none.
    subject: String,
    /// The details of a card that is to be stored.
    details: Option<CardDetails>,
    /// The expired card tokens that a deletion selects in place of a subject.
    purge: Option<v1::TokenPurge>,
}

/// The outcome of a call.
pub struct CardReply {
    /// The encoded response, without what a reveal shows.
    pub message: Vec<u8>,
    /// For a reveal, the digits and the details that it shows. No node stores them.
    pub revealed: Option<(SecretBytes, CardDetails)>,
}

impl AttachedCard {
    /// Takes the fields out of a message.
    pub fn new(salt: Vec<u8>, card: Vec<u8>, subject: String) -> Self {
        Self { salt, card: SecretBytes::new(card), subject, details: None, purge: None }
    }

    /// Takes the fields out of a request to store a card.
    pub fn to_store(message: v1::TokenizeRequest) -> Self {
        let details = message.details.map(details::from_proto);
        Self { details, ..Self::new(message.salt, message.card, message.subject) }
    }

    /// Takes the fields out of a request to delete cards.
    pub fn to_delete(message: v1::DeleteTokenRequest) -> Self {
        Self { purge: message.purge, ..Self::new(message.salt, Vec::new(), message.subject) }
    }

    /// Checks the data against the intent's commitment, and reads the subject.
    fn subject(&self, commitment: &Digest) -> Result<Option<Subject>, Refusal> {
        let subject = subject(&self.subject)?;
        check_commitment(commitment, &self.salt, self.card.expose(), subject.as_ref())?;
        Ok(subject)
    }

    /// Checks the data against the intent's commitment, and reads the card.
    fn card(&self, commitment: &Digest) -> Result<Card, Refusal> {
        self.subject(commitment)?;
        card(self.card.expose(), &self.subject, &RecordChange::default())
    }

    /// Checks the data against the intent's commitment, reads the card with its details, and finds room for its CVV.
    fn tokenize_task(&self, ctx: &VaultContext, loaded: &LoadedDomain, commitment: &Digest) -> Result<Task, Refusal> {
        let Some(sent) = &self.details else { return Ok(Task::Tokenize(self.card(commitment)?, None)) };
        let salt = self.salt.as_slice().try_into().map_err(|_| Refusal::malformed("salt"))?;
        if details_commitment(salt, self.card.expose(), subject(&self.subject)?.as_ref(), sent) != *commitment {
            return Err(Refusal::malformed("card"));
        }
        details::check_accepted(ctx, loaded, sent)?;
        let (stored, cvv) = sent.check()?;
        let card = card(self.card.expose(), &self.subject, &stored)?;
        Ok(Task::Tokenize(card, cvv.map(|cvv| details::reserve_cvv(ctx, loaded, &cvv)).transpose()?))
    }
}

/// Carries out a client's call, as `action` says.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the domain.
pub async fn call(
    ctx: Arc<VaultContext>,
    call: Call,
    action: Action,
    attached: AttachedCard,
) -> Result<CardReply, Refusal> {
    pipeline::run(&ctx, call.verify(ActionKind::of_category(action)).await?, move |ctx, verified, previous| {
        admit(ctx, verified, previous, &attached)
    })
    .await
}

/// Decides on a call or a stream, and loads its domain.
pub(super) fn decide(
    ctx: &VaultContext,
    verified: VerifiedIntent,
    previous: Option<&[u8]>,
) -> Result<(Permit<TokenCall>, Arc<LoadedDomain>), Refusal> {
    // If another bundle has become active since the intent was verified, the store rejects the write, and the client
    // retries.
    vault::with_domain(ctx, verified, |verified, domain, _| {
        admit_token(verified, domain, previous.is_some(), ctx.name(), &ctx.bundle(), now())
    })
}

/// Decides a call and validates its input, so that an invalid call uses no limit budget.
fn admit(
    ctx: &VaultContext,
    verified: VerifiedIntent,
    previous: Option<&[u8]>,
    attached: &AttachedCard,
) -> Admitted<CardCall> {
    let (permit, loaded) = decide(ctx, verified, previous)?;
    let task = match (&permit.operation().call, previous) {
        (CardOperation::Reveal { token, form }, _) => {
            Task::Reveal(Box::new(usable_row(ctx, &loaded, token, previous.is_some())?), *form)
        }
        (CardOperation::Search { card: commitment }, _) => {
            let card = attached.card(commitment)?;
            loaded.check_subject(card.subject.as_ref())?;
            ctx.check_not_follower()?;
            ctx.vaults.check_enumeration(&permit.intent().client, None, &card.record.pan)?;
            Task::Search(card)
        }
        (CardOperation::Show { token }, _) => Task::Show(token.clone()),
        // The calls above only read, and run again when repeated. Those below change the vault, and run only once.
        (_, Some(result)) => Task::Repeat(result.to_vec()),
        (CardOperation::Tokenize { card: commitment }, None) => attached.tokenize_task(ctx, &loaded, commitment)?,
        (CardOperation::Suspend { token }, None) => Task::Suspend { token: token.clone(), suspended: true },
        (CardOperation::Resume { token }, None) => Task::Suspend { token: token.clone(), suspended: false },
        (CardOperation::Delete { .. }, None) if attached.purge.is_some() => return Err(Refusal::malformed("purge")),
        (CardOperation::Delete { token }, None) => Task::Delete(token.clone()),
        (CardOperation::DeleteSubject { subject: commitment }, None) => match &attached.purge {
            Some(sent) => Task::Purge(Purge::read(ctx, sent, commitment)?),
            None => Task::DeleteSubject(attached.subject(commitment)?.ok_or_else(|| Refusal::malformed("subject"))?),
        },
        (CardOperation::TokenizeMany { .. } | CardOperation::RevealMany { .. }, None) => return Err(Reason::Bug.into()),
    };
    Ok((permit, CardCall { loaded, task }))
}

/// A call with its domain and its checked input.
pub(super) struct CardCall {
    loaded: Arc<LoadedDomain>,
    task: Task,
}

enum Task {
    Repeat(Vec<u8>),
    Tokenize(Card, Option<ReservedCvv>),
    Reveal(Box<TokenRow>, Form),
    Search(Card),
    Show(CardToken),
    Suspend { token: CardToken, suspended: bool },
    Delete(CardToken),
    DeleteSubject(Subject),
    Purge(Purge),
}

impl Work for CardCall {
    type Context = VaultContext;
    type Operation = TokenCall;
    type Response = CardReply;

    /// The HSM's own deadline is shorter by default. The remainder allows for a slow disk.
    const TIME_MAX: Duration = Duration::from_secs(10);
    const LOG_PERMIT: LogPermit = LogPermit::WithOutcome;

    fn response_for_retry(_: &VaultContext, _: &Intent, _: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        Ok(None)
    }

    async fn work(
        self,
        ctx: &Arc<VaultContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        // A restore must not undo these calls, so their responses wait for the backup, even on a retry.
        let needs_backup = matches!(
            cleared.operation().call,
            CardOperation::Suspend { .. } | CardOperation::Delete { .. } | CardOperation::DeleteSubject { .. }
        );
        let worker = Worker { ctx, loaded: self.loaded, cleared, running };
        let message = match self.task {
            Task::Reveal(row, form) => return worker.reveal(*row, form).await,
            Task::Repeat(result) => result,
            Task::Tokenize(card, cvv) => worker.tokenize(card, cvv).await?,
            Task::Search(card) => worker.search(card).await?,
            Task::Show(token) => worker.show(token).await?,
            Task::Suspend { token, suspended } => worker.suspend(token, suspended).await?,
            Task::Delete(token) => worker.delete(token).await?,
            Task::DeleteSubject(subject) => worker.delete_subject(&subject).await?,
            Task::Purge(purge) => worker.purge(purge).await?,
        };
        if needs_backup {
            hsm_backup::wait_until_saved(&ctx.hsm_backup, &worker.cleared.intent().key).await?;
        }
        Ok(CardReply { message, revealed: None })
    }

    fn is_refusal(reason: Reason) -> bool {
        !matches!(reason.class(), Class::Unavailable | Class::Internal | Class::Aborted | Class::DeadlineExceeded)
    }
}

/// Returns the row of a card token that may be revealed now. A card token with no uses left is accepted if `is_repeat`,
/// which means that the same intent has already revealed it.
pub fn usable_row(
    ctx: &VaultContext,
    loaded: &LoadedDomain,
    token: &CardToken,
    is_repeat: bool,
) -> Result<TokenRow, Refusal> {
    let row = find(ctx, loaded, token)?;
    if loaded.mode().is_none() {
        return Err(Reason::DomainOneWay.into());
    }
    match current_lifecycle(&row).usable() {
        Ok(_active) => Ok(row),
        Err(NotUsable::UsedUp) if is_repeat => Ok(row),
        Err(cause) => Err(unusable_reason(cause).into()),
    }
}

/// Returns the row of a card token, whatever its state.
fn find(ctx: &VaultContext, loaded: &LoadedDomain, token: &CardToken) -> Result<TokenRow, Refusal> {
    let row = ctx.vaults.store.token(&loaded.domain, token)?;
    row.ok_or(Reason::TokenNotFound.into())
}

/// Returns the reason why a card token cannot be revealed.
fn unusable_reason(cause: NotUsable) -> Reason {
    match cause {
        NotUsable::Suspended => Reason::TokenSuspended,
        NotUsable::UsedUp => Reason::TokenUsedUp,
        NotUsable::Expired => Reason::TokenExpired,
        NotUsable::Shredded => Reason::TokenShredded,
    }
}

fn current_lifecycle(row: &TokenRow) -> TokenLifecycle {
    TokenLifecycle::at(
        StoredLifecycle { state: row.state, expires_at: row.expires_at, uses_left: row.uses_left },
        now(),
    )
}
