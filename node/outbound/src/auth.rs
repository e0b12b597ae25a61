//! The methods by which a node authenticates its requests to a processor.

use crate::signature::Signer;
use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use http::{HeaderName, HeaderValue, header};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_domain::SecretBytes;
use tally_routes::Redactor;
use zeroize::Zeroizing;

/// The shortest user name or password that is searched for in responses by itself. A shorter one would match by chance.
const CREDENTIAL_PART_MIN_BYTES: usize = 8;

/// Headers that determine where a request goes and where it ends.
const RESERVED_HEADERS: [HeaderName; 6] = [
    header::HOST,
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::CONTENT_TYPE,
    header::TRANSFER_ENCODING,
    header::ACCEPT_ENCODING,
];

/// An authentication method, without its secret. Each can be combined with a client certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Auth {
    /// The client certificate alone.
    Mtls,
    /// A header that contains the secret.
    Header {
        name: String,
        /// Text before the secret, such as `Bearer `.
        prefix: String,
    },
    /// HTTP Basic authentication (RFC 7617). The secret is `USER:PASSWORD`.
    Basic,
    /// The route's template has a place for the secret.
    Body,
    /// HMAC-SHA-256 over parts of the request.
    Hmac {
        /// The template of the signed text.
        message: String,
        /// The templates of the headers to add, by name.
        headers: BTreeMap<String, String>,
        /// How the secret encodes the key.
        key_encoding: KeyEncoding,
    },
}

/// How the text of a secret encodes an HMAC key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyEncoding {
    /// The text itself is the key.
    #[default]
    Text,
    Hex,
    /// Base64 with padding.
    Base64,
}

/// An authentication method with its secret.
pub(crate) struct Authenticator {
    method: Method,
    /// The forms in which a response could quote the secret.
    secret_forms: Vec<SecretBytes>,
}

enum Method {
    None,
    Header(HeaderName, SecretBytes),
    Hmac(Box<Signer>),
}

impl Authenticator {
    pub(crate) fn new(auth: &Auth, secret: Option<&SecretBytes>) -> anyhow::Result<Self> {
        let secret = || secret.map(SecretBytes::expose).context("`secret_file` is missing");
        let mut forms = Vec::new();
        let method = match auth {
            Auth::Mtls => return Ok(Self { method: Method::None, secret_forms: forms }),
            Auth::Header { name, prefix } => {
                ensure!(HeaderValue::from_str(prefix).is_ok(), "`prefix` must not contain a control character");
                Method::Header(header_name(name)?, SecretBytes::new([prefix.as_bytes(), secret()?].concat()))
            }
            Auth::Body => Method::None,
            Auth::Basic => {
                ensure!(
                    secret()?.contains(&b':'),
                    "`secret_file` must have the form USER:PASSWORD; end it with the colon if there is no password"
                );
                let encoded = Zeroizing::new(STANDARD.encode(secret()?));
                let parts = secret()?.splitn(2, |byte| *byte == b':').chain([encoded.as_bytes()]);
                let parts = parts.filter(|part| part.len() >= CREDENTIAL_PART_MIN_BYTES);
                forms.extend(parts.map(|part| SecretBytes::new(part.to_vec())));
                Method::Header(header::AUTHORIZATION, SecretBytes::new([b"Basic ", encoded.as_bytes()].concat()))
            }
            Auth::Hmac { message, headers, key_encoding } => {
                Method::Hmac(Box::new(Signer::new(message, headers, &key_encoding.decode(secret()?)?)?))
            }
        };
        ensure!(!secret()?.iter().any(u8::is_ascii_control), "`secret_file` must have one line, the secret");
        forms.push(SecretBytes::new(secret()?.to_vec()));
        Ok(Self { method, secret_forms: forms })
    }

    /// The headers that a route must set.
    pub(crate) fn needed_headers(&self) -> Vec<&str> {
        match &self.method {
            Method::Hmac(signer) => signer.needed_headers(),
            Method::None | Method::Header(..) => Vec::new(),
        }
    }

    /// Adds the method's headers to a request that is otherwise final, replacing any of the same name. Tells the
    /// redactor what a response must not reveal.
    pub(crate) fn apply(&self, head: &mut Parts, body: &[u8], redactor: &mut Redactor) -> Option<()> {
        self.secret_forms.iter().for_each(|form| redactor.add_secret(form.expose()));
        match &self.method {
            Method::None => {}
            Method::Header(name, value) => drop(head.headers.insert(name, sensitive(value.expose())?)),
            Method::Hmac(signer) => signer.sign(head, body, redactor)?,
        }
        Some(())
    }
}

impl KeyEncoding {
    fn decode(self, text: &[u8]) -> anyhow::Result<SecretBytes> {
        // The original errors quote a character of the secret.
        let key = match self {
            Self::Text => Ok(text.to_vec()),
            Self::Hex => hex::decode(text).map_err(|_| "hexadecimal"),
            Self::Base64 => STANDARD.decode(text).map_err(|_| "Base64"),
        };
        match key {
            Ok(key) => Ok(SecretBytes::new(key)),
            Err(encoding) => bail!("`secret_file` is not valid {encoding}: correct it or `secret_encoding`"),
        }
    }
}

/// Parses the name of a header that an authentication method adds.
pub(crate) fn header_name(name: &str) -> anyhow::Result<HeaderName> {
    let parsed: HeaderName = name.parse().ok().with_context(|| format!("`{name}` is not a valid header name"))?;
    ensure!(!RESERVED_HEADERS.contains(&parsed), "the node sets the header `{name}` itself");
    Ok(parsed)
}

/// A header value that `Debug` does not show.
pub(crate) fn sensitive(bytes: &[u8]) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(bytes).ok()?;
    value.set_sensitive(true);
    Some(value)
}
