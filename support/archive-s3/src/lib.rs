//! Archive storage in Amazon S3 or a compatible store.
//!
//! Does: sends `PutObject` and `GetObject` to the configured endpoint. `rusty-s3` builds and signs the requests. Every
//! call blocks.
//!
//! Does not: list or delete objects, follow redirects, take a proxy or credentials from the environment, or contact a
//! metadata service.
//!
//! The signature and the session token are in the query of a request's URL, so no error contains a URL, or any text
//! from a response other than its error code.

mod config;
mod credentials;

pub use config::{Addressing, ReadFile, S3Config, S3ConfigError};
pub use credentials::parse as parse_credentials;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rusty_s3::{Bucket, Credentials, S3Action as _};
use std::io::Read as _;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;
use tally_archive::{ArchiveError, Storage};
use tally_domain::Digest;
use ureq::http::Response;
use ureq::{Agent, Body};

/// How long a signed request is valid. It allows for a clock that is slow by some minutes.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(15 * 60);

/// The pauses before a request is repeated. They cover a busy store or a closed idle connection, not an outage.
/// The timeout in `tally_channel::s3` depends on their number.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(500)];

/// How much of an error response is read. Its code is near the start.
const ERROR_MAX_BYTES: u64 = 4096;

/// Longer than any of S3's error codes.
const CODE_MAX_BYTES: usize = 64;

/// A bucket, or the part of it under a prefix.
pub struct S3 {
    agent: Agent,
    bucket: Bucket,
    /// Empty, or ends with a slash.
    prefix: String,
    credentials_file: PathBuf,
    read_file: ReadFile,
}

impl std::fmt::Debug for S3 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "s3://{}/{}", self.bucket.name(), self.prefix)
    }
}

/// Why one request failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the store answered {status} {code}{}", advice(*.status, .code))]
    Status { status: u16, code: String },
    #[error("the store did not answer in time")]
    Timeout,
    #[error("the connection failed ({0})")]
    Connection(String),
    #[error("the store did not return the requested range of bytes")]
    WrongRange,
    #[error(transparent)]
    Credentials(#[from] S3ConfigError),
}

impl S3 {
    /// Checks the configuration, without contacting the store.
    ///
    /// # Errors
    /// [`S3ConfigError`].
    pub fn new(config: S3Config) -> Result<Self, S3ConfigError> {
        let bucket = config.bucket()?;
        let prefix = config.prefix()?;
        let agent = config.agent()?;
        Ok(Self { agent, bucket, prefix, credentials_file: config.credentials_file, read_file: config.read_file })
    }

    /// Checks that the credentials file can be used now. [`Self::new`] does not, because another program may write the
    /// file later.
    ///
    /// # Errors
    /// [`S3ConfigError`].
    pub fn check_credentials(&self) -> Result<(), S3ConfigError> {
        self.credentials().map(drop)
    }

    fn credentials(&self) -> Result<Credentials, S3ConfigError> {
        let parsed = (self.read_file)(&self.credentials_file).and_then(|file| credentials::parse(&file));
        parsed.map_err(|problem| S3ConfigError::File { path: self.credentials_file.clone(), problem })
    }

    fn with_retries<T>(&self, request: impl Fn(&Credentials) -> Result<T, Failure>) -> Result<T, Failure> {
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            // 409 means that another upload of the object is in progress, and 503 includes `SlowDown`.
            match (request(&self.credentials()?), pauses.next()) {
                (
                    Err(Failure::Connection(_) | Failure::Status { status: 409 | 429 | 500 | 502..=504, .. }),
                    Some(pause),
                ) => std::thread::sleep(pause),
                (outcome, _) => return outcome,
            }
        }
    }

    fn put_once(&self, credentials: &Credentials, key: &str, bytes: &[u8]) -> Result<(), Failure> {
        // A bucket with Object Lock refuses uploads without a checksum. It also makes the signature cover the body.
        let checksum = BASE64_STANDARD.encode(Digest::of(bytes).0);
        let headers = [
            ("content-type", "application/octet-stream"),
            ("if-none-match", "*"),
            ("x-amz-checksum-sha256", checksum.as_str()),
            ("x-amz-sdk-checksum-algorithm", "SHA256"),
        ];
        let mut action = self.bucket.put_object(Some(credentials), key);
        for (name, value) in headers {
            action.headers_mut().insert(name, value);
        }
        let request = self.agent.put(action.sign(SIGNATURE_VALIDITY).as_str());
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        match request.send(bytes).map_err(Failure::from) {
            Ok(response) if response.status().is_success() || response.status() == 412 => Ok(()),
            Ok(response) => Err(refusal(response)),
            // A store may answer 412 and close the connection while a large body is still being sent.
            Err(Failure::Connection(_)) if self.get_once(credentials, key, &(0..1)).is_ok() => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    fn get_once(&self, credentials: &Credentials, key: &str, range: &Range<u64>) -> Result<Vec<u8>, Failure> {
        let url = self.bucket.get_object(Some(credentials), key).sign(SIGNATURE_VALIDITY);
        let wanted = format!("bytes={}-{}", range.start, range.end.saturating_sub(1));
        let response = self.agent.get(url.as_str()).header("range", wanted).call()?;
        // The length must be known, or a broken connection would look like a truncated object.
        let returned = match response.status().as_u16() {
            200 => response.body().content_length().map(|length| 0..length.min(range.end)),
            206 => content_range(&response, range.end),
            416 => return Ok(Vec::new()),
            _ => return Err(refusal(response)),
        };
        let returned = returned.filter(|returned| returned.start == range.start).ok_or(Failure::WrongRange)?;
        let length = returned.end.saturating_sub(returned.start);
        let mut bytes = Vec::new();
        // Asking for one more byte reaches the end of the body, which lets the connection be reused.
        response.into_body().into_reader().take(length + 1).read_to_end(&mut bytes).map_err(ureq::Error::from)?;
        bytes.truncate(length as usize);
        if bytes.len() as u64 == length { Ok(bytes) } else { Err(Failure::WrongRange) }
    }

    fn unavailable(&self, operation: &str, name: &str, failure: &Failure) -> ArchiveError {
        ArchiveError::Unavailable { detail: format!("cannot {operation} {self:?}{name}: {failure}") }
    }
}

impl Storage for S3 {
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), ArchiveError> {
        let key = format!("{}{name}", self.prefix);
        let outcome = self.with_retries(|credentials| self.put_once(credentials, &key, bytes));
        outcome.map_err(|failure| self.unavailable("write", name, &failure))
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, ArchiveError> {
        let key = format!("{}{name}", self.prefix);
        self.with_retries(|credentials| self.get_once(credentials, &key, &range)).map_err(|failure| match failure {
            // A missing bucket, or a gateway's own 404, says nothing about the object.
            Failure::Status { status: 404, code } if code == "NoSuchKey" => {
                ArchiveError::Missing { object: name.into() }
            }
            failure => self.unavailable("read", name, &failure),
        })
    }
}

/// The range in a partial response, if it ends at `wanted_end` or, before that, at the end of the object.
fn content_range(response: &Response<Body>, wanted_end: u64) -> Option<Range<u64>> {
    let header = response.headers().get("content-range")?.to_str().ok()?;
    let (range, total) = header.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let end = last.parse::<u64>().ok()?.checked_add(1)?;
    (end == wanted_end.min(total.parse().ok()?)).then_some(first.parse().ok()?..end)
}

fn refusal(response: Response<Body>) -> Failure {
    let status = response.status().as_u16();
    let mut body = Vec::new();
    // The status is still worth reporting if the body cannot be read.
    let _ = response.into_body().into_reader().take(ERROR_MAX_BYTES).read_to_end(&mut body);
    let body = String::from_utf8_lossy(&body);
    let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>")).map(|(code, _)| code);
    let is_word =
        |code: &&str| code.len() <= CODE_MAX_BYTES && code.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'.');
    Failure::Status { status, code: code.filter(is_word).unwrap_or("without an error code").to_owned() }
}

fn advice(status: u16, code: &str) -> &'static str {
    match (status, code) {
        (_, "NoSuchBucket") => "; create the bucket, or correct its name",
        (_, "InvalidObjectState") => "; the object is in an offline storage class and must be restored first",
        (_, "ExpiredToken" | "InvalidToken" | "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
            "; check or renew the credentials"
        }
        (501, _) | (_, "NotImplemented") => {
            "; use a store that supports conditional writes (If-None-Match) and SHA-256 checksums"
        }
        (300..400, _) | (_, "AuthorizationQueryParametersError") => "; use the endpoint and region of the bucket",
        (403, _) => "; check the clock, and that the credentials allow s3:PutObject, s3:GetObject and s3:ListBucket",
        _ => "",
    }
}

impl From<ureq::Error> for Failure {
    fn from(error: ureq::Error) -> Self {
        use ureq::Error::{ConnectProxyFailed, ConnectionFailed, HostNotFound, Io, Rustls, Timeout, Tls};
        let cause = match error {
            Timeout(_) => return Self::Timeout,
            Io(error) => error.to_string(),
            HostNotFound | ConnectionFailed | Tls(_) | Rustls(_) | ConnectProxyFailed(_) => error.to_string(),
            // The other errors may quote the URL.
            _ => "invalid HTTP message".into(),
        };
        Self::Connection(tally_net::tls::explain_refusal(&cause).unwrap_or(cause))
    }
}
