//! The calls that show, list, update and delete stored cards. None of them handles a card number.

use super::Outcome;
use super::body::{Body, required};
use super::call::Call;
use super::cards::{DetailMembers, subject};
use crate::problem::Problem;
use serde_json::{Value, json};
use tally_cli_support::output::merge;
use tally_client::cards::{CardInfo, CardUpdate, PAGE_TOKENS_MAX, TokenListing};
use tally_client::{BoundCard, RequestParams};
use tally_domain::token::CardToken;
use tally_domain::{SecretBytes, Subject};
use tally_tokenization::Call as TokenCall;

pub(super) async fn show(call: &Call<'_>, mut body: Body) -> Outcome {
    let token = required(body.parsed("token", CardToken::parse)?, "token")?;
    body.finish()?;
    call.run(
        |_| Ok((RequestParams::tokens(call.name.clone(), "", TokenCall::Show { token: token.clone() }), ())),
        async |client, intent, ()| client.card(intent).await,
        |_, card| Ok(merge(json!({ "rule": card.by.rule }), describe(&card))),
    )
    .await
}

pub(super) async fn list(call: &Call<'_>, mut body: Body) -> Outcome {
    let subject = required(subject(&mut body, "subject")?, "subject")?;
    let after = body.parsed("after", CardToken::parse)?;
    let limit = body.small_integer("limit", 1..=PAGE_TOKENS_MAX)?.unwrap_or(PAGE_TOKENS_MAX);
    body.finish()?;
    call.run(
        |stamp| {
            let listing = TokenListing::new(subject.clone(), after.clone(), limit)?.with_salt(*stamp.salt);
            Ok((listing.params(call.name.clone()), listing))
        },
        async |client, intent, listing| client.list_tokens(intent, listing).await,
        |_, page| {
            let tokens: Vec<_> = page.cards.iter().map(describe).collect();
            Ok(json!({ "rule": page.by.rule, "tokens": tokens, "next": page.next.as_ref().map(CardToken::as_str) }))
        },
    )
    .await
}

fn describe(card: &CardInfo) -> Value {
    let expiry = card.card_expiry.map(|date| date.to_string());
    let details =
        json!({ "card_expiry": expiry, "has_transaction_id": card.has_transaction_id, "revision": card.revision });
    merge(json!(card.token), details)
}

pub(super) async fn update(call: &Call<'_>, mut body: Body) -> Outcome {
    let token = required(body.parsed("token", CardToken::parse)?, "token")?;
    // If the agent looked the revision up, a retry would find the next one, and so be another request.
    let revision = required(body.small_integer("revision", 0..=u32::MAX)?, "revision")?;
    let subject = subject(&mut body, "subject")?;
    let expiry = body.text("expiry")?;
    let members = DetailMembers::read(&mut body)?;
    body.finish()?;
    call.run(
        |stamp| {
            let details = members.with_expiry(expiry.as_deref().cloned());
            let update = CardUpdate::new(token.clone(), revision, subject.clone(), details)?.with_salt(*stamp.salt);
            Ok((update.params(call.name.clone()), update))
        },
        async |client, intent, update| client.update_card(intent, update).await,
        |_, updated| Ok(json!({ "rule": updated.by.rule, "revision": updated.revision })),
    )
    .await
}

enum Deletion {
    One(CardToken),
    AllOf(Subject),
}

pub(super) async fn delete(call: &Call<'_>, mut body: Body) -> Outcome {
    let token = body.parsed("token", CardToken::parse)?;
    // Other calls take `token` with `subject`. Such a body, with a token that is null by mistake, must delete nothing.
    let deletion = match (token, subject(&mut body, "all_of_subject")?) {
        (Some(token), None) => Deletion::One(token),
        (None, Some(subject)) => Deletion::AllOf(subject),
        _ => return Err(Problem::invalid("give either `token` or `all_of_subject`")),
    };
    body.finish()?;
    let params = |deletion| RequestParams::tokens(call.name.clone(), "", deletion);
    call.run(
        |stamp| match &deletion {
            Deletion::One(token) => Ok((params(TokenCall::Delete { token: token.clone() }), None)),
            Deletion::AllOf(subject) => {
                let no_number = SecretBytes::new(Vec::new());
                let bound = BoundCard::with_random_salt(no_number, Some(subject.clone()))?.with_salt(*stamp.salt);
                Ok((params(TokenCall::DeleteSubject { subject: bound.commitment() }), Some(bound)))
            }
        },
        async |client, intent, bound: &Option<BoundCard>| client.delete_token(intent, bound.as_ref()).await,
        |_, result| Ok(json!({ "rule": result.by.rule, "deleted": result.deleted })),
    )
    .await
}
