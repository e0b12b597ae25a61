//! Reads the JSON-RPC replies in a response.
//!
//! Nothing here builds a `serde_json::Value` from the response. Such a tree can take 30 times the size of its text.

use crate::classify::classify;
use crate::error::{Failure, Kind};
use crate::http::Response;
use crate::redact::{Secrets, bounded};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

/// The answer to each call of a request, in the order of the calls. `None` if the response omits it.
pub(crate) type Answers<T> = Vec<Option<Result<T, Failure>>>;

#[derive(Deserialize)]
#[serde(bound = "T: Deserialize<'de>", expecting = "a JSON-RPC response")]
struct Reply<T> {
    id: Option<Loose>,
    /// A missing result is a fault, and must not be taken for `null`, which means "no such transaction".
    #[serde(default, deserialize_with = "present")]
    result: Option<Option<T>>,
    error: Option<Loose>,
    /// Nethermind can end a streamed result early, and says so only here.
    #[serde(rename = "_streamStatus")]
    stream_status: Option<Loose>,
}

fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

/// Reads the answers to `count` calls with consecutive IDs. An error concerns the request as a whole.
pub(crate) fn read<T: DeserializeOwned>(
    response: &Response,
    first_id: u32,
    count: usize,
) -> Result<Answers<T>, Failure> {
    if !(200..300).contains(&response.status) {
        return Err(http_failure(response, count));
    }
    let replies = parse::<T>(&response.body, count).map_err(|error| match error.is_data() {
        true => Failure::new(Kind::Invalid, response.secrets.redact(&error.to_string())),
        false => Failure::new(Kind::Unavailable, "the response is not JSON, or is incomplete"),
    })?;
    let mut answers: Answers<T> = std::iter::repeat_with(|| None).take(count).collect();
    let mut stray_error = None;
    for reply in replies {
        let id = reply.id.as_ref().and_then(|id| id.number);
        let slot = answers.iter_mut().zip(u64::from(first_id)..).find(|(_, expected)| id == Some(*expected as f64));
        match (slot, &reply.error) {
            (Some((slot @ None, _)), _) => *slot = Some(answer(reply, response)),
            (None, Some(error)) => stray_error = Some(error.failure(response)),
            _ => return Err(Failure::new(Kind::Invalid, "a reply has an unknown or repeated ID")),
        }
    }
    match stray_error {
        Some(failure) if answers.iter().all(Option::is_none) => Err(failure),
        _ => Ok(answers),
    }
}

/// For the fuzz target: the answers in a response from `url` to the calls with the IDs 1 to `count`.
#[doc(hidden)]
pub fn read_response<T: DeserializeOwned>(url: &str, status: u16, body: &[u8], count: usize) -> Vec<Result<T, String>> {
    let mut secrets = Secrets::default();
    secrets.add_url(url);
    let response = Response { status, retry_after: None, body: body.to_vec(), secrets };
    let answers = read(&response, 1, count).unwrap_or_else(|failure| vec![Some(Err(failure))]).into_iter();
    answers.map(|answer| answer.map_or(Err(String::new()), |answer| answer.map_err(|f| f.message))).collect()
}

fn answer<T: DeserializeOwned>(reply: Reply<T>, response: &Response) -> Result<T, Failure> {
    let is_cut = reply.stream_status.is_some_and(|status| status.text != "complete");
    match (reply.error, reply.result) {
        (Some(error), _) => Err(error.failure(response)),
        (None, _) if is_cut => Err(Failure::new(Kind::TooLarge, "the node has ended its streamed result early")),
        (None, Some(Some(result))) => Ok(result),
        (None, Some(None)) => {
            T::deserialize(serde_json::Value::Null).map_err(|_| Failure::new(Kind::Behind, "the result is null"))
        }
        (None, None) => Err(Failure::new(Kind::Invalid, "the reply has neither a result nor an error")),
    }
}

fn http_failure(response: &Response, count: usize) -> Failure {
    let replies = parse::<IgnoredAny>(&response.body, count).unwrap_or_default();
    let error = replies.into_iter().find_map(|reply| reply.error).unwrap_or_else(|| {
        let text = match std::str::from_utf8(&response.body) {
            _ if (300..400).contains(&response.status) => "redirects are not followed",
            Ok(text) if !text.trim_start().starts_with('<') => bounded(text),
            _ => "",
        };
        Loose { text: text.to_owned(), ..Loose::default() }
    });
    let mut failure = error.failure(response);
    if failure.code.is_none() {
        let separator = if failure.message.is_empty() { "" } else { ": " };
        failure.message = format!("HTTP status {}{separator}{}", response.status, failure.message);
    }
    failure
}

fn parse<T: DeserializeOwned>(body: &[u8], count: usize) -> serde_json::Result<Vec<Reply<T>>> {
    if !body.trim_ascii_start().starts_with(b"[") {
        return Ok(vec![serde_json::from_slice(body)?]);
    }
    let mut json = serde_json::Deserializer::from_slice(body);
    let replies = json.deserialize_seq(AtMost(count, PhantomData))?;
    json.end()?;
    Ok(replies)
}

/// Reads no more replies than there were calls.
struct AtMost<T>(usize, PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for AtMost<T> {
    type Value = Vec<Reply<T>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of replies")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut replies = Vec::new();
        while let Some(reply) = list.next_element()? {
            if replies.len() == self.0 {
                return Err(A::Error::custom("there are more replies than calls"));
            }
            replies.push(reply);
        }
        Ok(replies)
    }
}

/// What matters of an ID or an error, whatever its shape. Gateways send strings, and nest their hints differently.
#[derive(Default)]
struct Loose {
    number: Option<f64>,
    text: String,
    code: Option<i64>,
    backoff_seconds: Option<f64>,
}

impl Loose {
    fn failure(&self, response: &Response) -> Failure {
        let backoff = self.backoff_seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        Failure {
            kind: classify(response.status, self.code, &self.text),
            code: self.code,
            message: response.secrets.redact(&self.text),
            retry_after: response.retry_after.max(backoff),
        }
    }
}

impl<'de> Deserialize<'de> for Loose {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for Loose {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self, E> {
        self.visit_f64(number as f64)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self, E> {
        self.visit_f64(number as f64)
    }

    fn visit_f64<E>(self, number: f64) -> Result<Self, E> {
        Ok(Self { number: Some(number), ..self })
    }

    fn visit_str<E>(self, text: &str) -> Result<Self, E> {
        Ok(Self { number: text.parse().ok(), text: bounded(text).to_owned(), ..self })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self, A::Error> {
        IgnoredAny.visit_seq(list).map(|_| self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        let mut detail = String::new();
        while let Some((key, value)) = map.next_entry::<String, Self>()? {
            self.backoff_seconds = self.backoff_seconds.or(value.backoff_seconds);
            match key.as_str() {
                "code" => self.code = value.number.map(|code| code as i64),
                "message" => self.text = value.text,
                // Nethermind and some gateways give the cause here. Hexadecimal data is a revert's, and unreadable.
                "data" | "payload" if !value.text.starts_with("0x") => detail = value.text,
                "backoff_seconds" => self.backoff_seconds = value.number,
                _ => {}
            }
        }
        if !detail.is_empty() {
            self.text = if self.text.is_empty() { detail } else { format!("{}: {detail}", self.text) };
        }
        Ok(self)
    }
}
