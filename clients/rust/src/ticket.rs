//! Tickets for `tally-collect`, the program that serves the card form.
//!
//! A *ticket* is a shop's signed permission to store one card for one customer. Its text is a JSON payload and a DSSE
//! signature, each in unpadded base64url, joined by a dot. Nodes never see a ticket. The customer can read it.

use crate::error::ClientError;
use crate::params::{CARD_NUMBER_HINT, RequestParams, SignedIntent, now, random_id};
use crate::profile::Profile;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message as _;
use tally_domain::digest::TaggedHash;
use tally_domain::dsse::{VerifyingKey, pae};
use tally_domain::time::INTENT_VALIDITY_MAX_MS;
use tally_domain::{Digest, Intent, KeyName, RequestId, Subject, UnixMillis};
use tally_tokenization::call::SALT_BYTES;
use tally_tokenization::plaintext::contains_pan;

/// The DSSE payload type. It differs from an intent's, so neither signature can be used as the other.
pub const PAYLOAD_TYPE: &str = "application/vnd.tally.ticket.v1+json";

/// The longest life of a ticket: enough to find a card and type it, and short enough to limit the use of a stolen one.
pub const LIFETIME_MAX_MS: u64 = 30 * 60_000;

/// Maximum length of a ticket's text, which leaves room for a long return URL.
const TEXT_MAX_BYTES: usize = 4096;

/// How far the clock of a shop, or of another collector, may be ahead.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// A ticket's intents start on multiples of this period. Two periods and [`CLOCK_TOLERANCE_MS`] fit into an intent's
/// validity, so an intent can be rebuilt for at least one period after it was first sent.
const PERIOD_MS: u64 = 4 * 60_000;

/// A permission to store one card, or to give one CVV to a saved card.
///
/// # Examples
/// ```
/// use tally_client::ticket::Ticket;
/// use tally_domain::{KeyName, Subject};
///
/// # fn example(profile: &tally_client::Profile) -> Result<(), Box<dyn std::error::Error>> {
/// let form = "https://pay.example.com/shops/books";
/// let text = Ticket::new(form, KeyName::parse("cards")?, Subject::parse("customer-7")?)?.sign(profile)?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Ticket {
    /// 32 random hexadecimal digits.
    pub id: String,
    /// The shop's address at the collector, such as `https://pay.example.com/shops/books`.
    pub audience: String,
    /// The token domain that stores the card.
    pub domain: KeyName,
    /// The customer that the card belongs to.
    pub subject: Subject,
    /// The expiry time, in milliseconds since 1970.
    pub expires_at_ms: u64,
    /// The page to which the redirect page sends the customer and the card token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_url: Option<String>,
    /// Whether the customer gives the name on the card. By default the form requires it, and the API does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<Requirement>,
    /// Whether the customer gives the CVV. By default it is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cvv: Option<Requirement>,
    /// The card token of a saved card of the subject. The form then asks only for that card's CVV.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Whether a card that is already stored gets only the CVV, so that a typing error cannot replace its details.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_details: bool,
}

/// Whether a ticket asks for a field of the card form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Requirement {
    /// The customer must fill it in.
    Required,
    /// The customer may leave it empty.
    Optional,
    /// The form does not show it, and the collector refuses a value.
    None,
}

/// Why a ticket is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadTicket {
    /// The text or its payload does not have the documented form.
    #[error("the ticket is malformed")]
    Malformed,
    /// None of the keys has signed it.
    #[error("the ticket is not signed by one of the shop's keys")]
    Signature,
    /// It is for another collector or shop.
    #[error("the ticket's audience is not this shop's address at the collector")]
    Audience,
    /// Its expiry time has passed.
    #[error("the ticket has expired")]
    Expired,
    /// Its expiry time is more than [`LIFETIME_MAX_MS`] away.
    #[error("the ticket is valid for more than 30 minutes; check the shop's clock")]
    TooLong,
}

impl Ticket {
    /// Creates a ticket with a random ID and the longest permitted life.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the subject looks like a card number, or [`ClientError::Randomness`].
    pub fn new(audience: &str, domain: KeyName, subject: Subject) -> Result<Self, ClientError> {
        if contains_pan(subject.as_str().as_bytes()) {
            return Err(ClientError::Order { field: "subject", want: CARD_NUMBER_HINT });
        }
        let id = random_id()?.to_string();
        let expires_at_ms = now().plus(LIFETIME_MAX_MS).0;
        let audience = audience.into();
        Ok(Self {
            id,
            audience,
            domain,
            subject,
            expires_at_ms,
            return_url: None,
            holder: None,
            cvv: None,
            token: None,
            keep_details: false,
        })
    }

    /// Signs the ticket with the profile's intent key, and returns its text.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the profile has no intent key, or the ticket is too long.
    pub fn sign(&self, profile: &Profile) -> Result<String, ClientError> {
        let too_long = || ClientError::Order { field: "return_url", want: "the ticket must fit into 4,096 bytes" };
        let payload = serde_json::to_vec(self).map_err(|_| too_long())?;
        let signature = profile.intent_key()?.sign(&pae(PAYLOAD_TYPE, &payload))?;
        let text = format!("{}.{}", URL_SAFE_NO_PAD.encode(payload), URL_SAFE_NO_PAD.encode(signature));
        if text.len() <= TEXT_MAX_BYTES { Ok(text) } else { Err(too_long()) }
    }

    /// Checks a ticket's signature, audience and expiry time. The caller must check its other members.
    ///
    /// # Errors
    /// [`BadTicket`].
    pub fn verify(text: &str, keys: &[VerifyingKey], audience: &str, now: UnixMillis) -> Result<Self, BadTicket> {
        let parts = text.split_once('.').filter(|_| text.len() <= TEXT_MAX_BYTES);
        let (payload, signature) = parts.ok_or(BadTicket::Malformed)?;
        let decode = |part| URL_SAFE_NO_PAD.decode(part).map_err(|_| BadTicket::Malformed);
        let payload = decode(payload)?;
        let signature = decode(signature)?;
        let signed = pae(PAYLOAD_TYPE, &payload);
        if !keys.iter().any(|key| key.verify(&signed, &signature).is_ok()) {
            return Err(BadTicket::Signature);
        }
        let ticket: Self = serde_json::from_slice(&payload).map_err(|_| BadTicket::Malformed)?;
        if RequestId::from_hex(&ticket.id).is_none() || contains_pan(ticket.subject.as_str().as_bytes()) {
            Err(BadTicket::Malformed)
        } else if ticket.audience != audience {
            Err(BadTicket::Audience)
        } else if ticket.expires_at_ms <= now.0 {
            Err(BadTicket::Expired)
        } else if ticket.expires_at_ms > now.plus(LIFETIME_MAX_MS + CLOCK_TOLERANCE_MS).0 {
            Err(BadTicket::TooLong)
        } else {
            Ok(ticket)
        }
    }

    /// The ID of the collector's request for one `step`, such as `tokenize`. The home node binds a request ID to one
    /// intent permanently, which is why a ticket yields one card although collectors store nothing.
    pub fn request_id(&self, step: &str) -> RequestId {
        let fields = [self.audience.as_str(), self.id.as_str(), step];
        let hash = fields.iter().fold(TaggedHash::new("tally/v1/ticket"), |hash, field| hash.field(field.as_bytes()));
        let Digest(digest) = hash.finish();
        RequestId(digest.first_chunk().copied().unwrap_or_default())
    }

    /// The salt of the card's commitment. `nonce` is a random value that the customer's browser sends with each
    /// submission, and that nobody stores. The collector's intent key keeps the salt secret even if the nonce is weak.
    ///
    /// # Errors
    /// [`ClientError::Order`] if the profile has no intent key.
    pub fn salt(&self, profile: &Profile, nonce: &[u8]) -> Result<[u8; SALT_BYTES], ClientError> {
        let input = TaggedHash::new("tally/v1/ticket-salt-for").field(self.id.as_bytes()).field(nonce).finish();
        let secret = profile.intent_key()?.secret_for(input)?;
        Ok(TaggedHash::new("tally/v1/ticket-salt").field(secret.expose()).finish().0)
    }
}

/// Signs a request so that any process with this profile can sign the identical intent again for four minutes.
///
/// Ordinary intents contain the time of signing, so they can be repeated only by storing them. These start at rounded
/// times. The first result is the intent for `now`. The others are those that an earlier submission may have sent: try
/// them if the first is refused with `REQUEST_ID_CONFLICT`. `params` must have a request ID.
///
/// # Errors
/// As [`RequestParams::sign`].
pub fn repeatable_intents(
    params: RequestParams,
    profile: &Profile,
    now: UnixMillis,
) -> Result<Vec<SignedIntent>, ClientError> {
    let signed = params.sign(profile)?;
    let start_of = |time: UnixMillis| UnixMillis(time.0 - time.0 % PERIOD_MS).minus(CLOCK_TOLERANCE_MS);
    let mut starts = vec![start_of(now), start_of(now.minus(PERIOD_MS))];
    starts.extend(Some(start_of(now.plus(CLOCK_TOLERANCE_MS))).filter(|start| *start != start_of(now)));
    let sign = |not_before: UnixMillis| {
        let expires_at = not_before.plus(INTENT_VALIDITY_MAX_MS);
        let intent = signed.intent().clone();
        let body = Intent { not_before, expires_at, ..intent }.to_bytes();
        let envelope = profile.intent_key()?.seal(tally_domain::intent::PAYLOAD_TYPE, body)?;
        SignedIntent::from_bytes(&envelope.encode_to_vec(), profile)
    };
    starts.into_iter().map(sign).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::intent_key::IntentKey;
    use crate::profile::{TlsFiles, TlsPaths};
    use tally_domain::SecretBytes;
    use tally_domain::dsse::SigningKey;
    use tally_tokenization::Call;

    const FORM: &str = "https://pay.example.com/shops/books";

    fn profile(key: SigningKey) -> Profile {
        let tls = TlsFiles {
            paths: TlsPaths::default(),
            ca: Vec::new(),
            cert: Vec::new(),
            key: SecretBytes::new(Vec::new()),
        };
        Profile {
            tenant: "acme".parse().unwrap(),
            client: "shop".parse().unwrap(),
            cluster: "dev".parse().unwrap(),
            endpoints: Vec::new(),
            tls: tls.into(),
            intent_key: Some(IntentKey::Local(key)),
        }
    }

    fn ticket() -> Ticket {
        Ticket::new(FORM, "cards".parse().unwrap(), "customer-7".parse().unwrap()).unwrap()
    }

    #[test]
    fn ticket_verifies_only_unchanged_for_its_audience_and_in_its_time() {
        for key in [SigningKey::ed25519(&[7; 32]), SigningKey::p256(&[9; 32]).unwrap()] {
            let keys = [SigningKey::ed25519(&[8; 32]).verifying_key(), key.verifying_key()];
            let ticket = ticket();
            let profile = profile(key);
            let text = ticket.sign(&profile).unwrap();
            let end = UnixMillis(ticket.expires_at_ms);
            let verify = |text: &str, at| Ticket::verify(text, &keys, FORM, at);
            assert_eq!(verify(&text, end.minus(1)), Ok(ticket.clone()));
            assert_eq!(verify(&text, end), Err(BadTicket::Expired));
            assert_eq!(verify(&text, end.minus(32 * 60_000)), Err(BadTicket::TooLong));
            assert_eq!(Ticket::verify(&text, &keys[..1], FORM, now()), Err(BadTicket::Signature));
            assert_eq!(Ticket::verify(&text, &keys, "https://pay.example.com", now()), Err(BadTicket::Audience));

            let other = Ticket { subject: "customer-8".parse().unwrap(), ..ticket.clone() };
            let payload = serde_json::to_vec(&other).unwrap();
            let with = |signature: &str| format!("{}.{signature}", URL_SAFE_NO_PAD.encode(&payload));
            assert_eq!(verify(&with(text.split_once('.').unwrap().1), now()), Err(BadTicket::Signature));
            let as_intent = profile.intent_key().unwrap().sign(&pae(tally_domain::intent::PAYLOAD_TYPE, &payload));
            assert_eq!(verify(&with(&URL_SAFE_NO_PAD.encode(as_intent.unwrap())), now()), Err(BadTicket::Signature));
            let short_id = Ticket { id: "1".into(), ..ticket }.sign(&profile).unwrap();
            for malformed in ["", "a.b.c", &short_id, &format!("{text}=")] {
                assert_eq!(verify(malformed, now()), Err(BadTicket::Malformed), "{malformed}");
            }
        }
    }

    #[test]
    fn intent_is_rebuilt_for_four_minutes_and_by_a_collector_whose_clock_is_behind() {
        let profile = profile(SigningKey::p256(&[9; 32]).unwrap());
        let id = ticket().request_id("tokenize");
        let call = Call::Tokenize { card: Digest([1; 32]) };
        let params = RequestParams::tokens("cards".parse().unwrap(), "", call).request_id(id);
        let at = |ms| repeatable_intents(params.clone(), &profile, UnixMillis(ms)).unwrap();
        for first in [0, 1, PERIOD_MS / 2, PERIOD_MS - 1].map(|offset| 7_000_000 * PERIOD_MS + offset) {
            let sent = at(first).remove(0);
            for again in [first - CLOCK_TOLERANCE_MS, first, first + PERIOD_MS] {
                assert!(at(again).contains(&sent), "{first} {again}");
                assert!((sent.intent().not_before.0..sent.intent().expires_at.0).contains(&again));
            }
        }
    }
}
