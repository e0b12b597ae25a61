//! Stores a submitted card at its domain's home node.
//!
//! The collector remembers nothing. The request ID follows from the ticket, so the home node accepts one card for each
//! ticket. The whole intent follows from the submission, so repeating a submission at any collector returns the same
//! card token.

use crate::failure::Failure;
use crate::submission::{Submission, mistaken};
use crate::{log, now};
use anyhow::{Context as _, ensure};
use tally_client::cards::{CardInfo, CardUpdate};
use tally_client::ticket::{Ticket, repeatable_intents};
use tally_client::{BoundCard, Client, ClientError, DomainInfo, RequestParams, RequestState, SignedIntent};
use tally_domain::token::CardToken;
use tally_domain::{ExactReason, KeyName, Reason, SecretBytes};
use tally_tokenization::{Call, Pan};

/// Maximum attempts to update a card, over all submissions of a ticket. An attempt is lost if it fails at the node, or
/// if another update of the card comes first.
const UPDATE_ATTEMPTS_MAX: usize = 8;

/// The step whose request uses up a ticket. A ticket for a saved card has the same name for its update.
const FIRST_STEP: &str = "tokenize";

/// The response to a submission. Nothing in it shows whether the card was already stored.
#[derive(serde::Serialize)]
pub struct StoredCard {
    token: String,
    brand: String,
    last4: String,
    expiry: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    return_url: Option<String>,
}

impl StoredCard {
    fn of(ticket: &Ticket, card: CardInfo) -> Self {
        Self {
            token: card.token.token.to_string(),
            brand: card.token.brand.unwrap_or_default(),
            last4: card.token.last4.unwrap_or_default(),
            expiry: card.card_expiry.map(|expiry| expiry.to_string()).unwrap_or_default(),
            return_url: ticket.return_url.clone(),
        }
    }
}

/// Fails if the profile cannot sign, which would otherwise be noticed only at the first card.
pub fn check_profile(client: &Client) -> anyhow::Result<()> {
    Ticket::new("", "any".parse()?, "any".parse()?)?.sign(client.profile())?;
    Ok(())
}

/// Returns a domain's settings if a public form may store cards in it.
pub async fn suitable_domain(client: &Client, name: &KeyName) -> anyhow::Result<DomainInfo> {
    let domain = client.domain(name).await.with_context(|| format!("cannot read the token domain `{name}`"))?;
    ensure!(
        matches!(domain.reuse.as_str(), "per-subject" | "random"),
        "the token domain `{name}` gives a card the same token for all customers, so a public form would disclose who \
         is a customer; create a domain with `--reuse per-subject`"
    );
    ensure!(domain.mode != "one-way", "the token domain `{name}` is one-way, so its cards could never be charged");
    Ok(domain)
}

async fn domain_of(client: &Client, ticket: &Ticket) -> Result<DomainInfo, Failure> {
    suitable_domain(client, &ticket.domain).await.map_err(|error| {
        log(format_args!("{error:#}"));
        Failure::Unavailable
    })
}

/// Checks what the nodes know about a ticket, and returns the saved card that it names, if any.
pub async fn check_ticket(client: &Client, ticket: &Ticket) -> Result<Option<StoredCard>, Failure> {
    domain_of(client, ticket).await?;
    // This is only an early warning. The home node refuses a used ticket's submission in any case.
    if let Some(home) = client.at_home_of(&ticket.domain)
        && home.request(ticket.request_id(FIRST_STEP)).await.is_ok()
    {
        return Err(Failure::TicketUsed);
    }
    Ok(saved_card(client, ticket).await?.map(|card| StoredCard::of(ticket, card)))
}

async fn saved_card(client: &Client, ticket: &Ticket) -> Result<Option<CardInfo>, Failure> {
    let Some(token) = &ticket.token else { return Ok(None) };
    let foreign = || mistaken(ticket, "its token is not a saved card of its subject");
    match show(client, ticket, &CardToken::parse(token).map_err(|_| foreign())?).await {
        Ok(card) if card.token.subject.as_deref() != Some(ticket.subject.as_str()) => Err(foreign()),
        Ok(card) if card.token.state != "active" => Err(Failure::Refused),
        Ok(card) => Ok(Some(card)),
        Err(error) if reason(&error) == Some(Reason::TokenNotFound) => Err(foreign()),
        Err(error) => Err(failure("show_token", error)),
    }
}

async fn show(client: &Client, ticket: &Ticket, token: &CardToken) -> Result<CardInfo, ClientError> {
    let params = RequestParams::tokens(ticket.domain.clone(), "", Call::Show { token: token.clone() });
    client.card(&client.sign_intent(params)?).await
}

pub async fn store(client: &Client, submission: &Submission) -> Result<StoredCard, Failure> {
    let ticket = &submission.ticket;
    let domain = domain_of(client, ticket).await?;
    if let Some(card) = saved_card(client, ticket).await? {
        let given = give_cvv(client, submission, &card).await.map_err(|error| failure("update_card", error))?;
        return given.map(|()| StoredCard::of(ticket, card)).ok_or(Failure::TicketUsed);
    }
    let pan = submission.pan.as_ref().ok_or(Failure::Number)?;
    let expiry = submission.expiry.ok_or(Failure::Expiry)?;
    let brand = pan.brand().as_str();
    if !domain.brands.is_empty() && !domain.brands.iter().any(|accepted| accepted == brand) {
        return Err(Failure::Brand);
    }
    let token = tokenize(client, submission, pan).await.map_err(|error| failure("tokenize", error))?;
    let token = token.ok_or(Failure::TicketUsed)?;
    // Tokenizing leaves a known card unchanged. New cards are updated too, so that neither the response time nor an
    // error shows which case it was.
    if domain.reuse == "per-subject" && !submission.changes().is_empty() {
        update(client, submission, &token).await?;
    }
    let last4 = pan.last4().map(|digits| digits.as_str().to_owned()).unwrap_or_default();
    Ok(StoredCard {
        token: token.to_string(),
        brand: brand.into(),
        last4,
        expiry: expiry.to_string(),
        return_url: ticket.return_url.clone(),
    })
}

async fn tokenize(client: &Client, submission: &Submission, pan: &Pan) -> Result<Option<CardToken>, ClientError> {
    let Submission { ticket, nonce, .. } = submission;
    let number = SecretBytes::new(pan.expose().to_vec());
    let card = BoundCard::with_details(number, Some(ticket.subject.clone()), submission.details())?;
    let card = card.with_salt(ticket.salt(client.profile(), nonce.as_bytes())?);
    let params = RequestParams::tokens(ticket.domain.clone(), "", Call::Tokenize { card: card.commitment() });
    let card = &card;
    use_ticket(client, ticket, params, |intent| async move { Ok(client.tokenize(&intent, card).await?.token) }).await
}

/// The node answers a repeated intent without running it, so a late repeat cannot bring back a used CVV.
async fn give_cvv(client: &Client, submission: &Submission, card: &CardInfo) -> Result<Option<()>, ClientError> {
    let Submission { ticket, nonce, .. } = submission;
    let subject = Some(ticket.subject.clone());
    let update = CardUpdate::new(card.token.token.clone(), card.revision, subject, submission.details())?;
    let update = &update.with_salt(ticket.salt(client.profile(), nonce.as_bytes())?);
    let send = |intent: SignedIntent| async move { client.update_card(&intent, update).await.map(drop) };
    use_ticket(client, ticket, update.params(ticket.domain.clone()), send).await
}

/// Sends the one request that a ticket permits. Returns `None` if the ticket was used for a different submission.
async fn use_ticket<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    ticket: &Ticket,
    params: RequestParams,
    send: impl Fn(SignedIntent) -> F,
) -> Result<Option<T>, ClientError> {
    let intents = repeatable_intents(params.request_id(ticket.request_id(FIRST_STEP)), client.profile(), now())?;
    for (index, intent) in intents.into_iter().enumerate() {
        match send(intent).await {
            Ok(response) => return Ok(Some(response)),
            Err(error) => match reason(&error) {
                Some(Reason::RequestIdConflict) => {}
                Some(Reason::Expired | Reason::TooEarly) if index > 0 => {}
                _ => return Err(error),
            },
        }
    }
    Ok(None)
}

/// Applies the submission's changes, unless an earlier submission has. A late repeat must not bring back a CVV that a
/// charge has used.
async fn update(client: &Client, submission: &Submission, token: &CardToken) -> Result<(), Failure> {
    let ticket = &submission.ticket;
    let failed = |error| failure("update_card", error);
    for attempt in 1.. {
        let revision = show(client, ticket, token).await.map_err(|error| failure("show_token", error))?.revision;
        let subject = Some(ticket.subject.clone());
        let update = CardUpdate::new(token.clone(), revision, subject, submission.changes()).map_err(failed)?;
        let id = ticket.request_id(&format!("update-{attempt}"));
        let intent = client.sign_intent(update.params(ticket.domain.clone()).request_id(id)).map_err(failed)?;
        let Err(error) = client.update_card(&intent, &update).await else { break };
        let is_repeat = reason(&error) == Some(Reason::RequestIdConflict);
        if is_repeat && matches!(client.find_request(id).await.map_err(failed)?.state, RequestState::Completed(_)) {
            break;
        }
        let has_changed = error.refused().is_some_and(|e| e.exact_reason() == ExactReason::CARD_CHANGED.as_str());
        if !(is_repeat || has_changed) || attempt == UPDATE_ATTEMPTS_MAX {
            return Err(failed(error));
        }
    }
    Ok(())
}

fn reason(error: &ClientError) -> Option<Reason> {
    error.refused().map(|refused| refused.reason)
}

/// Logs the cause for the operator. The visitor learns nothing about the cluster or its policy.
fn failure(action: &str, error: ClientError) -> Failure {
    log(format_args!("cannot store a card: the action `{action}` failed: {error}"));
    match reason(&error) {
        Some(
            Reason::CardInvalid
            | Reason::CardBrand
            | Reason::EnumerationGuard
            | Reason::ParameterRange
            | Reason::TokensExhausted
            | Reason::TokenExpired
            | Reason::TokenShredded
            | Reason::TokenSuspended,
        ) => Failure::Refused,
        _ => Failure::Unavailable,
    }
}
