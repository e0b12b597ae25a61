//! Signatures of webhooks, by Standard Webhooks 1.0.0: HMAC-SHA256 over `id.timestamp.body`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use std::ops::RangeInclusive;
use tally_domain::UnixMillis;
use zeroize::Zeroizing;

/// The prefix and the allowed lengths of a secret, as the specification defines them.
const PREFIX: &str = "whsec_";
const SECRET_BYTES: RangeInclusive<usize> = 24..=64;

/// Maximum number of secrets per endpoint: the old and the new one during a rotation.
const SECRETS_MAX: usize = 2;

/// A webhook secret is invalid.
#[derive(Debug, thiserror::Error)]
#[error(
    "the webhook secret must have one or two lines, each `whsec_` followed by 24 to 64 bytes in Base64; \
     generate one with: echo \"whsec_$(openssl rand -base64 32)\""
)]
pub struct BadSecret;

pub struct Secrets(Vec<Zeroizing<Vec<u8>>>);

impl Secrets {
    /// Reads one secret from each line that is not empty.
    ///
    /// # Errors
    /// [`BadSecret`].
    pub fn parse(text: &str) -> Result<Self, BadSecret> {
        let secret = |line: &str| {
            let bytes = Zeroizing::new(STANDARD.decode(line.strip_prefix(PREFIX)?).ok()?);
            SECRET_BYTES.contains(&bytes.len()).then_some(bytes)
        };
        let all: Option<Vec<_>> = text.split_whitespace().map(secret).collect();
        all.filter(|all| (1..=SECRETS_MAX).contains(&all.len())).map(Self).ok_or(BadSecret)
    }

    /// Returns the three headers for one delivery attempt. Each attempt is signed again, because receivers reject a
    /// timestamp that is five minutes off.
    pub fn headers(&self, id: &str, now: UnixMillis, body: &[u8]) -> [(&'static str, String); 3] {
        let timestamp = (now.0 / 1_000).to_string();
        let signature = |secret: &Zeroizing<Vec<u8>>| {
            let mut mac = Hmac::<Sha256>::new_from_slice(secret).ok()?;
            [id.as_bytes(), b".", timestamp.as_bytes(), b".", body].into_iter().for_each(|part| mac.update(part));
            Some(format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes())))
        };
        let signatures = self.0.iter().filter_map(signature).collect::<Vec<_>>().join(" ");
        [("webhook-id", id.to_owned()), ("webhook-timestamp", timestamp), ("webhook-signature", signatures)]
    }
}
