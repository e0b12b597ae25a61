//! `batch_input`: several operations in one call. Each is a request of its own, under the rules and limits.

use super::approval::PENDING_MAX;
use super::operation::{Kind, Operation};
use super::params::{Params, invalid};
use super::{Reply, error_text, keys, log_refusal};
use crate::Agent;
use crate::http::Response;
use crate::problem::Problem;
use ::http::StatusCode;
use serde_json::{Value, json};
use std::time::Duration;
use tally_cli_support::output::merge;
use tally_domain::KeyName;

/// Items run one after the other, and must end well within the 30 seconds for which hvac waits.
const ITEMS_MAX: usize = 256;

/// Every signature may need approval, and one batch must not displace all other pending requests.
const SIGNATURES_MAX: usize = PENDING_MAX / 2;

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
        let mut results = Vec::new();
        let mut successes = 0;
        let mut is_outage = false;
        for Item { reference, operation } in self.items {
            let outcome = match operation {
                Ok(_) if is_outage => Err(not_sent()),
                // If the caller gave up during a wait for approvers, it would lose the other items' results.
                Ok(operation) => Box::pin(operation.run(agent, name, Duration::ZERO)).await,
                Err(problem) => Err(problem),
            };
            let result = match outcome {
                Ok(reply) => {
                    successes += 1;
                    reply.data
                }
                // Clients repeat a call after such a status by themselves, so it must not follow a success.
                Err(problem) if problem.status.is_server_error() && successes == 0 => return Err(problem),
                Err(problem) => {
                    is_outage |= problem.status.is_server_error();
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
