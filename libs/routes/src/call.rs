//! The inputs and the output of rendering a route.

use std::collections::BTreeMap;
use tally_domain::SecretBytes;
use tally_domain::token::CardAmount;

pub struct CardData<'a> {
    /// The card number, in ASCII digits.
    pub number: &'a [u8],
    /// The month (1 to 12) and the four-digit year of expiry.
    pub expiry: Option<(u8, u16)>,
    pub holder: Option<&'a str>,
    /// The card scheme's ID of the transaction in which the holder agreed to later charges.
    pub transaction_id: Option<&'a str>,
    /// Mastercard's Transaction Link ID of that transaction.
    pub transaction_link_id: Option<&'a str>,
    /// The CVV, in ASCII digits.
    pub cvv: Option<&'a [u8]>,
}

/// The amount, parameter values, idempotency key and secret of one forward.
pub struct CallValues<'a> {
    /// The amount from the signed intent, which rules and limits have seen.
    pub amount: Option<CardAmount>,
    /// The values of the route's other parameters, by name.
    pub values: &'a BTreeMap<String, String>,
    /// The key by which the processor recognizes a repeated request: a UUID.
    pub idempotency_key: &'a str,
    /// The processor's secret, if the node's operator has configured it for the body.
    pub secret: Option<&'a [u8]>,
}

/// The request to the processor, without the headers that authenticate it.
pub struct RenderedRequest {
    /// The path, with the query.
    pub path: String,
    /// The headers, with lower-case names. They include `content-type`, and hold no card data.
    pub headers: Vec<(String, String)>,
    pub body: SecretBytes,
}
