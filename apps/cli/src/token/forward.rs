//! `tally token forward`: sends a stored card to a payment processor.

use super::{Common, render, request_id_or_new};
use crate::intents::IntentStore;
use serde_json::json;
use std::collections::BTreeSet;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_client::forward::Forwarded;
use tally_client::{Client, ClientError, Exit};
use tally_domain::decimal::parse_units;
use tally_domain::facts::currency::Currency;
use tally_domain::token::{CardAmount, CardToken};
use tally_domain::{RequestId, RouteName, Subject};

/// `tally token forward`
#[derive(Debug, clap::Args)]
pub struct Forward {
    /// The card token.
    token: CardToken,
    #[command(flatten)]
    common: Common,
    /// The name of a route in the policy bundle's routes.toml.
    #[arg(long)]
    route: RouteName,
    /// The amount in the currency's main unit, such as 12.50.
    #[arg(long, requires = "currency")]
    amount: Option<String>,
    /// The currency's ISO 4217 code, such as EUR.
    #[arg(long, requires = "amount", value_parser = currency, value_name = "CODE")]
    currency: Option<Currency>,
    /// The subject (cardholder) that the card is stored with. Required if the card has one.
    #[arg(long)]
    subject: Option<Subject>,
    /// A value for one of the route's parameters. May be repeated.
    #[arg(long = "value", value_name = "NAME=TEXT")]
    values: Vec<String>,
    /// Give the processor the idempotency key of this earlier request, whose outcome is unknown.
    ///
    /// It must be a forward that the home node has sent, with the same card token, route, amount and currency.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    repeats: Option<RequestId>,
    /// Do not compare --repeats with the home node's records. A wrong ID then charges the card again.
    ///
    /// Use this after a restore has lost the earlier forward.
    #[arg(long, requires = "repeats")]
    skip_repeats_check: bool,
    /// The validity period of the request, such as 30m or 8h. Defaults to 5m.
    ///
    /// Any approvals must arrive within this period. The maximum is 24h, or 10m for a request that needs no approval.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    valid_for: Option<u64>,
}

impl Forward {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let mut forward = tally_client::forward::Forward::new(domain.clone(), self.token, self.route);
        if let Some((text, currency)) = self.amount.zip(self.currency) {
            forward = forward.amount(amount(&text, currency)?);
        }
        if let Some(subject) = self.subject {
            forward = forward.subject(subject);
        }
        if let Some(earlier) = self.repeats {
            forward = forward.repeats(earlier);
        }
        if self.skip_repeats_check {
            forward = forward.skip_repeats_check();
        }
        let mut names = BTreeSet::new();
        for pair in &self.values {
            let pair = pair.split_once('=').filter(|(name, _)| names.insert(*name));
            let (name, text) = pair.ok_or(UsageError("write each --value as NAME=TEXT, and each name once".into()))?;
            forward = forward.value(name, text);
        }
        let id = request_id_or_new(client, request_id)?;
        let mut params = forward.params(client.profile(), id)?.note(&note);
        if let Some(ms) = self.valid_for {
            params = params.valid_for(ms);
        }
        let is_first_run = store.find(client, id)?.is_none();
        // The intent is always kept, so that the command can be repeated to read the response again.
        let prepared = store.prepare(client, params, Some(id))?;
        let signed = forward.with_intent(client.profile(), prepared.intent.clone())?;
        // After Ctrl-C, the user needs the ID to learn the outcome.
        let progress = Progress::start(&format!("forwarding request {id}"), None);
        let outcome = client.forward(&signed).await;
        drop(progress);
        if is_first_run && matches!(outcome, Err(ClientError::Order { .. })) {
            store.discard(id)?;
        }
        let response = store.finish(&prepared, outcome)?;
        let is_success = (200..300).contains(&response.status) && response.unreadable.is_none();
        let exit = if is_success { Exit::Done } else { Exit::Other };
        Ok(render(&domain, &id, &response.by, lines(&response), json!(response)).exit_with(exit))
    }
}

fn lines(response: &Forwarded) -> Vec<String> {
    let mut lines = vec![field("HTTP status", response.status)];
    lines.extend(response.fields.iter().map(|(name, value)| field(name, value)));
    lines.extend(response.withheld.iter().map(|name| field(name, "(withheld: it has card data, or is too long)")));
    lines.extend(response.cvv_sent.map(|is_sent| field("CVV sent", if is_sent { "yes" } else { "no" })));
    lines.extend(response.unreadable.iter().map(|cause| field("unreadable body", cause)));
    if response.unreadable.is_some() {
        lines.push(field("warning", "sent, and the card may have been charged; ask the processor"));
    } else if response.status >= 500 {
        lines.push(field("warning", "this status does not show whether the card was charged; ask the processor"));
    }
    lines
}

fn currency(code: &str) -> Result<Currency, &'static str> {
    Currency::parse(&code.to_ascii_uppercase()).ok_or("use the ISO 4217 code of a currency, such as EUR")
}

fn amount(text: &str, currency: Currency) -> Result<CardAmount, UsageError> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let places = usize::from(currency.decimals());
    // `1.000` could mean a thousand, so even zeros may not exceed the currency's decimal places.
    let units = parse_units(whole, fraction, places).filter(|_| !whole.is_empty() && fraction.len() <= places);
    units.and_then(|units| CardAmount::new(units, currency)).ok_or_else(|| {
        UsageError(format!(
            "--amount must have at most 12 digits, with a point before at most {places} decimal places for \
             {currency}, and no other separators"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_follow_the_currency_and_ambiguous_ones_are_refused() {
        let units = |text, code| amount(text, currency(code).unwrap()).ok().map(|amount| amount.minor_units);
        for (text, code, expected) in
            [("12.5", "eur", 1250), ("0", "EUR", 0), ("1200", "JPY", 1200), ("1.234", "KWD", 1234)]
        {
            assert_eq!(units(text, code), Some(expected), "{text} {code}");
        }
        for text in ["", ".5", "12,50", "1.000", "1,000.00", "-1", "+1", "1e3", "12.505", "10000000000"] {
            assert_eq!(units(text, "EUR"), None, "{text}");
        }
        assert_eq!(units("1.0", "JPY"), None);
    }
}
