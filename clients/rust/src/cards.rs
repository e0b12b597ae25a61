//! The details of stored cards, such as the expiry date and the CVV, and the list of a subject's cards.
//!
//! [`BoundCard::with_details`](crate::BoundCard::with_details) stores a card with its details. They need a policy
//! bundle of edition 3.

use crate::client::Client;
use crate::error::ClientError;
use crate::params::{RequestParams, SignedIntent};
use crate::response::{BadField, DoneBy, Revealed, TokenInfo, done_by, token, token_info};
use crate::tokens::{CALL, check_subject, random_salt};
use tally_domain::token::CardToken;
use tally_domain::{KeyName, Purpose, SecretBytes, Subject};
use tally_proto::v1;
use tally_proto::v1::token_service_client::TokenServiceClient;
use tally_tokenization::actions::{ListCall, UpdateCall};
use tally_tokenization::call::{SALT_BYTES, commitment};
use tally_tokenization::card::update_commitment;
use zeroize::Zeroizing;

pub use tally_tokenization::actions::PAGE_TOKENS_MAX;
pub use tally_tokenization::card::{BadDetail, CardDetails, CardExpiry};

/// The properties of a card that are not secret. Unlike [`TokenInfo`], this type can get more fields.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CardInfo {
    /// The card token, as [`Client::token`] returns it.
    pub token: TokenInfo,
    /// The card's own expiry date, if one is stored.
    pub card_expiry: Option<CardExpiry>,
    /// Whether a scheme transaction ID is stored. Nodes of 0.4.0 and earlier do not say.
    pub has_transaction_id: Option<bool>,
    /// The number of times that the stored details have been updated.
    pub revision: u32,
    /// The home node and the permitting rule.
    pub by: DoneBy,
}

/// A revealed card number, with the card's details.
#[non_exhaustive]
pub struct RevealedCard {
    /// The number, as [`Client::reveal`] returns it.
    pub number: Revealed,
    /// The stored details. They are empty unless the whole number is revealed, and never include a CVV.
    pub details: CardDetails,
}

/// The outcome of an update.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdatedCard {
    /// The card's revision after the update. A CVV alone does not change it.
    pub revision: u32,
    /// The names of the stored details that now have another value. It is always empty before bundle edition 4.
    pub changed: Vec<String>,
    /// The home node and the permitting rule.
    pub by: DoneBy,
}

/// A change to the details of a stored card. The intent holds only a salted hash of the subject and the details.
pub struct CardUpdate {
    token: CardToken,
    revision: u32,
    salt: Zeroizing<[u8; SALT_BYTES]>,
    subject: Option<Subject>,
    details: CardDetails,
}

impl CardUpdate {
    /// Describes an update of the card's current `revision`, which [`Client::card`] returns. `subject` must be the one
    /// that the card is stored with. The salt is random, so a retry needs this same value.
    ///
    /// # Errors
    /// [`ClientError::Order`] when the subject looks like a card number; [`ClientError::Randomness`].
    pub fn new(
        token: CardToken,
        revision: u32,
        subject: Option<Subject>,
        details: CardDetails,
    ) -> Result<Self, ClientError> {
        check_subject(subject.as_ref())?;
        Ok(Self { token, revision, salt: random_salt()?, subject, details })
    }

    /// Replaces the salt. The warnings of [`BoundCard::with_salt`](crate::BoundCard::with_salt) apply.
    #[must_use]
    pub fn with_salt(self, salt: [u8; SALT_BYTES]) -> Self {
        Self { salt: Zeroizing::new(salt), ..self }
    }

    /// The request for this update, to be signed with [`Client::sign_intent`].
    pub fn params(&self, domain: KeyName) -> RequestParams {
        let details = update_commitment(&self.salt, self.subject.as_ref(), &self.details);
        let call = UpdateCall::new(self.token.clone(), self.revision, details);
        RequestParams::exact(UpdateCall::ACTION, domain, Purpose::Tokenize, call.to_bytes())
    }
}

/// One page of a subject's cards.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenPage {
    /// The cards that have not been deleted, in the order of their tokens.
    pub cards: Vec<CardInfo>,
    /// The value of `after` for the next page. `None` on the last page.
    pub next: Option<CardToken>,
    /// The home node and the permitting rule.
    pub by: DoneBy,
}

/// A query for one page of a subject's cards. The intent holds only a salted hash of the subject.
pub struct TokenListing {
    salt: Zeroizing<[u8; SALT_BYTES]>,
    subject: Subject,
    after: Option<CardToken>,
    limit: u32,
}

impl TokenListing {
    /// Asks for at most `limit` cards whose tokens follow `after`. The node accepts limits from 1 to [`PAGE_TOKENS_MAX`].
    ///
    /// # Errors
    /// As [`CardUpdate::new`].
    pub fn new(subject: Subject, after: Option<CardToken>, limit: u32) -> Result<Self, ClientError> {
        check_subject(Some(&subject))?;
        Ok(Self { salt: random_salt()?, subject, after, limit })
    }

    /// Replaces the salt. The warnings of [`BoundCard::with_salt`](crate::BoundCard::with_salt) apply.
    #[must_use]
    pub fn with_salt(self, salt: [u8; SALT_BYTES]) -> Self {
        Self { salt: Zeroizing::new(salt), ..self }
    }

    /// The request for this page, to be signed with [`Client::sign_intent`].
    pub fn params(&self, domain: KeyName) -> RequestParams {
        let subject = commitment(&self.salt, &[], Some(&self.subject));
        let call = ListCall { subject, after: self.after.clone(), limit: self.limit };
        RequestParams::exact(ListCall::ACTION, domain, Purpose::Tokenize, call.to_bytes())
    }
}

impl Client {
    /// Returns one page of a subject's cards, without their numbers. It needs a policy bundle of edition 4.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn list_tokens(&self, intent: &SignedIntent, listing: &TokenListing) -> Result<TokenPage, ClientError> {
        let subject = listing.subject.to_string();
        let request = v1::ListTokensRequest { intent: Some(intent.to_wire()), salt: listing.salt.to_vec(), subject };
        let send = |c, r: v1::ListTokensRequest| async move { TokenServiceClient::new(c).list_tokens(r).await };
        self.call_home(&intent.intent().key, CALL, request, send, token_page).await
    }

    /// Returns what [`Client::token`] does, and the card's expiry date and revision.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn card(&self, intent: &SignedIntent) -> Result<CardInfo, ClientError> {
        let request = v1::GetTokenRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::GetTokenRequest| async move { TokenServiceClient::new(c).get_token(r).await };
        self.call_home(&intent.intent().key, CALL, request, send, card_info).await
    }

    /// Returns what [`Client::reveal`] does, and for a full reveal also the card's details.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn reveal_card(&self, intent: &SignedIntent) -> Result<RevealedCard, ClientError> {
        let request = v1::RevealRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::RevealRequest| async move { TokenServiceClient::new(c).reveal(r).await };
        self.call_home(&intent.intent().key, CALL, request, send, revealed_card).await
    }

    /// Changes the details of a stored card, or gives it a CVV. Resending the intent returns the same response, and
    /// changes nothing.
    ///
    /// # Errors
    /// [`ClientError`]. The exact reason is `CARD_CHANGED` if the revision is not the current one.
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_client::cards::{CardDetails, CardExpiry, CardUpdate};
    /// use tally_domain::KeyName;
    /// use tally_tokenization::Call;
    ///
    /// # async fn example(client: tally_client::Client, token: tally_domain::token::CardToken)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let domain = KeyName::parse("cards")?;
    /// let show = RequestParams::tokens(domain.clone(), "", Call::Show { token: token.clone() });
    /// let revision = client.card(&client.sign_intent(show)?).await?.revision;
    /// let update = CardUpdate::new(token, revision, None, CardDetails::new().expiry(CardExpiry::new(4, 2030)?))?;
    /// client.update_card(&client.sign_intent(update.params(domain))?, &update).await?;
    /// # Ok(()) }
    /// ```
    pub async fn update_card(&self, intent: &SignedIntent, update: &CardUpdate) -> Result<UpdatedCard, ClientError> {
        let request = v1::UpdateCardRequest {
            intent: Some(intent.to_wire()),
            salt: update.salt.to_vec(),
            subject: update.subject.as_ref().map(ToString::to_string).unwrap_or_default(),
            details: to_wire(&update.details),
        };
        let send = |c, r: v1::UpdateCardRequest| async move { TokenServiceClient::new(c).update_card(r).await };
        let read = |r: v1::UpdateCardResponse| {
            Ok(UpdatedCard { revision: r.revision, changed: r.changed, by: done_by(r.rule, &r.home)? })
        };
        self.call_home(&intent.intent().key, CALL, request, send, read).await
    }
}

/// Copies the details into a message, if there are any. The transport frees this copy without erasing it.
pub(crate) fn to_wire(details: &CardDetails) -> Option<v1::CardDetails> {
    (!details.is_empty()).then(|| v1::CardDetails {
        expiry: details.expiry.clone(),
        holder: details.holder.as_deref().cloned(),
        transaction_id: details.transaction_id.as_deref().cloned(),
        transaction_link_id: details.transaction_link_id.as_deref().cloned(),
        cvv: details.cvv.as_ref().map(|cvv| cvv.expose().to_vec()),
    })
}

pub(crate) fn card_info(r: v1::GetTokenResponse) -> Result<CardInfo, BadField> {
    let (expiry, revision) = r.token.as_ref().map_or(("", 0), |t| (t.card_expiry.as_str(), t.revision));
    let card_expiry = (!expiry.is_empty()).then(|| CardExpiry::parse(expiry)).transpose();
    let card_expiry = card_expiry.map_err(|_| BadField("token.card_expiry"))?;
    let has_transaction_id = r.token.as_ref().and_then(|t| t.has_transaction_id);
    let (token, by) = token_info(r)?;
    Ok(CardInfo { token, card_expiry, has_transaction_id, revision, by })
}

fn token_page(r: v1::ListTokensResponse) -> Result<TokenPage, BadField> {
    let card = |info| card_info(v1::GetTokenResponse { rule: r.rule.clone(), home: r.home.clone(), token: Some(info) });
    let cards = r.tokens.into_iter().map(card).collect::<Result<_, _>>()?;
    let next = (!r.next.is_empty()).then(|| token(&r.next)).transpose()?;
    Ok(TokenPage { cards, next, by: done_by(r.rule, &r.home)? })
}

pub(crate) fn revealed_card(r: v1::RevealResponse) -> Result<RevealedCard, BadField> {
    let value = SecretBytes::new(r.value);
    let sent = r.details.unwrap_or_default();
    let mut details = CardDetails::new();
    details.expiry = sent.expiry;
    details.holder = sent.holder.map(Zeroizing::new);
    details.transaction_id = sent.transaction_id.map(Zeroizing::new);
    details.transaction_link_id = sent.transaction_link_id.map(Zeroizing::new);
    Ok(RevealedCard { number: Revealed { value, by: done_by(r.rule, &r.home)? }, details })
}
