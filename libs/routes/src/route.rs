//! A checked route, and the requests that it makes.

use crate::address::is_url;
use crate::call::{CallValues, CardData, RenderedRequest};
use crate::digits::has_both_ends;
use crate::error::{BadValue, RenderError};
use crate::params::{IDEMPOTENCY_KEY, Kind, Params};
use crate::placeholder::{Source, inside_braces};
use crate::response::ResponseField;
use crate::target::{CONTENT_TYPE, Url};
use crate::template::{Format, Template};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tally_domain::digest::TaggedHash;
use tally_domain::token::CardAmount;
use tally_domain::{Currency, Digest, DomainName, ProcessorName, RouteName};

/// A request to a payment processor, with places for a card and for a caller's values. It is always an HTTPS `POST`.
///
/// Two routes are equal if they make the same requests, whatever the layout of their files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub(crate) name: RouteName,
    pub(crate) domain: DomainName,
    pub(crate) processor: ProcessorName,
    pub(crate) url: Url,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) content_type: String,
    pub(crate) params: Params,
    pub(crate) template: Template,
    pub(crate) response: Vec<ResponseField>,
    pub(crate) response_format: Format,
    pub(crate) timeout: Duration,
    pub(crate) ignores_idempotency_key: bool,
}

impl Route {
    /// The name, which is unique in a bundle.
    pub fn name(&self) -> &RouteName {
        &self.name
    }

    /// The token domain whose cards the route may send.
    pub fn domain(&self) -> &str {
        self.domain.as_str()
    }

    /// The processor, whose credentials the home node's configuration has.
    pub fn processor(&self) -> &ProcessorName {
        &self.processor
    }

    /// The URL's host: a DNS name in lower case, or an IPv4 address.
    pub fn host(&self) -> &str {
        &self.url.host
    }

    pub fn port(&self) -> u16 {
        self.url.port
    }

    /// The whole URL.
    pub fn url(&self) -> String {
        self.url.to_string()
    }

    /// The lower-case names of the headers that [`Self::render`] produces.
    pub fn header_names(&self) -> impl Iterator<Item = &str> {
        [CONTENT_TYPE].into_iter().chain(self.headers.keys().map(String::as_str))
    }

    /// How long the node waits for the response.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Whether the admins have declared that the processor carries out a repeated request again.
    pub fn ignores_idempotency_key(&self) -> bool {
        self.ignores_idempotency_key
    }

    /// The currencies in which the route can charge. Empty if it has no amount.
    pub fn currencies(&self) -> &[Currency] {
        &self.params.currencies
    }

    /// Whether a request without a CVV is refused.
    pub fn needs_cvv(&self) -> bool {
        self.template.placeholders.iter().any(|place| place.source == Source::Cvv && !place.is_optional)
    }

    /// Whether the request contains the CVV if there is one.
    pub fn sends_cvv(&self) -> bool {
        self.template.placeholders.iter().any(|place| place.source == Source::Cvv)
    }

    /// Whether the body contains the processor's secret.
    pub fn sends_secret(&self) -> bool {
        self.template.placeholders.iter().any(|place| place.source == Source::Secret)
    }

    /// The names and values of the headers, of the query, and of the template's fixed members.
    pub fn literals(&self) -> impl Iterator<Item = (&str, &str)> {
        let members = self.template.fixed.iter().map(|(name, text)| (name.as_str(), text.as_str()));
        let headers = self.headers.iter().map(|(name, text)| (name.as_str(), text.as_str()));
        let url = self.url.path.split(['?', '&']).map(|part| part.split_once('=').unwrap_or(("url", part)));
        members.chain(headers).chain(url)
    }

    /// The parameters in the path and in the headers.
    pub(crate) fn target_params(&self) -> impl Iterator<Item = &str> {
        let parts = self.url.path.split(['/', '?']).chain(self.headers.values().map(String::as_str));
        parts.filter_map(inside_braces).filter(|name| *name != IDEMPOTENCY_KEY)
    }

    /// The encoding of the response's body.
    pub fn response_format(&self) -> Format {
        self.response_format
    }

    /// The fields of the response that the caller receives, sorted by name.
    pub fn response_fields(&self) -> &[ResponseField] {
        &self.response
    }

    /// A digest of the whole definition. Approvers sign it, so that an approval does not cover a changed route.
    pub fn digest(&self) -> Digest {
        TaggedHash::new("tally/v1/route")
            .field(self.name.as_str().as_bytes())
            .field(self.to_string().as_bytes())
            .finish()
    }

    /// Checks that there is an amount exactly if the route has one, and that the route lists its currency.
    ///
    /// # Errors
    /// [`BadValue`].
    pub fn check_amount(&self, amount: Option<CardAmount>) -> Result<(), BadValue> {
        self.params.check_amount(amount)
    }

    /// Checks a caller's values, as far as that is possible without the card.
    ///
    /// # Errors
    /// [`BadValue`] for a value that is missing, unknown or invalid.
    pub fn check_values(&self, values: &BTreeMap<String, String>) -> Result<(), BadValue> {
        values.iter().try_for_each(|(name, value)| self.params.check_value(name, value))?;
        let in_body = self.template.placeholders.iter().filter_map(|place| match &place.source {
            Source::Param(name, _) if !place.is_optional => Some(name.as_str()),
            _ => None,
        });
        let missing = in_body.chain(self.target_params()).find(|name| !values.contains_key(*name));
        missing.map_or(Ok(()), |name| Err(BadValue::new(name, "is required by the route")))
    }

    /// Checks that no free text is a URL, because a member's name need not show that it is a return address.
    ///
    /// # Errors
    /// [`BadValue`].
    pub fn check_no_free_url(&self, values: &BTreeMap<String, String>) -> Result<(), BadValue> {
        let is_free = |name: &str| self.params.others.get(name).is_some_and(Kind::is_free_text);
        let url = values.iter().find(|(name, value)| is_free(name) && is_url(value));
        url.map_or(Ok(()), |(name, _)| Err(BadValue::new(name, "must not be a URL, unless the route lists it")))
    }

    /// Checks the amount and the values, and builds the request.
    ///
    /// # Errors
    /// [`RenderError`].
    pub fn render(&self, card: &CardData<'_>, call: &CallValues<'_>) -> Result<RenderedRequest, RenderError> {
        self.check_amount(call.amount)?;
        self.check_values(call.values)?;
        let is_hint = |name: &str| self.params.others.get(name).is_some_and(Kind::is_hint);
        let mut always_sent = call.values.iter().filter(|(name, _)| !is_hint(name));
        if let Some((name, _)) = always_sent.find(|(_, value)| has_both_ends(value.as_bytes(), card.number)) {
            return Err(BadValue::new(name, "must not contain the card's first six and last four digits").into());
        }
        let fill = |text: &str| match inside_braces(text) {
            Some(IDEMPOTENCY_KEY) => call.idempotency_key.to_owned(),
            name => name.and_then(|name| call.values.get(name)).map_or(text, String::as_str).to_owned(),
        };
        let (segments, query) = self.url.path.split_at(self.url.path.find('?').unwrap_or(self.url.path.len()));
        let path = segments.split('/').map(fill).collect::<Vec<_>>().join("/") + query;
        let header = |(name, value): (&String, &String)| (name.clone(), fill(value));
        let content_type = (CONTENT_TYPE.to_owned(), self.content_type.clone());
        let headers = [content_type].into_iter().chain(self.headers.iter().map(header)).collect();
        Ok(RenderedRequest { path, headers, body: self.template.render(card, call)? })
    }
}

/// Describes everything about the route except its name, on several lines. [`Route::digest`] covers this text, so its
/// wording can change only with a new bundle edition.
impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name: _,
            domain,
            processor,
            url,
            headers,
            content_type,
            params,
            template,
            response,
            response_format,
            timeout,
            ignores_idempotency_key,
        } = self;
        write!(f, "POST {url}\ntoken domain {domain}, processor {processor}, timeout {}s", timeout.as_secs())?;
        if *ignores_idempotency_key {
            f.write_str("\nthe processor ignores idempotency keys, so `repeats` is refused")?;
        }
        headers.iter().try_for_each(|(name, value)| write!(f, "\nheader {name}: {value}"))?;
        write!(f, "{params}\nbody as {content_type}: {template}")?;
        if *response_format == Format::Form {
            write!(f, "\nresponse as {}", response_format.content_type())?;
        }
        response.iter().try_for_each(|field| write!(f, "\nreturns {}: {}", field.name, field.pointer))?;
        let mut long = response.iter().filter(|field| field.is_long());
        long.try_for_each(|field| write!(f, "\nlong field {}: up to {} bytes", field.name, field.max_bytes))
    }
}
