//! The intents that update, list, forward and export cards. Each is an exact action.
//!
//! An intent stays in the audit log permanently. Personal data is therefore sent alongside it, and the intent has only
//! a commitment, which is a salted hash of that data.

use crate::call::{ROWS_MAX, SALT_BYTES};
use prost::Message as _;
use std::collections::BTreeMap;
use tally_domain::digest::{Digest, TaggedHash};
use tally_domain::facts::currency::Currency;
use tally_domain::ids::{RecipientName, RouteName};
use tally_domain::intent::{BadIntent, decode_canonical};
use tally_domain::token::{CardAmount, CardToken};
use tally_domain::{ActionKind, ExactAction, Intent, Refusal, RequestId, Subject};
use tally_formats::{ExportBody, ForwardBody, ListTokensBody, UpdateCardBody};

/// Maximum number of card tokens in one page of a list. They fit into one call to the HSM and one audit log entry.
pub const PAGE_TOKENS_MAX: u32 = 100;

/// Changes the details of a stored card.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdateCall {
    pub token: CardToken,
    /// The card's current revision.
    pub revision: u32,
    /// The commitment to the subject and the new details.
    pub details: Digest,
}

/// Lists one page of a subject's card tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListCall {
    /// The [`commitment`](crate::call::commitment) to the subject.
    pub subject: Digest,
    /// The page begins after this card token, which need not exist.
    pub after: Option<CardToken>,
    /// The maximum number of card tokens, from 1 to [`PAGE_TOKENS_MAX`].
    pub limit: u32,
}

/// Inserts a stored card into a route's request, and sends that to a payment processor.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ForwardCall {
    pub token: CardToken,
    pub route: RouteName,
    pub amount: Option<CardAmount>,
    /// [`values_commitment`] to the subject and the values of the route's parameters.
    pub values: Digest,
    /// An earlier request, whose ID the processor receives as the idempotency key instead of this request's.
    pub repeats: Option<RequestId>,
}

/// Encrypts all cards of a token domain to a recipient's key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportCall {
    pub recipient: RecipientName,
    /// The maximum number of cards. Approvers see it, and limits are charged for it.
    pub rows_max: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CardAction {
    Update(UpdateCall),
    /// `list_tokens`.
    List(ListCall),
    Forward(ForwardCall),
    Export(ExportCall),
}

impl CardAction {
    /// Decodes an intent. Returns `None` if it asks for another action.
    ///
    /// # Errors
    /// `MALFORMED`.
    pub fn of(intent: &Intent) -> Option<Result<Self, Refusal>> {
        let content = |action| intent.exact_content(action).ok();
        let decoded = match intent.action_kind() {
            ActionKind::UpdateCard => UpdateCall::from_bytes(&content(UpdateCall::ACTION)?).map(Self::Update),
            ActionKind::ListTokens => ListCall::from_bytes(&content(ListCall::ACTION)?).map(Self::List),
            ActionKind::Forward => ForwardCall::from_bytes(&content(ForwardCall::ACTION)?).map(Self::Forward),
            ActionKind::Export => ExportCall::from_bytes(&content(ExportCall::ACTION)?).map(Self::Export),
            _ => return None,
        };
        Some(decoded.map_err(Refusal::from))
    }
}

impl UpdateCall {
    pub const ACTION: ExactAction = ActionKind::UpdateCard.to_exact();

    pub fn new(token: CardToken, revision: u32, details: Digest) -> Self {
        Self { token, revision, details }
    }

    /// The canonical content of the action.
    pub fn to_bytes(&self) -> Vec<u8> {
        UpdateCardBody { token: self.token.to_string(), revision: self.revision, details: self.details.0.to_vec() }
            .encode_to_vec()
    }

    /// Reads the content of the action.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: UpdateCardBody = decode_canonical(bytes)?;
        let details = Digest::from_slice(&body.details).ok_or(invalid("details"))?;
        Ok(Self { token: token(&body.token)?, revision: body.revision, details })
    }
}

impl ListCall {
    pub const ACTION: ExactAction = ActionKind::ListTokens.to_exact();

    /// The canonical content of the action.
    pub fn to_bytes(&self) -> Vec<u8> {
        let after = self.after.as_ref().map(ToString::to_string).unwrap_or_default();
        ListTokensBody { subject: self.subject.0.to_vec(), after, limit: self.limit }.encode_to_vec()
    }

    /// Reads the content of the action.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: ListTokensBody = decode_canonical(bytes)?;
        if !(1..=PAGE_TOKENS_MAX).contains(&body.limit) {
            return Err(invalid("limit"));
        }
        let subject = Digest::from_slice(&body.subject).ok_or(invalid("subject"))?;
        let after = (!body.after.is_empty()).then(|| CardToken::parse(&body.after));
        Ok(Self { subject, after: after.transpose().map_err(|_| invalid("after"))?, limit: body.limit })
    }
}

impl ForwardCall {
    pub const ACTION: ExactAction = ActionKind::Forward.to_exact();

    /// Builds a call that uses its own request ID as the idempotency key.
    pub fn new(token: CardToken, route: RouteName, amount: Option<CardAmount>, values: Digest) -> Self {
        Self { token, route, amount, values, repeats: None }
    }

    /// The canonical content of the action.
    pub fn to_bytes(&self) -> Vec<u8> {
        let body = ForwardBody {
            token: self.token.to_string(),
            route: self.route.to_string(),
            amount: self.amount.map_or(0, |amount| amount.minor_units),
            currency: self.amount.map_or("", |amount| amount.currency.code()).into(),
            values: self.values.0.to_vec(),
            repeats: self.repeats.map_or_else(Vec::new, |id| id.0.to_vec()),
        };
        body.encode_to_vec()
    }

    /// Reads the content of the action.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: ForwardBody = decode_canonical(bytes)?;
        let amount = match (body.amount, body.currency.as_str()) {
            (0, "") => None,
            (units, code) => {
                let currency = Currency::parse(code).ok_or(invalid("currency"))?;
                Some(CardAmount::new(units, currency).ok_or(invalid("amount"))?)
            }
        };
        Ok(Self {
            token: token(&body.token)?,
            route: RouteName::parse(&body.route).map_err(|_| invalid("route"))?,
            amount,
            values: Digest::from_slice(&body.values).ok_or(invalid("values"))?,
            repeats: match body.repeats.as_slice() {
                [] => None,
                id => Some(RequestId::from_slice(id).ok_or(invalid("repeats"))?),
            },
        })
    }
}

impl ExportCall {
    pub const ACTION: ExactAction = ActionKind::Export.to_exact();

    pub fn new(recipient: RecipientName, rows_max: u32) -> Self {
        Self { recipient, rows_max }
    }

    /// The canonical content of the action.
    pub fn to_bytes(&self) -> Vec<u8> {
        ExportBody { recipient: self.recipient.to_string(), rows_max: self.rows_max }.encode_to_vec()
    }

    /// Reads the content of the action.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let body: ExportBody = decode_canonical(bytes)?;
        if !(1..=ROWS_MAX).contains(&body.rows_max) {
            return Err(invalid("rows_max"));
        }
        let recipient = RecipientName::parse(&body.recipient).map_err(|_| invalid("recipient"))?;
        Ok(Self { recipient, rows_max: body.rows_max })
    }
}

/// Binds a forward's intent to its subject and values. The fields are the salt, the subject (empty if there is none),
/// and then each name and its value, in ascending order of the names' bytes.
pub fn values_commitment(
    salt: &[u8; SALT_BYTES],
    subject: Option<&Subject>,
    values: &BTreeMap<String, String>,
) -> Digest {
    let subject = subject.map_or("", Subject::as_str);
    let hash = TaggedHash::new("tally/v1/forward-values").field(salt).field(subject.as_bytes());
    values.iter().fold(hash, |hash, (name, value)| hash.field(name.as_bytes()).field(value.as_bytes())).finish()
}

/// Binds a deletion's intent to one batch of expired card tokens, in place of a subject.
pub fn purge_commitment(after: &str, dry_run: bool) -> Digest {
    TaggedHash::new("tally/v1/purge").field(after.as_bytes()).field(&[u8::from(dry_run)]).finish()
}

/// The idempotency key that a processor receives for a request: its ID, written as a UUID.
pub fn idempotency_key(request: RequestId) -> String {
    let mut key = request.to_string();
    for position in [20, 16, 12, 8] {
        key.insert(position, '-');
    }
    key
}

fn invalid(field: &'static str) -> BadIntent {
    BadIntent::Field { field }
}

fn token(text: &str) -> Result<CardToken, BadIntent> {
    CardToken::parse(text).map_err(|_| invalid("token"))
}
