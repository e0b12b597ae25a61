//! Demo step: card tokenization.
//!
//! Shredding rotates the token domain's keys and destroys their old versions, so that the HSM can no longer decrypt a
//! deleted card.

use super::search;
use super::tour::{StepReport, Tour};
use anyhow::{bail, ensure};
use std::collections::BTreeSet;
use tally_cli_support::rotation::wait_for_rotations;
use tally_client::{BoundCard, Client, ClientError, RequestParams};
use tally_domain::token::{CardToken, Reuse, TokenDomain};
use tally_domain::{DomainName, KeyName, Reason, SecretBytes};
use tally_tokenization::pan::Form;
use tally_tokenization::spec::{Mode, Reversibility};
use tally_tokenization::{Call, DomainChange, DomainSpec, Format, RotatedKey};

/// A card network's test PAN.
pub const CARD: &str = "4242424242424242";

/// Tokenizes a card, searches for it, reveals it, and checks two refused reveals. Then rotates the data key, shreds the
/// card, and checks that no file contains the PAN.
pub async fn run(tour: &Tour) -> StepReport {
    let dir = tour.dir.clone();
    let client = tour.client()?;
    let (domain, home, rule) = create_domain(client).await?;
    let mut lines = vec![format!("cards: token domain in the HSM of {home}, hybrid, by rule {rule}")];

    let card_token = tokenize(client, &domain).await?;
    lines.push(format!("a card ending in 4242: {}", card_token.as_str()));
    let card = bind_card()?;
    let search = RequestParams::tokens(domain.clone(), "", Call::Search { card: card.commitment() });
    let found = client.search(&client.sign_intent(search)?, &card).await?;
    ensure!(found.tokens == [card_token.clone()], "the card's token was not found");
    let masked = reveal(client, &domain, &card_token, Form::Masked, "support").await?;
    let full = reveal(client, &domain, &card_token, Form::Full, "refund").await?;
    ensure!(masked == "************4242" && full == CARD, "the revealed card number differs from the tokenized one");
    lines.push(format!("found by its number; revealed as {masked} for support, and in full for a refund"));
    let no_purpose_reason = refusal(reveal(client, &domain, &card_token, Form::Full, "").await)?;
    let wrong_purpose_reason = refusal(reveal(client, &domain, &card_token, Form::Full, "support").await)?;
    ensure!(
        (no_purpose_reason, wrong_purpose_reason) == (Reason::PurposeRequired, Reason::PolicyDenied),
        "{no_purpose_reason:?} {wrong_purpose_reason:?}"
    );
    lines.push(format!(
        "without a purpose: {}; in full for support: {}",
        no_purpose_reason.as_str(),
        wrong_purpose_reason.as_str()
    ));

    change_domain(client, &domain, DomainChange::Rotate(RotatedKey::Data)).await?;
    wait_for_rotations(client, &domain, false).await?;
    ensure!(
        reveal(client, &domain, &card_token, Form::Full, "refund").await? == CARD,
        "the revealed card number is wrong"
    );
    ensure!(tokenize(client, &domain).await? == card_token, "the card token has changed");
    lines.push("the data key was rotated: the card token and the card number are unchanged".into());

    let delete = RequestParams::tokens(domain.clone(), "", Call::Delete { token: card_token.clone() });
    client.delete_token(&client.sign_intent(delete)?, None).await?;
    change_domain(client, &domain, DomainChange::Shred).await?;
    let shredded_domain = wait_for_rotations(client, &domain, true).await?;
    let destroyed = shredded_domain.keys.iter().filter(|key| key.state == "destroyed").count();
    let deleted_reason = refusal(reveal(client, &domain, &card_token, Form::Full, "refund").await)?;
    ensure!(deleted_reason == Reason::TokenShredded, "{deleted_reason:?}");
    lines.push(format!("deleted and shredded: {}, {destroyed} old keys destroyed", deleted_reason.as_str()));

    let files = search::files(&dir)?;
    let (pages, counted) = search::metrics(&dir).await?;
    ensure!(counted, "no node's metrics count the Tokenize call");
    lines.push(format!("{files} files and {pages} pages of metrics searched for the card number: 0 hits"));
    Ok(lines)
}

pub async fn create_domain(client: &Client) -> anyhow::Result<(KeyName, String, String)> {
    let home = client.node().await?.node;
    let spec = DomainSpec {
        domain: TokenDomain { tenant: client.profile().tenant.clone(), name: DomainName::parse("cards")? },
        home,
        format: Format::Opaque,
        reuse: Reuse::PerDomain,
        keeping: Reversibility::Reversible { mode: Mode::Hybrid, uses: None },
        life_s: None,
        brands: BTreeSet::new(),
    };
    let (domain, rule) =
        client.create_domain(&client.sign_intent(RequestParams::create_domain(&spec)?.note("demo"))?).await?;
    ensure!(domain.state == "active", "the domain is {}", domain.state);
    Ok((domain.name, domain.home.to_string(), rule))
}

fn bind_card() -> anyhow::Result<BoundCard> {
    Ok(BoundCard::with_random_salt(SecretBytes::new(CARD.as_bytes().to_vec()), None)?)
}

pub async fn tokenize(client: &Client, domain: &KeyName) -> anyhow::Result<CardToken> {
    let card = bind_card()?;
    let params = RequestParams::tokens(domain.clone(), "", Call::Tokenize { card: card.commitment() });
    Ok(client.tokenize(&client.sign_intent(params)?, &card).await?.token)
}

pub async fn reveal(
    client: &Client,
    domain: &KeyName,
    token: &CardToken,
    form: Form,
    purpose: &str,
) -> Result<String, ClientError> {
    let params = RequestParams::tokens(domain.clone(), purpose, Call::Reveal { token: token.clone(), form });
    let revealed = client.reveal(&client.sign_intent(params)?).await?;
    Ok(String::from_utf8_lossy(revealed.value.expose()).into_owned())
}

async fn change_domain(client: &Client, domain: &KeyName, change: DomainChange) -> anyhow::Result<()> {
    client
        .change_domain(&client.sign_intent(RequestParams::change_domain(domain.clone(), change).note("demo"))?)
        .await?;
    Ok(())
}

fn refusal(outcome: Result<String, ClientError>) -> anyhow::Result<Reason> {
    match outcome {
        Err(ClientError::Refused(refused)) => Ok(refused.reason),
        Err(other) => Err(other.into()),
        Ok(_) => bail!("a reveal that must be refused succeeded"),
    }
}
