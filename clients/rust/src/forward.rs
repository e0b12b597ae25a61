//! Forwards: the home node inserts a stored card into a route's request, and sends it to a payment processor at most
//! once.

use crate::client::Client;
use crate::error::ClientError;
use crate::liveness::ProbeTimeouts;
use crate::params::{CARD_NUMBER_HINT, RequestParams, SignedIntent, new_request_id};
use crate::profile::Profile;
use crate::response::{BadField, DoneBy, RequestInfo, RequestState, done_by};
use crate::timeouts::Timeouts;
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::token::{CardAmount, CardToken};
use tally_domain::{KeyName, Purpose, Reason, RequestId, RouteName, Subject, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::forward_service_client::ForwardServiceClient;
use tally_tokenization::actions::{ForwardCall, values_commitment};
use tally_tokenization::call::SALT_BYTES;
use tally_tokenization::plaintext::contains_pan;

/// An attempt must outlast the node's: 10 seconds to connect, and up to 60 for the processor's response.
const FORWARD: Timeouts = Timeouts::new(90, 120, ProbeTimeouts::LONG);

/// A card token, a route and the values for it.
#[derive(Clone)]
#[must_use]
pub struct Forward {
    domain: KeyName,
    token: CardToken,
    route: RouteName,
    amount: Option<CardAmount>,
    subject: Option<Subject>,
    values: BTreeMap<String, String>,
    repeats: Option<RequestId>,
    skips_repeats_check: bool,
    first_attempt_at: Option<UnixMillis>,
}

/// A forward with its signed intent. Sending it again never charges the card again.
#[derive(Clone)]
pub struct SignedForward {
    intent: SignedIntent,
    salt: [u8; SALT_BYTES],
    forward: Forward,
}

/// A processor's response, reduced to the fields that the route lists.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Forwarded {
    /// The HTTP status. A status of 500 or above does not show whether the card was charged.
    pub status: u16,
    /// The listed fields that the response has, as text.
    pub fields: BTreeMap<String, String>,
    /// The names of the fields that the node left out, because they contained card data or were too long.
    pub withheld: Vec<String>,
    /// Why the node could not read the response's body, if it could not.
    pub unreadable: Option<String>,
    /// The idempotency key that the processor received.
    pub idempotency_key: String,
    /// Whether the request contained the CVV. Nodes of 0.4.0 and earlier do not say.
    pub cvv_sent: Option<bool>,
    /// The rule and the home node.
    #[serde(skip)]
    pub by: DoneBy,
}

impl Forward {
    /// Sends the card behind `token` through a route of the active bundle.
    pub fn new(domain: KeyName, token: CardToken, route: RouteName) -> Self {
        Self {
            domain,
            token,
            route,
            amount: None,
            subject: None,
            values: BTreeMap::new(),
            repeats: None,
            skips_repeats_check: false,
            first_attempt_at: None,
        }
    }

    /// Sets the amount, which rules and limits see.
    pub fn amount(self, amount: CardAmount) -> Self {
        Self { amount: Some(amount), ..self }
    }

    /// Names the cardholder. The node refuses the forward unless the card is stored with this subject.
    pub fn subject(self, subject: Subject) -> Self {
        Self { subject: Some(subject), ..self }
    }

    /// Sets one of the route's parameters. The value does not enter the audit log.
    pub fn value(mut self, name: impl Into<String>, text: impl Into<String>) -> Self {
        self.values.insert(name.into(), text.into());
        self
    }

    /// Gives the processor the idempotency key of an earlier request, whose outcome is unknown. A processor that
    /// still knows the key returns its first response. The node counts this as a new forward.
    ///
    /// `earlier` must be a forward that the home node has sent, with the same card token, route, amount and currency.
    /// If a repetition is in doubt too, name the first request again.
    pub fn repeats(self, earlier: RequestId) -> Self {
        Self { repeats: Some(earlier), ..self }
    }

    /// Accepts the ID in [`Forward::repeats`] without comparing it with the home node's records, for use after a
    /// restore has lost them. **A wrong ID then charges the card again.**
    pub fn skip_repeats_check(self) -> Self {
        Self { skips_repeats_check: true, ..self }
    }

    /// Names the time at which the request ID was first used, and dates the intent to it. A restored home node can then
    /// tell a retry from a new forward. Store the time with the ID, and pass it to [`Client::cancel_forward`] too.
    pub fn first_attempt_at(self, at: UnixMillis) -> Self {
        Self { first_attempt_at: Some(at), ..self }
    }

    /// The parameters of the intent with this request ID. Use them to add a note or a validity period, sign them, and
    /// pass the intent to [`Forward::with_intent`].
    ///
    /// The commitment's salt is derived from the intent key. Anyone who has that key and the audit log can confirm a
    /// guess of the subject and the values, so never put card data into them.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the subject looks like a card number, or the profile has no intent key.
    pub fn params(&self, profile: &Profile, id: RequestId) -> Result<RequestParams, ClientError> {
        if self.subject.as_ref().is_some_and(|subject| contains_pan(subject.as_str().as_bytes())) {
            return Err(ClientError::Order { field: "subject", want: CARD_NUMBER_HINT });
        }
        let values = values_commitment(&salt(profile, id)?, self.subject.as_ref(), &self.values);
        let mut call = ForwardCall::new(self.token.clone(), self.route.clone(), self.amount, values);
        call.repeats = self.repeats;
        let params = RequestParams::exact(ForwardCall::ACTION, self.domain.clone(), Purpose::Tokenize, call.to_bytes());
        Ok(self.first_attempt_at.into_iter().fold(params.request_id(id), RequestParams::issued_at))
    }

    /// Pairs the forward with an intent that was signed from [`Forward::params`], now or before a restart.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the profile has no intent key.
    pub fn with_intent(self, profile: &Profile, intent: SignedIntent) -> Result<SignedForward, ClientError> {
        Ok(SignedForward { salt: salt(profile, intent.request_id())?, intent, forward: self })
    }
}

/// Derives the commitment's salt from the intent key or retry secret. A program that has kept the intent can then repeat
/// the call after a restart.
fn salt(profile: &Profile, id: RequestId) -> Result<[u8; SALT_BYTES], ClientError> {
    let input = TaggedHash::new("tally/v1/forward-salt-for").field(&id.0).finish();
    let secret = profile.intent_key()?.secret_for(input)?;
    Ok(TaggedHash::new("tally/v1/forward-salt").field(secret.expose()).finish().0)
}

impl SignedForward {
    /// The signed intent.
    pub fn intent(&self) -> &SignedIntent {
        &self.intent
    }
}

impl Client {
    /// Signs a forward under a new request ID.
    ///
    /// # Errors
    /// As [`Forward::params`].
    pub fn sign_forward(&self, forward: Forward) -> Result<SignedForward, ClientError> {
        let intent = self.sign_intent(forward.params(self.profile(), new_request_id()?)?)?;
        forward.with_intent(self.profile(), intent)
    }

    /// Sends a forward, and returns the processor's response. A declined card is a response too. Repeating the call
    /// returns the same response, and sends nothing.
    ///
    /// # Errors
    /// [`ClientError`]. After `FORWARD_IN_DOUBT`, only the processor knows the outcome. After an error that
    /// [is transient](ClientError::is_transient), repeat the call to learn it. [`ClientError::Order`] or
    /// `ROUTE_VALUE_INVALID` if [`Forward::repeats`] names a wrong request.
    ///
    /// # Examples
    /// ```
    /// use tally_client::forward::Forward;
    /// use tally_domain::facts::currency::Currency;
    /// use tally_domain::token::{CardAmount, CardToken};
    ///
    /// # async fn example(client: tally_client::Client, token: CardToken)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let amount = Currency::parse("EUR").and_then(|euro| CardAmount::new(1250, euro)).ok_or("invalid amount")?;
    /// let charge = Forward::new("cards".parse()?, token, "adyen-pay".parse()?)
    ///     .amount(amount)
    ///     .subject("customer-17".parse()?)
    ///     .value("reference", "order-1001");
    /// let response = client.forward(&client.sign_forward(charge)?).await?;
    /// let result = response.fields.get("result");
    /// # Ok(()) }
    /// ```
    pub async fn forward(&self, signed: &SignedForward) -> Result<Forwarded, ClientError> {
        let SignedForward { intent, salt, forward } = signed;
        let repeats_check = match forward.repeats {
            None => v1::RepeatsCheck::Unspecified,
            Some(_) if forward.skips_repeats_check => v1::RepeatsCheck::Skipped,
            Some(earlier) => {
                self.check_repeats(&forward.domain, earlier, intent.request_id()).await?;
                v1::RepeatsCheck::Required
            }
        };
        let values = forward.values.clone().into_iter().map(|(name, value)| v1::ForwardValue { name, value });
        let request = v1::ForwardRequest {
            intent: Some(intent.to_wire()),
            salt: salt.to_vec(),
            subject: forward.subject.as_ref().map(ToString::to_string).unwrap_or_default(),
            values: values.collect(),
            repeats_check: repeats_check.into(),
            first_attempt_at_ms: forward.first_attempt_at.map(|at| at.0),
        };
        let send = |c, r: v1::ForwardRequest| async move { ForwardServiceClient::new(c).forward(r).await };
        let (client, _lane) = self.for_slow_call()?;
        let outcome = client.call_home(&forward.domain, FORWARD, request.clone(), send, forwarded).await;

        // A node of 0.4.0 answers these from its own store, even if the home node has sent the forward.
        if let Err(ClientError::Refused(refused)) = &outcome
            && matches!(refused.reason, Reason::Cancelled | Reason::Rejected | Reason::Expired)
        {
            let home = client.find_home(&forward.domain).await?;
            if home.endpoints().all(|endpoint| endpoint != refused.endpoint) {
                return home.call(FORWARD, request, send, forwarded).await;
            }
        }
        outcome
    }

    /// Nodes of 0.3.0 ignore `repeats_check`, so the client checks as much as a lookup shows.
    async fn check_repeats(&self, domain: &KeyName, earlier: RequestId, own: RequestId) -> Result<(), ClientError> {
        if self.completed(earlier).await?.is_some_and(|sent| sent.action == "forward" && sent.key == *domain) {
            return Ok(());
        }
        // Once this forward is sent, the call only fetches its outcome, which an error here would hide.
        if self.completed(own).await?.is_some() {
            return Ok(());
        }
        let want = "it must name a forward that was sent in this token domain, and is not archived. Compare the ID \
                    with your records, and skip this check only if a restore has lost that forward";
        Err(ClientError::Order { field: "repeats", want })
    }

    async fn completed(&self, id: RequestId) -> Result<Option<RequestInfo>, ClientError> {
        // Boxed, so that ordinary forwards do not carry the lookup's large future.
        match Box::pin(self.find_request(id)).await {
            Ok(found) => Ok(matches!(found.state, RequestState::Completed(_)).then_some(found)),
            Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::RequestNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn forwarded(response: v1::ForwardResponse) -> Result<Forwarded, BadField> {
    Ok(Forwarded {
        status: response.status.try_into().map_err(|_| BadField("status"))?,
        fields: response.fields.into_iter().map(|field| (field.name, field.value)).collect(),
        withheld: response.withheld,
        unreadable: Some(response.unreadable).filter(|cause| !cause.is_empty()),
        idempotency_key: response.idempotency_key,
        cvv_sent: response.cvv_sent,
        by: done_by(response.rule, &response.home)?,
    })
}
