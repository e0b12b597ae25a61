//! Exposes this crate's decoders so that tests can feed them malformed input.

use crate::ClientError;
use crate::profile::{self, ProfileError};
use crate::response::{self, BadField};
use prost::Message;
use std::fmt::Debug;
use std::path::Path;
use tally_proto::v1;

/// The result of decoding the bytes of an answer.
pub enum DecodedResponse {
    /// It is not protobuf.
    NotProtobuf,
    /// This field of it is not valid.
    BadField(&'static str),
    /// The answer as text, without the secrets in it.
    Valid(String),
}

type Reader = fn(&[u8]) -> DecodedResponse;

/// The decoders of node responses, by name.
pub const DECODERS: [(&str, Reader); 24] = [
    ("signed", |b| decode(b, response::signed)),
    ("key", |b| decode(b, |k: v1::Key| crate::exact_key::key(Some(k.clone())).and(response::key(Some(k))))),
    ("request", |b| decode(b, |r: v1::Request| response::request(Some(r)))),
    ("page", |b| decode(b, response::page)),
    ("pending", |b| decode(b, |p: v1::PendingRequest| response::pending(Some(p)))),
    ("proposed", |b| decode(b, response::proposed)),
    ("vetoed", |b| decode(b, response::vetoed)),
    ("history", |b| decode(b, response::history)),
    ("frozen", |b| decode(b, response::frozen)),
    ("unfrozen", |b| decode(b, response::unfrozen)),
    ("judgement", |b| decode(b, |j: v1::Judgement| response::evaluation(Some(j)))),
    ("explained", |b| decode(b, response::explanation)),
    ("replayed", |b| decode(b, response::replayed)),
    ("limits", |b| {
        decode(b, |r| response::limits(r).map(|info| (response::together(std::slice::from_ref(&info)), info)))
    }),
    ("node", |b| decode(b, response::node)),
    ("policy", |b| decode(b, response::policy)),
    ("domain", |b| decode(b, |d: v1::TokenDomain| response::domain(Some(d)))),
    ("token", |b| decode(b, crate::cards::card_info)),
    ("tokenized", |b| decode(b, response::tokenized)),
    ("found", |b| decode(b, response::found)),
    ("data key", |b| decode(b, |r| response::data_key(r).map(|key| key.wrapped))),
    ("unwrapped", |b| decode(b, |r| response::unwrapped(r).map(|opened| opened.by))),
    ("kek", |b| decode(b, |k: v1::Kek| response::kek(Some(k)))),
    ("ended", |b| decode(b, |end: v1::KeyEnd| crate::key_retirement::retired_key(Some(end)))),
];

fn decode<M: Message + Default, T: Debug>(
    bytes: &[u8],
    read: impl FnOnce(M) -> Result<T, BadField>,
) -> DecodedResponse {
    match M::decode(bytes).map(read) {
        Err(_) => DecodedResponse::NotProtobuf,
        Ok(Err(BadField(field))) => DecodedResponse::BadField(field),
        Ok(Ok(answer)) => DecodedResponse::Valid(format!("{answer:?}")),
    }
}

/// The error for a node's status with these bytes as its details.
pub fn status(code: i32, details: &[u8]) -> ClientError {
    let status = tonic::Status::with_details(tonic::Code::from_i32(code), "text", details.to_vec().into());
    ClientError::from_status("node-1", &status)
}

/// Encodes status details as a node does: a reason code and an optional retry delay in seconds.
pub fn status_details(reason: &str, seconds: Option<u64>) -> Vec<u8> {
    use tonic_types::{ErrorDetails, StatusExt as _};
    let mut details = ErrorDetails::with_error_info(
        reason,
        tally_domain::reason::ERROR_DOMAIN,
        [("rule".to_owned(), "r".to_owned())],
    );
    if let Some(seconds) = seconds {
        details.set_retry_info(Some(std::time::Duration::from_secs(seconds)));
    }
    tonic::Status::with_error_details(tonic::Code::Unknown, "text", details).details().to_vec()
}

/// Returns the client's backoff if the node requested a retry delay.
pub fn retry_delay(error: &ClientError) -> Option<std::time::Duration> {
    let mut plan = crate::retry::RetryPlan::new(3, crate::ATTEMPTS_MAX);
    plan.next(0)?;
    plan.record_overload(error.retry_after()?);
    plan.next(u32::MAX).map(|next| next.pause)
}

/// Reads the text of a profile, but not the files that it names, and returns their paths.
///
/// # Errors
/// [`ProfileError`].
pub fn profile(text: &[u8], path: &Path) -> Result<Vec<std::path::PathBuf>, ProfileError> {
    profile::parse(text, path).map(|file| file.files(path))
}
