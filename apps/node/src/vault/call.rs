//! Single calls to one of this node's token domains. One write batch stores the caller, the decision and the outcome
//! before the client gets a response.

mod tasks;

use crate::home_backup;
use crate::life::{self, Admitted, Call, LogPermit, Reply, Running, Work};
use crate::node::vaults::Loaded;
use crate::node::{Node, now};
use crate::vault;
use crate::vault::issue::{Card, card, subject};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::ports::store::tokens::TokenRow;
use tally_domain::reason::Class;
use tally_domain::token::Token;
use tally_domain::{Action, Digest, Intent, Reason, Refusal, SecretBytes, Subject};
use tally_signer::admit::Opened;
use tally_signer::request::{Permit, Started};
use tally_signer::tokens::{admit_token, check_beside};
use tally_tokenization::life::{Life, NotUsable, Stored};
use tally_tokenization::pan::Form;
use tally_tokenization::{Call as Order, TokenCall};
use tasks::Worker;

/// The data sent alongside an intent. The intent contains only a salted commitment to it.
pub struct Beside {
    /// The commitment's salt.
    salt: Vec<u8>,
    /// The card number; empty if the call has none.
    card: SecretBytes,
    /// The subject that the card belongs to; empty if there is none.
    subject: String,
}

impl Beside {
    /// Takes the fields out of a message.
    pub fn new(salt: Vec<u8>, card: Vec<u8>, subject: String) -> Self {
        Self { salt, card: SecretBytes::new(card), subject }
    }

    /// Checks the data against the commitment `bound`, and reads the subject.
    fn subject(&self, bound: &Digest) -> Result<Option<Subject>, Refusal> {
        let subject = subject(&self.subject)?;
        check_beside(bound, &self.salt, self.card.expose(), subject.as_ref())?;
        Ok(subject)
    }

    /// Checks the data against the commitment `bound`, and reads the card.
    fn card(&self, bound: &Digest) -> Result<Card, Refusal> {
        self.subject(bound)?;
        card(self.card.expose(), &self.subject)
    }
}

/// Carries out a client's call, as `action` says.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the domain.
pub async fn call(call: Call, action: Action, beside: Beside) -> Result<Reply, Refusal> {
    life::run(call.open(action).await?, move |node, opened, before| admit(node, opened, before, &beside)).await
}

/// Decides on a call or a stream, and loads its domain.
pub(super) fn decide(
    node: &Node,
    opened: Opened,
    before: Option<&[u8]>,
) -> Result<(Permit<TokenCall>, Arc<Loaded>), Refusal> {
    // If this is no longer the bundle that `opened` names, the store rejects the write, and the client retries.
    vault::with_domain(node, opened, |opened, domain, _| {
        admit_token(opened, domain, before.is_some(), node.name(), &node.bundle(), now())
    })
}

/// Decides a call and validates its input, so that an invalid call uses no limit budget.
fn admit(node: &Node, opened: Opened, before: Option<&[u8]>, beside: &Beside) -> Admitted<CardCall> {
    let (permit, loaded) = decide(node, opened, before)?;
    let task = match (&permit.ask().call, before) {
        (Order::Reveal { token, form }, _) => {
            Task::Reveal(Box::new(usable(node, &loaded, token, before.is_some())?), *form)
        }
        (Order::Search { card: bound }, _) => {
            let card = beside.card(bound)?;
            loaded.keeps_subject(card.subject.as_ref())?;
            node.check_owner()?;
            node.vaults.ask(&permit.intent().client, &card.pan)?;
            Task::Search(card)
        }
        (Order::Show { token }, _) => Task::Show(token.clone()),
        // The calls above only read, and run again when repeated. Those below change the vault, and run only once.
        (_, Some(result)) => Task::Repeat(result.to_vec()),
        (Order::Tokenize { card: bound }, None) => Task::Tokenize(beside.card(bound)?),
        (Order::Suspend { token }, None) => Task::Suspend { token: token.clone(), suspended: true },
        (Order::Resume { token }, None) => Task::Suspend { token: token.clone(), suspended: false },
        (Order::Delete { token }, None) => Task::Delete(token.clone()),
        (Order::DeleteSubject { subject: bound }, None) => {
            Task::DeleteSubject(beside.subject(bound)?.ok_or_else(|| Refusal::malformed("subject"))?)
        }
        (Order::TokenizeMany { .. } | Order::RevealMany { .. }, None) => return Err(Reason::Bug.into()),
    };
    Ok((permit, CardCall { loaded, task }))
}

/// A call with its domain and its checked input.
pub(super) struct CardCall {
    loaded: Arc<Loaded>,
    task: Task,
}

enum Task {
    Repeat(Vec<u8>),
    Tokenize(Card),
    Reveal(Box<TokenRow>, Form),
    Search(Card),
    Show(Token),
    Suspend { token: Token, suspended: bool },
    Delete(Token),
    DeleteSubject(Subject),
}

impl Work for CardCall {
    type Ask = TokenCall;
    type Answer = Reply;

    /// The HSM's own deadline is shorter by default. The remainder allows for a slow disk.
    const TIME_MAX: Duration = Duration::from_secs(10);
    const LOG_PERMIT: LogPermit = LogPermit::WithOutcome;

    fn repeat(_: &Node, _: &Intent, _: &[u8]) -> Result<Option<Self::Answer>, Refusal> {
        Ok(None)
    }

    async fn work(
        self,
        node: &Arc<Node>,
        started: Started<Self::Ask>,
        running: &Running,
    ) -> Result<Self::Answer, Refusal> {
        // A restore must not undo these calls, so their responses wait for the backup, even on a retry.
        let lasts =
            matches!(started.ask().call, Order::Suspend { .. } | Order::Delete { .. } | Order::DeleteSubject { .. });
        let worker = Worker { node, loaded: self.loaded, started, running };
        let message = match self.task {
            Task::Reveal(row, form) => return worker.reveal(*row, form).await,
            Task::Repeat(result) => result,
            Task::Tokenize(card) => worker.tokenize(card).await?,
            Task::Search(card) => worker.search(card).await?,
            Task::Show(token) => worker.show(token).await?,
            Task::Suspend { token, suspended } => worker.suspend(token, suspended).await?,
            Task::Delete(token) => worker.delete(token).await?,
            Task::DeleteSubject(subject) => worker.delete_subject(&subject).await?,
        };
        if lasts {
            home_backup::saved(node, &worker.started.intent().key).await?;
        }
        Ok(Reply { message, secret: None })
    }

    fn is_refusal(reason: Reason) -> bool {
        !matches!(reason.class(), Class::Unavailable | Class::Internal | Class::Aborted | Class::DeadlineExceeded)
    }
}

/// Returns the row of a card token that may be revealed now. If the same intent reveals it `again`, a used-up card
/// token is accepted.
pub fn usable(node: &Node, loaded: &Loaded, token: &Token, again: bool) -> Result<TokenRow, Refusal> {
    let row = find(node, loaded, token)?;
    if loaded.mode().is_none() {
        return Err(Reason::DomainOneWay.into());
    }
    match life_of(&row).usable() {
        Ok(_active) => Ok(row),
        Err(NotUsable::UsedUp) if again => Ok(row),
        Err(not) => Err(why_unusable(not).into()),
    }
}

/// Returns the row of a card token, whatever its state.
fn find(node: &Node, loaded: &Loaded, token: &Token) -> Result<TokenRow, Refusal> {
    let row = node.vaults.store.token(&loaded.domain, token)?;
    row.ok_or(Reason::TokenNotFound.into())
}

/// Returns the reason why a card token cannot be revealed.
fn why_unusable(not: NotUsable) -> Reason {
    match not {
        NotUsable::Suspended => Reason::TokenSuspended,
        NotUsable::UsedUp => Reason::TokenUsedUp,
        NotUsable::Expired => Reason::TokenExpired,
        NotUsable::Shredded => Reason::TokenShredded,
    }
}

fn life_of(row: &TokenRow) -> Life {
    Life::at(Stored { state: row.state, expires_at: row.expires_at, uses_left: row.uses_left }, now())
}
