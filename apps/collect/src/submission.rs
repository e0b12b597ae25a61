//! The body of a `POST`, and its checks.
//!
//! A ticket is used up once the home node has seen a request for it, even a refused one. Every mistake that a customer
//! can correct must therefore be found here, with the node's own rules.

use crate::config::Shop;
use crate::failure::Failure;
use crate::origin::Origin;
use serde::Deserialize;
use tally_client::cards::{CardDetails, CardExpiry};
use tally_client::ticket::{BadTicket, Requirement, Ticket};
use tally_domain::UnixMillis;
use tally_tokenization::Pan;
use tally_tokenization::card::CardRecord;
use zeroize::Zeroizing;

/// The nonce has 128 bits, so that nobody can guess the salt that is derived from it.
const NONCE_DIGITS: usize = 32;

/// A card is accepted until its last month has ended in the westernmost time zone.
const TIME_ZONE_MAX_MS: u64 = 12 * 3_600_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    ticket: String,
    nonce: Secret,
    /// Whether the redirect page is posting.
    #[serde(default)]
    redirect: bool,
    number: Option<Secret>,
    expiry: Option<Secret>,
    cvv: Option<Secret>,
    holder: Option<Secret>,
}

#[derive(Deserialize)]
#[serde(from = "String")]
struct Secret(Zeroizing<String>);

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

/// What a ticket asks for.
#[derive(serde::Serialize)]
pub struct Fields {
    number: Requirement,
    expiry: Requirement,
    cvv: Requirement,
    holder: Requirement,
}

impl Fields {
    pub fn of(ticket: &Ticket, default_holder: Requirement) -> Self {
        let card = if ticket.token.is_some() { Requirement::None } else { Requirement::Required };
        let holder = if ticket.token.is_some() { Requirement::None } else { ticket.holder.unwrap_or(default_holder) };
        Self { number: card, expiry: card, cvv: ticket.cvv.unwrap_or(Requirement::Required), holder }
    }
}

/// A ticket, and valid values for the fields that it asks for.
pub struct Submission {
    pub ticket: Ticket,
    pub nonce: Zeroizing<String>,
    /// Absent, like the expiry date, if the ticket names a saved card.
    pub pan: Option<Pan>,
    pub expiry: Option<CardExpiry>,
    cvv: Option<Secret>,
    holder: Option<Secret>,
}

impl Submission {
    pub fn read(body: &[u8], url: &Origin, shop: &Shop, now: UnixMillis) -> Result<Self, Failure> {
        // The parser's own error would quote the body.
        let malformed =
            Failure::Request("the body must have the strings ticket and nonce, and the card's fields as strings");
        let Body { ticket, nonce: Secret(nonce), redirect, number, expiry, cvv, holder } =
            serde_json::from_slice(body).map_err(|_| malformed)?;
        let ticket = verify(&ticket, redirect, url, shop, now)?;
        if nonce.len() != NONCE_DIGITS || !nonce.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(Failure::Request("the nonce must be 32 random hexadecimal digits"));
        }
        let fields = Fields::of(&ticket, Requirement::Optional);
        let number = enforce(fields.number, number, Failure::Number)?;
        let pan = || number.as_ref().map(|text| Pan::parse(text.0.as_bytes()).map_err(|_| Failure::Number)).transpose();
        let copy = pan()?;
        let pan = pan()?;
        let read_expiry = |text: Secret| CardExpiry::parse(&text.0).ok().filter(|date| !has_passed(*date, now));
        let expiry = enforce(fields.expiry, expiry, Failure::Expiry)?;
        let expiry = expiry.map(|text| read_expiry(text).ok_or(Failure::Expiry)).transpose()?;
        let cvv = enforce(fields.cvv, cvv, Failure::Cvv)?;
        let holder = enforce(fields.holder, holder, Failure::Holder)?;
        let submission = Self { ticket, nonce, pan, expiry, cvv, holder };
        let checked = submission.details().check();
        let record = checked.and_then(|(change, _)| copy.map(|pan| CardRecord::new(pan, &change)).transpose());
        record.map_err(|bad| if bad.field == "cvv" { Failure::Cvv } else { Failure::Holder })?;
        Ok(submission)
    }

    pub fn details(&self) -> CardDetails {
        let details = self.expiry.into_iter().fold(self.cvv_alone(), CardDetails::expiry);
        self.holder.iter().fold(details, |details, name| details.holder(&name.0))
    }

    /// The details that a stored card receives.
    pub fn changes(&self) -> CardDetails {
        if self.ticket.keep_details { self.cvv_alone() } else { self.details() }
    }

    fn cvv_alone(&self) -> CardDetails {
        self.cvv.iter().fold(CardDetails::new(), |details, cvv| details.cvv(cvv.0.as_bytes()))
    }
}

/// A blank value counts as absent, because an empty name would remove the stored one.
fn enforce(requirement: Requirement, value: Option<Secret>, failure: Failure) -> Result<Option<Secret>, Failure> {
    match (requirement, value.filter(|text| !text.0.trim().is_empty())) {
        (Requirement::Required, None) | (Requirement::None, Some(_)) => Err(failure),
        (_, value) => Ok(value),
    }
}

/// Logs a shop's mistake. Use it only for a ticket with a valid signature, or anyone could fill the log.
pub fn mistaken(ticket: &Ticket, detail: &'static str) -> Failure {
    crate::log(format_args!("a ticket for {} is invalid: {detail}", ticket.audience));
    Failure::Ticket(detail)
}

pub fn verify(text: &str, redirect: bool, url: &Origin, shop: &Shop, now: UnixMillis) -> Result<Ticket, Failure> {
    let audience = format!("{}{}", url.as_str(), shop.path());
    let ticket = Ticket::verify(text, &shop.keys, &audience, now).map_err(|bad| match bad {
        BadTicket::Expired => Failure::TicketExpired,
        BadTicket::Signature => Failure::Ticket("none of the shop's `keys` has signed it"),
        BadTicket::Audience => Failure::Ticket("its audience must be the collector's `url` and /shops/NAME"),
        BadTicket::TooLong => Failure::Ticket("it expires in more than 30 minutes; check the clocks"),
        _ => Failure::Ticket("it is malformed"),
    })?;
    if !shop.domains.contains(&ticket.domain) {
        return Err(mistaken(&ticket, "its domain is not among the shop's `domains`"));
    }
    if ticket.return_url.as_ref().is_some_and(|url| !shop.origins.iter().any(|origin| origin.has_page(url))) {
        return Err(mistaken(&ticket, "its return URL is not a page of the shop's `origins`"));
    }
    if redirect && ticket.return_url.is_none() {
        return Err(mistaken(&ticket, "the redirect page needs a ticket with a return URL"));
    }
    let asks_for_holder = ticket.holder.is_some_and(|holder| holder != Requirement::None);
    if ticket.token.is_some() && (asks_for_holder || ticket.cvv.is_some_and(|cvv| cvv != Requirement::Required)) {
        return Err(mistaken(&ticket, "with a token, it must require the CVV and ask for no name"));
    }
    Ok(ticket)
}

fn has_passed(expiry: CardExpiry, now: UnixMillis) -> bool {
    let year = u64::from(expiry.year());
    let month = u64::from(expiry.month());
    let next_month = UnixMillis::of_day(year + month / 12, month % 12 + 1, 1);
    next_month.is_none_or(|end| end.plus(TIME_ZONE_MAX_MS) <= now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_is_valid_until_its_month_has_ended_everywhere() {
        for (expiry, end) in [("2030-12", "2031-01-01T12:00:00Z"), ("2030-02", "2030-03-01T12:00:00Z")] {
            let expiry = CardExpiry::parse(expiry).unwrap();
            let end = UnixMillis::parse_utc(end).unwrap();
            assert_eq!((has_passed(expiry, end.minus(1)), has_passed(expiry, end)), (false, true));
        }
    }
}
