//! Requests that are pending throughout a history. Whatever the policy says by then, a rejection or cancellation must
//! be accepted, and the request must never be signed.

use super::history::Rule;
use super::run::Run;
use crate::administration::checker::ensure;
use crate::administration::history::SIGNERS;
use crate::administration::operations::Outcome;
use crate::administration::runbooks::{Requirement, Verdict, require};
use crate::administration::site::Site;
use crate::freezes::{freeze, key_scope, wait_for_freezes};
use crate::harness::approvers::{board_message, create_board, submit_approval, submit_pending, wait_for_verdicts};
use crate::harness::cluster::Cluster;
use tally_client::{Client, RequestState, SignedIntent};

/// The approvers whom the first bundle asks. Both must approve.
pub const ASKED: [&str; 2] = ["alice", "bob"];

/// Just within the default approval window.
const VALIDITY_MS: u64 = 23 * 3_600_000;

pub struct Request {
    intent: SignedIntent,
    /// The promise that it will never be signed, once a command has made one.
    stopped: Option<Requirement>,
}

/// Submits requests, and gives each this many approvals. A freeze keeps even the fully approved ones pending.
pub async fn submit(cluster: &Cluster, approvals: &[usize]) -> Vec<Request> {
    let client = cluster.at(0);
    create_board(&cluster.client("payouts-1")).await;
    let mut requests = Vec::new();
    for number in 0..approvals.len() {
        let intent = submit_pending(&client, board_message(&format!("minutes {number}")).valid_for(VALIDITY_MS)).await;
        for node in 0..SIGNERS {
            wait_for_verdicts(cluster, node, intent.request_id(), 0).await;
        }
        requests.push(Request { intent, stopped: None });
    }

    freeze(&client, &key_scope("board")).await.unwrap();
    for node in 0..SIGNERS {
        wait_for_freezes(cluster, node, 1).await;
    }

    for (request, count) in requests.iter().zip(approvals) {
        for approver in &ASKED[..*count] {
            submit_approval(&client, request.intent.request_id(), approver).await.unwrap();
        }
    }
    requests
}

impl Run {
    pub async fn change_rule(&mut self, rule: Rule) -> Verdict {
        if rule == self.rule {
            return Ok(());
        }
        let mut draft = self.draft().await?;
        draft.replace("policy.cedar", text_before_permit(self.rule), text_before_permit(rule));
        self.rule = rule;
        self.enact(&draft, Requirement::BundleActivates).await
    }

    pub async fn stop_request(&mut self, request: usize, command: &str, promise: Requirement) -> Verdict {
        let id = self.requests[request].intent.request_id();
        let answer = self.ask(promise, &format!("{command} {id}")).await?;
        let verdict = self.judge(promise, ensure(answer.code == 0, answer.text));
        self.requests[request].stopped = verdict.is_ok().then_some(promise);
        self.continue_after(verdict);
        Ok(())
    }

    /// Removes every other obstacle. The requests that nobody has stopped must then be signed, which shows that the
    /// stopped ones would have been.
    pub async fn check_requests(&mut self) -> Verdict {
        self.change_rule(Rule::Original).await?;
        self.command(Requirement::FreezesLift, "unfreeze --key board").await?;

        for request in self.requests.iter().filter(|request| request.stopped.is_none()) {
            let is_signed = async |site: &Site| approve_and_sign(&site.cluster.at(0), &request.intent).await;
            require(&mut self.site, Requirement::KeysSign, is_signed).await?;
        }

        for request in &self.requests {
            if let Some(promise) = request.stopped {
                self.judge(promise, stays_unsigned(&self.site, &request.intent).await)?;
            }
        }
        Ok(())
    }
}

async fn approve_and_sign(node: &Client, intent: &SignedIntent) -> Outcome {
    for approver in ASKED {
        // The request may have this approval already, or have ended.
        let _ = submit_approval(node, intent.request_id(), approver).await;
    }
    node.sign(intent).await?;
    Ok(())
}

async fn stays_unsigned(site: &Site, intent: &SignedIntent) -> Outcome {
    let id = intent.request_id();
    for node in 0..SIGNERS {
        let client = site.cluster.at(node);
        ensure(approve_and_sign(&client, intent).await.is_err(), format!("node {node} signs {id}"))?;
        let state = client.request(id).await?.state;
        ensure(!matches!(state, RequestState::Completed(_)), format!("node {node} has signed {id}"))?;
    }
    Ok(())
}

/// What `policy.cedar` has in front of the `permit` for these requests.
fn text_before_permit(rule: Rule) -> &'static str {
    match rule {
        Rule::Original => r#"@id("minutes") @approvals("2 of treasury")"#,
        Rule::Forbidden => {
            r#"@id("no-minutes") forbid (principal, action == Action::"sign_message", resource == Key::"board");
@id("minutes") @approvals("2 of treasury")"#
        }
        Rule::OtherApprovers => r#"@id("minutes") @approvals("1 of risk")"#,
        Rule::NoApprovals => r#"@id("minutes")"#,
    }
}
