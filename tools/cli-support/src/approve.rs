//! `tally approve`, `tally reject` and `tally approvals`. The approver sees a summary that each node decodes
//! independently. No approval is signed if two nodes disagree or too few respond.

mod agree;
mod approver;
mod reasons;
mod reject;
mod show;

pub use reasons::reason_lines;
pub use show::{Approvals, decision_lines, pending_lines, unsigned_lines};

use crate::input;
use crate::output::{CommandOutput, UsageError, field};
use agree::{AgreedView, NodeResponse, agreed_view, median};
use anyhow::{Context as _, bail};
use approver::ApproverStatus;
use reject::Rejection;
use serde_json::json;
use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use tally_client::{ApprovalInfo, Client, ClientError, PendingInfo, signing_key};
use tally_domain::approval::{ExtendedWindow, Verdict};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::{Approval, ApproverName, RequestId, UnixMillis};

/// `tally approve ID --key FILE`
#[derive(Debug, clap::Args)]
pub struct Approve {
    #[command(flatten)]
    asked: DecisionArgs,
}

/// `tally reject ID --key FILE`
#[derive(Debug, clap::Args)]
pub struct Reject {
    #[command(flatten)]
    asked: DecisionArgs,
    /// The reason for the rejection: one line of at most 256 bytes.
    ///
    /// Every node records it in its audit log. Requires a bundle of edition 2.
    #[arg(long, value_parser = |text: &str| Approval::is_valid_reason(text).then(|| text.to_owned()).ok_or("give one line of at most 256 bytes"))]
    reason: Option<String>,
}

#[derive(Debug, clap::Args)]
struct DecisionArgs {
    /// The request ID, as 32 hex digits or a UUID.
    #[arg(value_parser = input::request_id)]
    id: RequestId,
    /// The approver's private key file, with mode 0400.
    ///
    /// The file has one line: `ed25519:` followed by 64 hex digits.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Sign without asking for confirmation. Required if standard input is not a terminal.
    #[arg(long)]
    yes: bool,
}

impl Approve {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let key = self.asked.signing_key()?;
        let view = agreed_view(client, self.asked.id).await?;
        let approver = match approver::identify(&view, &key.verifying_key(), Verdict::Approve)? {
            ApproverStatus::Undecided(approver) => approver,
            ApproverStatus::AlreadyDecided(earlier_decision) => return Ok(render_repeated(&view, &earlier_decision)),
        };

        if !self.asked.yes {
            confirm(&view.lines(), Verdict::Approve)?;
        }
        let submission = sign(client, &view, &approver, &key, Verdict::Approve).await?;
        Ok(render(format!("APPROVED by {approver}"), &view, &approver, Verdict::Approve, &submission))
    }
}

impl Reject {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let key = self.asked.signing_key()?;
        let rejection = Rejection::prepare(client, self.asked.id, &key).await?;
        if !self.asked.yes {
            confirm(&rejection.lines(), Verdict::Reject)?;
        }
        rejection.submit(client, &key, &self.reason.unwrap_or_default()).await
    }
}

impl DecisionArgs {
    /// Reads the approver's key. Fails early if the decision could not be confirmed.
    fn signing_key(&self) -> anyhow::Result<SigningKey> {
        let key = signing_key(&self.key).map_err(ClientError::from)?;
        if !self.yes && !std::io::stdin().is_terminal() {
            return Err(UsageError(
                "cannot ask for confirmation without a terminal; review the request with `tally \
                 request show`, then pass --yes"
                    .into(),
            )
            .into());
        }
        Ok(key)
    }
}

/// Approves or rejects a request without a confirmation prompt. Returns the view that the nodes agreed on.
pub async fn decide(client: &Client, id: RequestId, key: &Path, verdict: Verdict) -> anyhow::Result<AgreedView> {
    let key = signing_key(key).map_err(ClientError::from)?;
    let view = agreed_view(client, id).await?;
    if let ApproverStatus::Undecided(approver) = approver::identify(&view, &key.verifying_key(), verdict)? {
        sign(client, &view, &approver, &key, verdict).await?;
    }
    Ok(view)
}

async fn sign(
    client: &Client,
    view: &AgreedView,
    approver: &ApproverName,
    key: &SigningKey,
    verdict: Verdict,
) -> anyhow::Result<Submission> {
    let approval = build_approval(client, &view.request, approver.clone(), verdict);
    let mut responses = submit(client, &approval.sign(key)).await;
    if let Some(expires_at) = final_expiry(&responses).filter(|_| verdict == Verdict::Approve) {
        responses = submit(client, &Approval { expires_at, ..approval }.sign(key)).await;
    }
    summarize(responses)
}

/// The expiry time to sign if most nodes ask for a final approval. It comes from the nodes' clocks, so the approver's
/// own clock does not matter.
fn final_expiry(responses: &[NodeResponse]) -> Option<UnixMillis> {
    let requested = |(_, response): &NodeResponse| {
        let refused = response.as_ref().err()?.refused()?;
        refused.metadata.get(ExtendedWindow::FINAL_EXPIRY_KEY)?.parse().ok().map(UnixMillis)
    };
    let times: Vec<_> = responses.iter().filter_map(requested).collect();
    let accepted = responses.iter().filter(|(_, response)| response.is_ok()).count();
    if times.len() > accepted { median(times) } else { None }
}

/// Builds the approval deterministically, so that repeating the command changes nothing.
fn build_approval(client: &Client, pending: &PendingInfo, approver: ApproverName, verdict: Verdict) -> Approval {
    Approval {
        cluster: client.profile().cluster.clone(),
        tenant: pending.tenant.clone(),
        request_id: pending.request_id,
        intent_digest: pending.intent_digest,
        summary_digest: pending.summary_digest,
        bundle: pending.bundle,
        verdict,
        approver,
        expires_at: pending.expires_at,
    }
}

fn verb(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Approve => "approve",
        Verdict::Reject => "reject",
    }
}

fn confirm(lines: &[String], verdict: Verdict) -> anyhow::Result<()> {
    let mut err = std::io::stderr().lock();
    let verb = verb(verdict);
    let lines = lines.join("\n");
    write!(err, "{lines}\nTo {verb} exactly this, type `{verb}`: ").context("cannot write the confirmation prompt")?;
    err.flush().context("cannot write the confirmation prompt")?;
    let mut response = String::new();
    std::io::stdin().lock().read_line(&mut response).context("cannot read the answer")?;
    if response.trim() == verb { Ok(()) } else { bail!("not confirmed; nothing was signed") }
}

/// The result of submitting the decision to each endpoint.
struct Submission {
    latest_status: PendingInfo,
    accepted_by: Vec<String>,
    failures: Vec<(String, ClientError)>,
}

/// Submits the decision to every endpoint. Nodes also forward it to each other, but direct delivery does not depend on
/// that.
async fn submit(client: &Client, envelope: &Envelope) -> Vec<NodeResponse> {
    let mut responses = Vec::new();
    for (index, endpoint) in client.endpoints().enumerate() {
        let Some(node) = client.only(index) else { continue };
        responses.push((endpoint.to_owned(), node.once().submit_approval(envelope).await));
    }
    responses
}

/// Fails unless at least one node has accepted the decision.
fn summarize(responses: Vec<NodeResponse>) -> anyhow::Result<Submission> {
    let mut latest_status = None;
    let mut accepted_by = Vec::new();
    let mut failures = Vec::new();
    for (endpoint, response) in responses {
        match response {
            Ok(pending) => {
                accepted_by.push(endpoint);
                latest_status = Some(pending);
            }
            // The request already has enough approvals and has been signed.
            Err(e)
                if latest_status.is_some()
                    && e.refused().is_some_and(|r| r.reason == tally_domain::Reason::NotWaiting) =>
            {
                accepted_by.push(endpoint);
            }
            Err(error) => failures.push((endpoint, error)),
        }
    }
    match latest_status {
        Some(latest_status) => Ok(Submission { latest_status, accepted_by, failures }),
        None => Err(failures
            .into_iter()
            .next()
            .map_or_else(|| anyhow::anyhow!("the profile has no endpoint"), |(_, e)| e.into())),
    }
}

fn render(
    headline: String,
    view: &AgreedView,
    approver: &ApproverName,
    verdict: Verdict,
    submission: &Submission,
) -> CommandOutput {
    let mut lines = vec![headline];
    lines.extend(view.lines());
    lines.push(field("accepted by", submission.accepted_by.join(", ")));
    lines.extend(
        submission.failures.iter().map(|(endpoint, why)| field("not accepted by", format!("{endpoint}: {why}"))),
    );
    lines.push(field("state", &submission.latest_status.state));
    let deadline = submission.latest_status.expires_at;
    if deadline < view.request.expires_at {
        lines.push(field("until", format!("{deadline}; the request expires then if it has not been signed")));
    }
    lines.extend(show::missing_lines(&submission.latest_status));
    let failures: Vec<_> =
        submission.failures.iter().map(|(e, why)| json!({ "endpoint": e, "why": why.to_string() })).collect();
    let document = json!({
        "verdict": approver::verdict_name(verdict), "person": approver.as_str(), "taken_by": submission.accepted_by,
        "not_taken_by": failures,
        "request": PendingInfo { summary: view.request.summary.clone(), ..submission.latest_status.clone() },
    });
    CommandOutput::success(lines.join("\n"), document)
}

/// Reports that the approver has already made this decision with this key.
fn render_repeated(view: &AgreedView, earlier_decision: &ApprovalInfo) -> CommandOutput {
    let ApprovalInfo { person: approver, verdict, at, .. } = earlier_decision;
    let mut lines = vec![format!("ALREADY {} by {approver} at {at}; nothing changes", verdict.to_uppercase())];
    lines.extend(view.lines());
    lines.push(field("state", &view.request.state));
    lines.extend(show::missing_lines(&view.request));
    let document = json!({
        "verdict": verdict, "person": approver.as_str(), "already_at": at.to_string(), "taken_by": [],
        "not_taken_by": [],
        "request": view.request,
    });
    CommandOutput::success(lines.join("\n"), document)
}
