//! `batch_input`: several operations in one call. Each is a request of its own, under the rules and limits.

use super::approval::PENDING_MAX;
use super::operation::{Kind, Operation};
use super::params::{Params, invalid};
use super::{Reply, error_text, keys, log_refusal};
use crate::Agent;
use crate::http::Response;
use crate::problem::Problem;
use ::http::StatusCode;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tally_cli_support::output::merge;
use tally_domain::KeyName;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Even one after the other, the items must end well within the 30 seconds for which hvac waits.
const ITEMS_MAX: usize = 256;

/// Every signature may need approval, and one batch must not displace all other pending requests.
const SIGNATURES_MAX: usize = PENDING_MAX / 2;

/// The items of one batch that run at once. They share the home node's commits, and leave the agent a third of the
/// 24 slots that a node gives one client.
const CONCURRENT_MAX: usize = 16;

/// The items of all batches that run beside each batch's first. A node refuses a client's calls beyond 144, so many
/// batches at once must slow down instead of multiplying the agent's calls.
const EXTRA_CALLS_MAX: usize = 2 * (CONCURRENT_MAX - 1);

/// The calls that batches may have in progress beyond one each.
pub(super) struct ExtraCalls(Semaphore);

impl Default for ExtraCalls {
    fn default() -> Self {
        Self(Semaphore::new(EXTRA_CALLS_MAX))
    }
}

impl ExtraCalls {
    /// Takes what is free, up to a batch's share. It never waits, so a stalled key delays no batch of another.
    fn take(&self, items: usize) -> Vec<SemaphorePermit<'_>> {
        (1..items.min(CONCURRENT_MAX)).map_while(|_| self.0.try_acquire().ok()).collect()
    }
}

pub(super) struct Batch {
    kind: Kind,
    items: Vec<Item>,
    partial_failure_status: Option<StatusCode>,
}

struct Item {
    /// The caller's label, which the result repeats.
    reference: String,
    operation: Result<Operation, Problem>,
}

impl Batch {
    /// `rest` has the call's unread parameters.
    pub(super) fn parse(kind: Kind, items: Vec<Params>, mut rest: Params) -> Result<Self, Problem> {
        let items_max = match kind {
            Kind::Sign(..) => SIGNATURES_MAX,
            Kind::Verify(_) | Kind::Encrypt | Kind::Decrypt | Kind::Rewrap => ITEMS_MAX,
            Kind::DataKey { .. } => return Err(Problem::invalid("`datakey` has no `batch_input`.")),
        };
        if !(1..=items_max).contains(&items.len()) {
            return Err(invalid("batch_input", &format!("a list of 1 to {items_max} items")));
        }
        let partial_failure_status = rest.status("partial_failure_response_code")?;
        // hvac makes its callers give one of these even for a batch.
        rest.ignore(&["plaintext", "ciphertext", "input", "signature"]);
        // Vault would ignore a `context` or `associated_data` here, and leave the ciphertexts unbound.
        rest.finish().map_err(|problem| {
            Problem::invalid(format!("{} In a batch, each item has its own parameters.", problem.detail))
        })?;
        let items = items.into_iter().map(|mut params| {
            let reference = params.scalar("reference").unwrap_or_default();
            Item { reference, operation: Operation::parse(kind, params) }
        });
        Ok(Self { kind, items: items.collect(), partial_failure_status })
    }

    pub(super) async fn run(self, agent: &Agent, name: &KeyName) -> Result<Response, Problem> {
        match self.kind {
            Kind::Sign(..) | Kind::Verify(_) => keys::signing_key(agent, name, None).await.map(drop)?,
            _ => keys::check_kek(agent, name).await?,
        }

        let (references, operations): (Vec<_>, Vec<_>) =
            self.items.into_iter().map(|item| (item.reference, item.operation)).unzip();
        let outcomes = run_items(agent, name, operations).await;
        let successes = outcomes.iter().filter(|outcome| outcome.is_ok()).count();

        let mut results = Vec::new();
        for (outcome, reference) in outcomes.into_iter().zip(references) {
            let result = match outcome {
                Ok(reply) => reply.data,
                // Clients repeat a call after such a status by themselves, so it must not follow any item's success.
                Err(problem) if problem.status.is_server_error() && successes == 0 => return Err(problem),
                Err(problem) => {
                    log_refusal(&problem);
                    failure(self.kind, &problem)
                }
            };
            results.push(merge(result, json!({ "reference": reference })));
        }

        // Vault reports failed items in the status of these two calls only.
        let status = match self.kind {
            Kind::Encrypt | Kind::Decrypt if successes < results.len() => {
                self.partial_failure_status.filter(|_| successes > 0).unwrap_or(StatusCode::BAD_REQUEST)
            }
            _ => StatusCode::OK,
        };
        Ok(Reply { request_id: None, data: json!({ "batch_results": results }) }.into_response(status))
    }
}

/// Starts the items in order, and returns their outcomes in that order once all have ended. After a server error, it
/// starts no further item.
async fn run_items(
    agent: &Agent,
    name: &KeyName,
    operations: Vec<Result<Operation, Problem>>,
) -> Vec<Result<Reply, Problem>> {
    let is_outage = &AtomicBool::new(false);
    let run = |operation: Result<Operation, Problem>| async move {
        let operation = operation?;
        if is_outage.load(Ordering::Relaxed) {
            return Err(not_sent());
        }
        // If the caller gave up during a wait for approvers, it would lose the other items' results.
        let outcome = Box::pin(operation.run(agent, name, Duration::ZERO)).await;
        is_outage.fetch_or(outcome.as_ref().is_err_and(|problem| problem.status.is_server_error()), Ordering::Relaxed);
        outcome
    };

    // The first valid item runs alone, so that an outage leaves only one call in doubt.
    let mut operations = operations.into_iter();
    let mut outcomes = Vec::new();
    for operation in operations.by_ref() {
        let is_valid = operation.is_ok();
        outcomes.push(run(operation).await);
        if is_valid {
            break;
        }
    }

    let extra_calls = agent.transit.extra_calls.take(operations.len());
    let rest: Vec<_> = operations.map(run).collect();
    outcomes.extend(stream::iter(rest).buffered(1 + extra_calls.len()).collect::<Vec<_>>().await);
    outcomes
}

/// Each further item would wait for the SDK's retries.
fn not_sent() -> Problem {
    let detail = "The item was not sent, because the nodes failed on an earlier one. Repeat this item.";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "NODES_UNAVAILABLE", detail)
}

/// The result of a failed item, with the members that Vault never omits.
fn failure(kind: Kind, problem: &Problem) -> Value {
    let error = error_text(problem);
    match kind {
        Kind::Sign(..) => json!({ "error": error, "key_version": 0 }),
        Kind::Verify(_) => json!({ "error": error, "valid": false }),
        Kind::Decrypt => json!({ "error": error, "plaintext": "" }),
        Kind::Encrypt | Kind::Rewrap | Kind::DataKey { .. } => json!({ "error": error }),
    }
}
