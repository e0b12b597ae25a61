//! `tally approve`, `tally reject` and `tally approvals`. The approver sees a summary that each node decodes
//! independently. Nothing is signed if two nodes disagree or too few respond.

mod agree;
mod person;
mod show;

pub use show::{Approvals, pending_lines, said_json, said_lines, to_json};

use crate::input;
use crate::output::{Shown, Usage, field};
use agree::{Agreed, agreed};
use anyhow::{Context as _, bail};
use person::Person;
use serde_json::json;
use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use tally_client::{Client, ClientError, PendingInfo, SaidInfo, signing_key};
use tally_domain::approval::{APPROVAL_TYPE, Verdict};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::{Approval, PersonName, RequestId};

/// `tally approve ID --key FILE`
#[derive(Debug, clap::Args)]
pub struct Approve {
    #[command(flatten)]
    asked: Asked,
}

/// `tally reject ID --key FILE`
#[derive(Debug, clap::Args)]
pub struct Reject {
    #[command(flatten)]
    asked: Asked,
    /// The reason for the rejection: one line of at most 256 bytes.
    ///
    /// Every node records it in its audit log. Requires a bundle of edition 2.
    #[arg(long, value_parser = |text: &str| Approval::is_reason(text).then(|| text.to_owned()).ok_or("give one line of at most 256 bytes"))]
    reason: Option<String>,
}

#[derive(Debug, clap::Args)]
struct Asked {
    /// The request ID, as 32 hex digits.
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
    /// Runs the command.
    pub async fn run(self, client: &Client) -> anyhow::Result<Shown> {
        self.asked.run(client, Verdict::Approve, "").await
    }
}

impl Reject {
    /// Runs the command.
    pub async fn run(self, client: &Client) -> anyhow::Result<Shown> {
        self.asked.run(client, Verdict::Reject, &self.reason.unwrap_or_default()).await
    }
}

impl Asked {
    async fn run(self, client: &Client, verdict: Verdict, reason: &str) -> anyhow::Result<Shown> {
        let key = signing_key(&self.key).map_err(ClientError::from)?;
        if !self.yes && !std::io::stdin().is_terminal() {
            return Err(Usage("cannot ask for confirmation without a terminal; review the request with `tally request show`, then pass --yes".into()).into());
        }
        let agreed = agreed(client, self.id).await?;
        let person = match person::of(&agreed, &key.verifying_key(), verdict)? {
            Person::Asked(person) => person,
            Person::Heard(before) => return Ok(heard(&agreed, &before)),
        };
        if !self.yes {
            confirm(&agreed, verdict)?;
        }
        let taken = sign(client, &agreed, &person, &key, verdict, reason).await?;
        Ok(shown(&agreed, &person, verdict, &taken))
    }
}

/// Approves or rejects a request without a confirmation prompt. Returns the view that the nodes agreed on.
pub async fn decide(client: &Client, id: RequestId, key: &Path, verdict: Verdict) -> anyhow::Result<Agreed> {
    let key = signing_key(key).map_err(ClientError::from)?;
    let agreed = agreed(client, id).await?;
    if let Person::Asked(person) = person::of(&agreed, &key.verifying_key(), verdict)? {
        sign(client, &agreed, &person, &key, verdict, "").await?;
    }
    Ok(agreed)
}

async fn sign(
    client: &Client,
    agreed: &Agreed,
    person: &PersonName,
    key: &SigningKey,
    verdict: Verdict,
    reason: &str,
) -> anyhow::Result<Taken> {
    let body = statement(client, &agreed.shown, person.clone(), verdict).to_bytes_with_reason(reason);
    submit(client, &key.seal(APPROVAL_TYPE, body)).await
}

/// Builds the approval deterministically, so that repeating the command changes nothing.
fn statement(client: &Client, shown: &PendingInfo, person: PersonName, verdict: Verdict) -> Approval {
    Approval {
        cluster: client.profile().cluster.clone(),
        tenant: shown.tenant.clone(),
        request_id: shown.request_id,
        intent_digest: shown.intent_digest,
        summary_digest: shown.summary_digest,
        bundle: shown.bundle,
        verdict,
        person,
        expires_at: shown.expires_at,
    }
}

fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Approve => "approve",
        Verdict::Reject => "reject",
    }
}

fn confirm(agreed: &Agreed, verdict: Verdict) -> anyhow::Result<()> {
    let mut err = std::io::stderr().lock();
    let word = word(verdict);
    let lines = agreed.lines().join("\n");
    write!(err, "{lines}\nTo {word} exactly this, type `{word}`: ").context("cannot write the confirmation prompt")?;
    err.flush().context("cannot write the confirmation prompt")?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer).context("cannot read the answer")?;
    if answer.trim() == word { Ok(()) } else { bail!("not confirmed; nothing was signed") }
}

/// The result of submitting the decision to each endpoint.
struct Taken {
    last: PendingInfo,
    by: Vec<String>,
    not_by: Vec<(String, ClientError)>,
}

/// Submits the decision to every endpoint. Nodes also forward it to each other, but direct delivery does not depend on
/// that.
async fn submit(client: &Client, envelope: &Envelope) -> anyhow::Result<Taken> {
    let (mut last, mut by, mut not_by) = (None, Vec::new(), Vec::new());
    for (index, endpoint) in client.endpoints().enumerate() {
        let Some(one) = client.only(index) else { continue };
        match one.once().submit_approval(envelope).await {
            Ok(pending) => {
                by.push(endpoint.to_owned());
                last = Some(pending);
            }
            // The request already has enough approvals and has been signed.
            Err(e) if last.is_some() && e.refused().is_some_and(|r| r.reason == tally_domain::Reason::NotWaiting) => {
                by.push(endpoint.to_owned());
            }
            Err(error) => not_by.push((endpoint.to_owned(), error)),
        }
    }
    match last {
        Some(last) => Ok(Taken { last, by, not_by }),
        None => Err(not_by.into_iter().next().map_or_else(|| anyhow::anyhow!("no endpoint"), |(_, e)| e.into())),
    }
}

fn shown(agreed: &Agreed, person: &PersonName, verdict: Verdict, taken: &Taken) -> Shown {
    let head = match verdict {
        Verdict::Approve => format!("APPROVED by {person}"),
        Verdict::Reject => format!("REJECTED by {person}; the rejection is final"),
    };
    let mut lines = vec![head];
    lines.extend(agreed.lines());
    lines.push(field("accepted by", taken.by.join(", ")));
    lines.extend(taken.not_by.iter().map(|(endpoint, why)| field("not accepted by", format!("{endpoint}: {why}"))));
    lines.push(field("state", &taken.last.state));
    lines.extend(show::missing_lines(&taken.last));
    let not_by: Vec<_> = taken.not_by.iter().map(|(e, why)| json!({ "endpoint": e, "why": why.to_string() })).collect();
    let document = json!({
        "verdict": person::word(verdict), "person": person.as_str(), "taken_by": taken.by, "not_taken_by": not_by,
        "request": to_json(&PendingInfo { summary: agreed.shown.summary.clone(), ..taken.last.clone() }),
    });
    Shown::done(lines.join("\n"), document)
}

/// Reports that the approver has already made this decision with this key.
fn heard(agreed: &Agreed, before: &SaidInfo) -> Shown {
    let SaidInfo { person, verdict, at, .. } = before;
    let mut lines = vec![format!("ALREADY {} by {person} at {at}; nothing changes", verdict.to_uppercase())];
    lines.extend(agreed.lines());
    lines.push(field("state", &agreed.shown.state));
    lines.extend(show::missing_lines(&agreed.shown));
    let document = json!({
        "verdict": verdict, "person": person.as_str(), "already_at": at.to_string(), "taken_by": [], "not_taken_by": [],
        "request": to_json(&agreed.shown),
    });
    Shown::done(lines.join("\n"), document)
}
