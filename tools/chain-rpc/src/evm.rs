//! `eth_getLogs` within an endpoint's limits, counts and balances, and the encoding of values on EVM chains.

pub use crate::account::count_at;
pub use crate::balances::{ADDRESSES_AT_ONCE, BalanceReader, decimals};
pub use crate::numbers::{Hex, HexDigits, Quantity};

use crate::endpoint::Endpoint;
use crate::error::{Failure, Kind, RpcError};
use crate::pace::{Attempts, Limit, Patience};
use serde::de::value::{SeqAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeInclusive;

const GET_LOGS: &str = "eth_getLogs";

/// Erigon's default limit. Most providers allow more.
const MAX_BLOCKS: usize = 1000;

/// Geth's limit on the addresses of a filter, and on the alternatives for one topic.
const MAX_ALTERNATIVES: usize = 1000;

/// Some endpoints cut a result at a round number without an error. A multiple of this is asked for again in parts.
const ROUND_COUNT: usize = 100;

/// The places in a filter that can hold a list of alternatives.
const LISTS: [&str; 5] = ["/address", "/topics/0", "/topics/1", "/topics/2", "/topics/3"];

/// What an endpoint accepts in one query.
pub(crate) struct LogLimits {
    blocks: Limit,
    alternatives: Limit,
}

impl LogLimits {
    pub(crate) fn new() -> Self {
        Self { blocks: Limit::new(MAX_BLOCKS), alternatives: Limit::new(MAX_ALTERNATIVES) }
    }

    /// Lowers the limit that `query` may have exceeded. Returns false if a smaller query cannot help.
    fn lower(&self, query: &Query, failure: &Failure) -> bool {
        let message = failure.message.to_ascii_lowercase();
        let blocks = query.blocks();
        let alternatives = query.alternatives();
        let blames_list = blocks == 1 || message.contains("address") || message.contains("topics");
        match failure.kind {
            Kind::TooLarge if blames_list && alternatives > 1 => self.alternatives.refused(alternatives, None),
            // Every provider words its limit differently, so an unknown error also gets a smaller range.
            Kind::TooLarge | Kind::Refused if blocks > 1 => self.blocks.refused(blocks, suggested_blocks(&message)),
            _ => return false,
        }
        true
    }
}

/// Returns the logs in `blocks` that match `filter`, an object with `address` and `topics`. Their order is undefined.
///
/// The result is complete or an error. It is [`Kind::Behind`] if the endpoint lacks the last block. All logs are held
/// in memory, so the caller bounds the range.
pub fn logs<T: DeserializeOwned>(
    endpoint: &Endpoint,
    filter: &Value,
    blocks: RangeInclusive<u64>,
) -> Result<Vec<T>, RpcError> {
    if blocks.is_empty() {
        return Ok(Vec::new());
    }
    collect(endpoint, Query::new(filter, blocks)).map_err(|failure| endpoint.error(GET_LOGS, failure))
}

fn collect<T: DeserializeOwned>(endpoint: &Endpoint, whole: Query) -> Result<Vec<T>, Failure> {
    let limits = &endpoint.log_limits;
    let mut attempts = endpoint.pace.begin(Patience::Retry)?;
    let mut open = vec![whole];
    let mut logs = Vec::new();
    while let Some(mut query) = open.pop() {
        open.extend(query.split_blocks(limits.blocks.get()));
        while let Some(rest) = query.split_list(limits.alternatives.get()) {
            open.push(rest);
        }
        match fetch::<T>(endpoint, &mut query, &attempts) {
            Ok(found) if !found.is_empty() && found.len().is_multiple_of(ROUND_COUNT) && query.blocks() > 1 => {
                open.extend(query.split_blocks(query.blocks() / 2));
            }
            Ok(found) => {
                limits.blocks.accepted(query.blocks());
                limits.alternatives.accepted(query.alternatives());
                attempts.progress();
                logs.extend(found);
                continue;
            }
            Err(failure) if limits.lower(&query, &failure) => {}
            Err(failure) => {
                // A query that takes too long looks like an outage.
                if failure.kind == Kind::Unavailable && query.blocks() > 1 {
                    limits.blocks.refused(query.blocks(), None);
                }
                attempts.retry(failure)?;
            }
        }
        open.push(query);
    }
    Ok(logs)
}

/// Many nodes return no logs, and no error, for blocks beyond their head. The head is therefore read first, and if
/// possible in the same batch, which a load balancer normally gives to one backend.
fn fetch<T: DeserializeOwned>(
    endpoint: &Endpoint,
    query: &mut Query,
    attempts: &Attempts<'_>,
) -> Result<Vec<T>, Failure> {
    let get_head = ("eth_blockNumber", json!([]));
    let get_logs = (GET_LOGS, query.params());
    if query.skips_head {
        return endpoint.exchange_one(&get_logs, attempts);
    }
    let has_batches = endpoint.batch_calls.get() > 1;
    let batch = has_batches.then(|| endpoint.exchange(&[&get_head, &get_logs], attempts).map(<[_; 2]>::try_from));
    let (Quantity(head), logs) = match batch {
        Some(Ok(Ok([Some(Ok(Answer::Head(head))), Some(Ok(Answer::Logs(logs)))]))) => (head, Ok(logs)),
        Some(Ok(Ok([Some(Ok(Answer::Head(head))), Some(Err(failure))]))) => (head, Err(failure)),
        Some(Ok(Ok([Some(Err(failure)), _])) | Err(failure)) if failure.kind.is_transient() => return Err(failure),
        _ => {
            let head = endpoint.exchange_one(&get_head, attempts)?;
            let logs = endpoint.exchange_one(&get_logs, attempts);
            match (&logs, has_batches) {
                (Ok(_), true) => endpoint.batch_calls.refused(2, None),
                (Ok(_), false) => endpoint.batch_calls.accepted(1),
                (Err(_), _) => {}
            }
            (head, logs)
        }
    };
    if head < query.last {
        return Err(Failure::new(Kind::Behind, format!("its head is block {head}, before block {}", query.last)));
    }
    let logs = logs.map_err(recognise_disabled_method);
    query.skips_head = logs.as_ref().is_err_and(|failure| failure.kind == Kind::RateLimited);
    logs
}

/// BNB Chain's public endpoints have `eth_getLogs` turned off, and answer it with the words of a rate limit. Waiting
/// would not help, and would hold up the calls that the endpoint does serve.
fn recognise_disabled_method(failure: Failure) -> Failure {
    if failure.retry_after.is_some() || !failure.message.eq_ignore_ascii_case("limit exceeded") {
        return failure;
    }
    let message = "it answers \"limit exceeded\", although it serves other methods".to_owned();
    Failure { kind: Kind::Unsupported, message, ..failure }
}

/// The size of a range such as `[0x10, 0x1f]`, which Infura and Alchemy suggest in their errors.
fn suggested_blocks(message: &str) -> Option<usize> {
    let (first, last) = message.rsplit_once("[0x")?.1.split_once(']')?.0.split_once(',')?;
    let first = u64::from_digits(first)?;
    let last = u64::from_digits(last.trim().strip_prefix("0x")?)?;
    usize::try_from(last.checked_sub(first)?).ok()?.checked_add(1)
}

/// A filter and a range of at least one block.
struct Query {
    filter: Value,
    first: u64,
    last: u64,
    /// The head is known to cover the range, and reading it again could use up the rate limit each time.
    skips_head: bool,
}

impl Query {
    fn new(filter: &Value, blocks: RangeInclusive<u64>) -> Self {
        let mut filter = filter.clone();
        // An alternative in both parts of a divided list would return its logs twice.
        for place in LISTS {
            if let Some(Value::Array(list)) = filter.pointer_mut(place) {
                let mut seen = BTreeSet::new();
                list.retain(|item| seen.insert(item.as_str().map(str::to_ascii_lowercase)));
            }
        }
        Self { filter, first: *blocks.start(), last: *blocks.end(), skips_head: false }
    }

    fn params(&self) -> Value {
        let mut filter: Map<_, _> = self.filter.as_object().cloned().unwrap_or_default();
        filter.insert("fromBlock".to_owned(), json!(Quantity(self.first)));
        filter.insert("toBlock".to_owned(), json!(Quantity(self.last)));
        json!([filter])
    }

    fn blocks(&self) -> usize {
        usize::try_from(self.last - self.first).unwrap_or(usize::MAX).saturating_add(1)
    }

    fn list_length(&self, place: &str) -> usize {
        self.filter.pointer(place).and_then(Value::as_array).map_or(0, Vec::len)
    }

    /// The length of the longest list.
    fn alternatives(&self) -> usize {
        LISTS.into_iter().map(|place| self.list_length(place)).max().unwrap_or(0)
    }

    /// Keeps the first `max` blocks, and returns a query for the others.
    fn split_blocks(&mut self, max: usize) -> Option<Self> {
        (self.blocks() > max).then(|| {
            let rest = Self { filter: self.filter.clone(), first: self.first + max as u64, ..*self };
            self.last = rest.first - 1;
            rest
        })
    }

    /// Keeps the first `max` alternatives of a longer list, and returns a query for the others.
    fn split_list(&mut self, max: usize) -> Option<Self> {
        let place = LISTS.into_iter().find(|place| self.list_length(place) > max)?;
        let others = self.filter.pointer_mut(place)?.as_array_mut()?.split_off(max);
        let mut filter = self.filter.clone();
        *filter.pointer_mut(place)? = Value::Array(others);
        Some(Self { filter, ..*self })
    }
}

/// Either result of the batch in [`fetch`]. An untagged enum would first copy the logs into a tree.
enum Answer<T> {
    Head(Quantity),
    Logs(Vec<T>),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Answer<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(AnswerVisitor(PhantomData))
    }
}

struct AnswerVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for AnswerVisitor<T> {
    type Value = Answer<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a block number or a list of logs")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Answer<T>, E> {
        Quantity::deserialize(StrDeserializer::new(text)).map(Answer::Head)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Answer<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Answer::Logs)
    }
}
