//! Calls and batches.

use crate::config::{ConfigError, EndpointConfig};
use crate::error::{Failure, Kind, RpcError};
use crate::evm::LogLimits;
use crate::http::Http;
use crate::pace::{Attempts, Clock, Limit, Pace, Patience, SystemClock};
use crate::reply::{self, Answers};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// Erigon's default limit, and the lowest among the common nodes.
const MAX_BATCH_CALLS: usize = 100;

/// A method and its parameters.
pub(crate) type Call<'a> = (&'a str, Value);

/// One JSON-RPC server. It remembers the server's limits and outages, so keep it for as long as the program runs.
pub struct Endpoint {
    name: String,
    http: Http,
    next_id: AtomicU32,
    pub(crate) pace: Pace,
    pub(crate) batch_calls: Limit,
    pub(crate) log_limits: LogLimits,
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Endpoint {
    /// Checks the settings and reads their files. It does not connect.
    pub fn new(config: &EndpointConfig) -> Result<Self, ConfigError> {
        Self::with_clock(config, Arc::new(SystemClock))
    }

    /// Like [`Self::new`], but waits on the given clock.
    pub fn with_clock(config: &EndpointConfig, clock: Arc<dyn Clock>) -> Result<Self, ConfigError> {
        config.check()?;
        let per_second = config.requests_per_second.map_or(usize::MAX, |rate| rate as usize);
        Ok(Self {
            name: config.name.clone(),
            http: Http::new(config)?,
            next_id: AtomicU32::new(1),
            pace: Pace::new(clock, config.requests_per_second),
            batch_calls: Limit::new(MAX_BATCH_CALLS.min(per_second)),
            log_limits: LogLimits::new(),
        })
    }

    /// The endpoints of one chain. They must differ, because a server that is listed twice would confirm itself.
    pub fn all(configs: &[EndpointConfig]) -> Result<Vec<Self>, ConfigError> {
        if configs.is_empty() {
            return Err(ConfigError("`rpc` must list at least one endpoint".to_owned()));
        }
        let mut endpoints: Vec<Self> = Vec::new();
        for config in configs {
            let endpoint = Self::new(config)?;
            if endpoints.iter().any(|other| other.name == endpoint.name) {
                return Err(config.error("the name is used twice; give each endpoint its own"));
            }
            if let Some(other) = endpoints.iter().find(|other| other.http.has_same_url(&endpoint.http)) {
                return Err(config.error(format_args!("it has the same URL as `{}`; remove one of them", other.name)));
            }
            endpoints.push(endpoint);
        }
        Ok(endpoints)
    }

    /// The name from the configuration.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Ends the pause after a failure that may concern only one method, unless the endpoint has asked for that pause.
    pub fn end_pause(&self) {
        self.pace.end_pause();
    }

    /// Gives the next call one short attempt although the endpoint seemed unreachable. A rate limit stays in force.
    pub fn allow_probe(&self) {
        self.pace.allow_probe();
    }

    /// Calls a method, with retries. The server may therefore execute it more than once.
    ///
    /// Use an `Option` for `T` where `null` is an answer. Otherwise `null` is retried, and ends as [`Kind::Behind`].
    pub fn call<T: DeserializeOwned>(&self, method: &str, params: Value) -> Result<T, RpcError> {
        self.single((method, params), Patience::Retry)
    }

    /// Calls a method without retries, and waits 5 seconds at most.
    pub fn call_once<T: DeserializeOwned>(&self, method: &str, params: Value) -> Result<T, RpcError> {
        self.single((method, params), Patience::Once)
    }

    /// Calls a method without retries, and waits 15 minutes at most.
    pub fn call_slow<T: DeserializeOwned>(&self, method: &str, params: Value) -> Result<T, RpcError> {
        self.single((method, params), Patience::OnceSlow)
    }

    /// Makes any number of calls, in batches that the endpoint accepts, and returns the answers in the same order.
    /// The outer error means that the endpoint is unavailable.
    pub fn batch<T: DeserializeOwned>(&self, calls: &[(&str, Value)]) -> Result<Vec<Result<T, RpcError>>, RpcError> {
        let Some((first_method, _)) = calls.first() else { return Ok(Vec::new()) };
        let answers = self.run(calls, Patience::Retry).map_err(|failure| self.error(first_method, failure))?;
        let answers = answers.into_iter().zip(calls);
        Ok(answers.map(|(answer, (method, _))| answer.map_err(|failure| self.error(method, failure))).collect())
    }

    fn single<T: DeserializeOwned>(&self, call: Call<'_>, patience: Patience) -> Result<T, RpcError> {
        let answers = self.run(std::slice::from_ref(&call), patience);
        let answer = answers.and_then(|mut answers| answers.pop().unwrap_or_else(|| Err(unanswered())));
        answer.map_err(|failure| self.error(call.0, failure))
    }

    pub(crate) fn error(&self, method: &str, failure: Failure) -> RpcError {
        let Failure { kind, code, message, .. } = failure;
        RpcError { endpoint: self.name.clone(), method: method.to_owned(), kind, code, message }
    }

    /// Each round answers a call, lowers the batch size or uses up a retry, so the loop ends.
    fn run<T: DeserializeOwned>(
        &self,
        calls: &[Call<'_>],
        patience: Patience,
    ) -> Result<Vec<Result<T, Failure>>, Failure> {
        let mut attempts = self.pace.begin(patience)?;
        let mut open: BTreeMap<usize, &Call<'_>> = calls.iter().enumerate().collect();
        let mut done = BTreeMap::new();
        let mut waits_for_lag = true;
        while !open.is_empty() {
            let (indices, batch): (Vec<usize>, Vec<&Call<'_>>) = open.iter().take(self.batch_calls.get()).unzip();
            let mut obstacle: Option<Failure> = None;
            for (index, answer) in indices.into_iter().zip(self.round(&batch, &attempts)) {
                match answer {
                    None => {}
                    Some(Err(failure))
                        if failure.kind.is_unavailable() || (failure.kind == Kind::Behind && waits_for_lag) =>
                    {
                        let urgency = |failure: &Failure| (failure.kind.is_unavailable(), failure.retry_after);
                        obstacle = obstacle.into_iter().chain([failure]).max_by_key(urgency);
                    }
                    Some(answer) => {
                        open.remove(&index);
                        done.insert(index, answer);
                        attempts.progress();
                    }
                }
            }
            match obstacle.map(|failure| attempts.retry(failure)) {
                Some(Err(failure)) if failure.kind != Kind::Behind => return Err(failure),
                Some(Err(failure)) if calls.len() == 1 => return Ok(vec![Err(failure)]),
                Some(Err(_)) => waits_for_lag = false,
                Some(Ok(())) | None => {}
            }
        }
        Ok(done.into_values().collect())
    }

    /// Sends one request, and learns from it. `None` marks a call to repeat in a smaller batch.
    fn round<T: DeserializeOwned>(&self, batch: &[&Call<'_>], attempts: &Attempts<'_>) -> Answers<T> {
        if let [call] = batch {
            let answer = self.exchange_one(call, attempts);
            if answer.is_ok() {
                self.batch_calls.accepted(1);
            }
            return vec![Some(answer)];
        }
        let mut answers = match self.exchange(batch, attempts) {
            Ok(answers) => answers,
            Err(failure) => {
                // A batch can also be too large for a rate limit or for a timeout.
                self.batch_calls.refused(batch.len(), None);
                return vec![failure.kind.is_unavailable().then_some(Err(failure))];
            }
        };
        for answer in &mut answers {
            answer.take_if(|answer| answer.as_ref().is_err_and(|failure| failure.kind == Kind::TooLarge));
        }
        let is_served = |answer: &&Result<T, Failure>| !answer.as_ref().is_err_and(|f| f.kind.is_unavailable());
        let served = answers.iter().flatten().filter(is_served).count();
        if served == batch.len() {
            self.batch_calls.accepted(served);
        } else {
            // A batch that was cut shows the limit. Single failures within a batch do not.
            let is_cut = answers.iter().any(Option::is_none);
            self.batch_calls.refused(batch.len(), is_cut.then_some(served));
        }
        answers
    }

    pub(crate) fn exchange_one<T: DeserializeOwned>(
        &self,
        call: &Call<'_>,
        attempts: &Attempts<'_>,
    ) -> Result<T, Failure> {
        self.exchange(&[call], attempts)?.pop().flatten().unwrap_or_else(|| Err(unanswered()))
    }

    /// One HTTP request. A single call is not sent as a batch, because some endpoints have no batches.
    pub(crate) fn exchange<T: DeserializeOwned>(
        &self,
        calls: &[&Call<'_>],
        attempts: &Attempts<'_>,
    ) -> Result<Answers<T>, Failure> {
        let count = calls.len() as u32;
        let first_id = self.next_id.fetch_add(count, Ordering::Relaxed);
        let requests = calls.iter().zip(u64::from(first_id)..).map(|((method, params), id)| {
            format!(r#"{{"jsonrpc":"2.0","id":{id},"method":{},"params":{params}}}"#, Value::from(*method))
        });
        let requests = requests.collect::<Vec<_>>().join(",");
        let body = if count == 1 { requests } else { format!("[{requests}]") };
        reply::read(&self.http.post(&body, attempts.admit(count))?, first_id, calls.len())
    }
}

fn unanswered() -> Failure {
    Failure::new(Kind::Invalid, "the response contains no reply")
}
