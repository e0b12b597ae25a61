//! The calls that store, reveal or forward a card number.

use super::Outcome;
use super::body::{Body, invalid_member, must_be, required};
use super::call::{Call, IdempotencyKey};
use crate::problem::Problem;
use serde_json::json;
use tally_cli_support::output::merge;
use tally_client::cards::{CardDetails, CardExpiry};
use tally_client::forward::Forward;
use tally_client::{BoundCard, RequestParams};
use tally_domain::token::{CardAmount, CardToken};
use tally_domain::{Currency, RequestId, RouteName, SecretBytes, Subject};
use tally_tokenization::Call as TokenCall;
use tally_tokenization::pan::{DIGITS_MAX, DIGITS_MIN, Form, HIDDEN_MIN, Pan};
use zeroize::Zeroizing;

/// The details of a card in a body. A retry builds its intent again, and [`CardDetails`] cannot be cloned.
pub(super) struct DetailMembers {
    holder: Option<Zeroizing<String>>,
    transaction_id: Option<Zeroizing<String>>,
    transaction_link_id: Option<Zeroizing<String>>,
    cvv: Option<Zeroizing<String>>,
}

impl DetailMembers {
    /// Leaves `expiry` to the caller, because only an update may give an empty one.
    pub(super) fn read(body: &mut Body) -> Result<Self, Problem> {
        Ok(Self {
            holder: body.text("holder")?,
            transaction_id: body.text("transaction_id")?,
            transaction_link_id: body.text("transaction_link_id")?,
            cvv: body.text("cvv")?,
        })
    }

    pub(super) fn with_expiry(&self, expiry: Option<String>) -> CardDetails {
        let mut details = CardDetails::new();
        details.expiry = expiry;
        details.holder.clone_from(&self.holder);
        details.transaction_id.clone_from(&self.transaction_id);
        details.transaction_link_id.clone_from(&self.transaction_link_id);
        self.cvv.iter().fold(details, |details, cvv| details.cvv(cvv.as_bytes()))
    }
}

pub(super) async fn tokenize(call: &Call<'_>, mut body: Body) -> Outcome {
    let number = required(body.parsed("number", |text| Pan::parse(text.as_bytes()))?, "number")?;
    let subject = subject(&mut body, "subject")?;
    let expiry = body.parsed("expiry", CardExpiry::parse)?;
    let members = DetailMembers::read(&mut body)?;
    body.finish()?;
    call.run(
        |stamp| {
            let details = members.with_expiry(expiry.map(|date| date.to_string()));
            // A salt from the intent key would survive a restart, but would let the key's holder guess the card.
            let card = BoundCard::with_details(SecretBytes::new(number.expose().to_vec()), subject.clone(), details)?;
            let card = card.with_salt(*stamp.salt);
            Ok((RequestParams::tokens(call.name.clone(), "", TokenCall::Tokenize { card: card.commitment() }), card))
        },
        async |client, intent, card| client.tokenize(intent, card).await,
        |_, card| {
            if card.token.as_str().as_bytes().windows(number.expose().len()).any(|part| part == number.expose()) {
                return Err(Problem::wrong_answer("the card token contains the card number"));
            }
            Ok(json!({ "rule": card.by.rule, "token": card.token.as_str(), "created": card.created }))
        },
    )
    .await
}

pub(super) async fn reveal(call: &Call<'_>, mut body: Body) -> Outcome {
    let token = required(body.parsed("token", CardToken::parse)?, "token")?;
    let form = body.parsed("form", |text| Form::parse(text).ok_or("expected masked, bin-last4 or full"))?;
    let form = form.unwrap_or(Form::Masked);
    let purpose = required(body.text("purpose")?, "purpose")?;
    body.finish()?;
    let params = RequestParams::tokens(call.name.clone(), &purpose, TokenCall::Reveal { token, form });
    call.run(
        |_| Ok((params.clone(), ())),
        async |client, intent, ()| client.reveal_card(intent).await,
        |_, card| {
            let number = std::str::from_utf8(card.number.value.expose()).ok().filter(|number| has_form(number, form));
            let number = number.ok_or_else(|| Problem::wrong_answer("the card number is not in the requested form"))?;
            let details = Some(&card.details).filter(|_| form == Form::Full);
            Ok(json!({
                "rule": card.number.by.rule, "number": number,
                "expiry": details.and_then(|details| details.expiry.as_deref()),
                "holder": details.and_then(|details| Some(details.holder.as_ref()?.as_str())),
                "transaction_id": details.and_then(|details| details.transaction_id.as_deref()),
                "transaction_link_id": details.and_then(|details| details.transaction_link_id.as_deref()),
            }))
        },
    )
    .await
}

fn has_form(number: &str, form: Form) -> bool {
    let digits = number.bytes().filter(u8::is_ascii_digit).count();
    let hidden = number.matches('*').count();
    let is_complete =
        digits + hidden == number.len() && (DIGITS_MIN.into()..=DIGITS_MAX.into()).contains(&number.len());
    is_complete
        && match form {
            Form::Full => Pan::parse(number.as_bytes()).is_ok(),
            Form::Masked => digits == 4,
            Form::BinLast4 => hidden >= HIDDEN_MIN,
        }
}

pub(super) async fn forward(call: &mut Call<'_>, mut body: Body) -> Outcome {
    call.first_attempt_at = body.time("first_attempt_at")?;
    let forward = read_forward(call, body)?;
    if matches!(call.idempotency_key, IdempotencyKey::Generated(_)) {
        return Err(Problem::invalid("a forward needs an Idempotency-Key header, so that a retry cannot charge twice"));
    }
    call.run(
        |_| Ok((forward.params(call.agent.client.profile(), call.id)?, ())),
        async |client, intent, ()| {
            client.forward(&forward.clone().with_intent(client.profile(), intent.clone())?).await
        },
        |_, response| Ok(merge(json!({ "rule": response.by.rule }), json!(response))),
    )
    .await
}

fn read_forward(call: &Call<'_>, mut body: Body) -> Result<Forward, Problem> {
    let token = required(body.parsed("token", CardToken::parse)?, "token")?;
    let route = required(body.parsed("route", RouteName::parse)?, "route")?;
    let currency =
        body.parsed("currency", |code| Currency::parse(code).ok_or("expected an ISO 4217 code, such as EUR"))?;
    let amount = match (body.integer("amount_minor", 0..=u64::MAX)?, currency) {
        (Some(units), Some(currency)) => {
            Some(CardAmount::new(units, currency).ok_or_else(|| must_be("amount_minor", "at most 12 digits long"))?)
        }
        (None, None) => None,
        _ => return Err(Problem::invalid("give `amount_minor` and `currency` together")),
    };
    let repeats = body.parsed("repeats", |id| RequestId::parse(id).ok_or("expected a request ID"))?;
    let forward = amount.into_iter().fold(Forward::new(call.name.clone(), token, route), Forward::amount);
    let forward = subject(&mut body, "subject")?.into_iter().fold(forward, Forward::subject);
    let forward = repeats.into_iter().fold(forward, Forward::repeats);
    let forward = call.first_attempt_at.into_iter().fold(forward, Forward::first_attempt_at);
    let forward = match body.boolean("skip_repeats_check")? {
        Some(true) if repeats.is_none() => return Err(Problem::invalid("`skip_repeats_check` needs `repeats`")),
        Some(true) => forward.skip_repeats_check(),
        Some(false) | None => forward,
    };
    let forward = body.pairs("values")?.into_iter().fold(forward, |forward, (name, text)| forward.value(name, text));
    body.finish()?;
    Ok(forward)
}

/// Does not pass on the parser's error, because that quotes the subject, which is personal data.
pub(super) fn subject(body: &mut Body, member: &str) -> Result<Option<Subject>, Problem> {
    let invalid = |_| invalid_member(member, "expected 1 to 64 letters, digits, `.`, `_` or `-`");
    body.text(member)?.map(|text| Subject::parse(&text).map_err(invalid)).transpose()
}
