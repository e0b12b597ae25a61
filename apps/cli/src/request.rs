//! `tally request`: shows, watches and cancels requests.

pub mod list;
pub mod watch;

use serde_json::{Value, json};
use std::path::PathBuf;
use tally_cli_support::approve;
use tally_cli_support::formatting::utc;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Printer, field, merge};
use tally_cli_support::proof::{ProofFiles, ProofWait};
use tally_client::{Client, RequestDetails, RequestInfo, RequestReport, RequestState};
use tally_domain::outcome::Progress;
use tally_domain::{Action, ActionKind, ClientId, Reason, RequestId};

/// The state that nodes report once a request has enough approvals.
const APPROVED: &str = "approved";

/// `tally request ...`
#[derive(Debug, clap::Subcommand)]
pub enum Request {
    /// Show a request, as reported by the node that knows most about it.
    Show {
        /// The request ID, as 32 hex digits or a UUID.
        #[arg(value_parser = input::request_id)]
        id: RequestId,
    },
    /// List the most recent requests with their time, amount and payee, optionally filtered.
    List(list::List),
    /// Fetch the proof that a request's signatures are in a node's audit log.
    ///
    /// The proof contains the signatures, even those of an archived request. `tally audit proof` shows them.
    Proof {
        /// The request ID, as 32 hex digits or a UUID.
        #[arg(value_parser = input::request_id)]
        id: RequestId,
        /// The new file for the proof. Defaults to ID.tlog-proof. The intent is written to FILE.intent.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        #[command(flatten)]
        wait: ProofWait,
    },
    /// Report the outcome of a signed payment to every node.
    ///
    /// The nodes sign payments but never submit them, so only the client knows the outcome.
    Outcome {
        /// The request ID, as 32 hex digits or a UUID.
        #[arg(value_parser = input::request_id)]
        id: RequestId,
        /// The outcome: `sent` (submitted to the network or bank), `final` (paid) or `failed` (will not be paid).
        #[arg(value_parser = |word: &str| Progress::parse(word).ok_or("give sent, final or failed"))]
        progress: Progress,
        /// The transaction hash, or the bank's reference.
        #[arg(long, default_value = "")]
        transaction: String,
    },
    /// Cancel one of this client's requests permanently. A signature that already exists remains valid.
    Cancel {
        /// The request ID, as 32 hex digits or a UUID.
        #[arg(value_parser = input::request_id)]
        id: RequestId,
        /// Show the request that would be cancelled, without cancelling it.
        #[arg(long)]
        dry_run: bool,
    },
    /// Print a line whenever a request changes on one node, until interrupted.
    Watch {
        /// Resume from a cursor (a position in one node's changes) that was printed earlier, on the node that the
        /// cursor names.
        ///
        /// Pass NODE/0, such as node-1/0, to start from that node's first request. By default, the command shows only
        /// new changes, from the first node that responds.
        #[arg(long, value_name = "CURSOR", default_value = "")]
        from: String,
        /// Exit after this number of changes.
        #[arg(long)]
        count: Option<u64>,
    },
}

impl Request {
    pub async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Show { id } => {
                let RequestReport { request, silent, is_in_doubt, .. } = client.request_report(id).await?;
                // The details come from the log, which has only the refusal of a later attempt.
                let details = list::details_of(client, &request).await.filter(|_| !is_in_doubt);
                let document = merge(to_json(&request), json!({ "details": details.as_ref().map(list::details_json) }));
                let mut document = match details.as_ref().and_then(|details| list::reported_outcome(&request, details))
                {
                    Some((outcome, transaction)) => {
                        merge(document, json!({ "outcome": outcome, "transaction": transaction }))
                    }
                    None => document,
                };
                let Unsigned { reasons, facts } = unsigned_lines(client, &request).await;
                let mut lines = vec![detailed_text(&request, details.as_ref(), reasons)];
                lines.extend(facts);
                if is_in_doubt {
                    lines.push(field("in doubt", "the card may have been charged; ask the processor"));
                    document = merge(document, json!({ "in_doubt": true }));
                }
                let text = lines.join("\n");
                if silent.is_empty() {
                    return Ok(CommandOutput::success(text, document));
                }
                let warning = field("silent", format!("{}; the request may be completed there", silent.join(", ")));
                Ok(CommandOutput::success(format!("{text}\n{warning}"), merge(document, json!({ "silent": silent }))))
            }
            Self::Cancel { id, dry_run: true } => {
                let request = client.find_request(id).await?;
                Ok(render_cancel_plan(&request, &client.profile().client))
            }
            Self::Cancel { id, dry_run: false } => Ok(render_cancelled(&client.cancel_request(id).await?)),
            Self::Proof { id, out: path, wait } => {
                let path = path.unwrap_or_else(|| format!("{id}.tlog-proof").into());
                ProofFiles::prepare(path, wait, Some(id))?.save(client, id).await
            }
            Self::List(list) => list.run(client, out).await,
            Self::Outcome { id, progress, transaction } => {
                let not_notified =
                    client.report_outcome(id, progress, &transaction, tally_cli_support::clock::now()).await?;
                let lines =
                    not_notified.iter().map(|(endpoint, error)| field("not notified", format!("{endpoint}: {error}")));
                let lines: Vec<_> =
                    std::iter::once(format!("request {id} is {}", progress.as_str())).chain(lines).collect();
                let not_notified: Vec<_> = not_notified.iter().map(|(endpoint, _)| endpoint).collect();
                let document =
                    json!({ "request_id": id.to_string(), "progress": progress.as_str(), "not_told": not_notified });
                Ok(CommandOutput::success(lines.join("\n"), document))
            }
            Self::Watch { from, count } => watch::run(client, out, from, count).await,
        }
    }
}

fn render_cancelled(request: &RequestInfo) -> CommandOutput {
    let headline = "CANCELLED: the request can no longer be signed";
    CommandOutput::success(
        format!("{headline}\n{}", request_text(request)),
        merge(to_json(request), json!({ "verdict": "cancelled" })),
    )
}

fn is_cancellable(action: &str) -> bool {
    ActionKind::parse(action).is_some_and(ActionKind::is_cancellable)
}

/// Describes what `tally request cancel` would do to the request if this client ran it.
fn render_cancel_plan(request: &RequestInfo, caller: &ClientId) -> CommandOutput {
    let (would_cancel, headline) = match &request.state {
        _ if request.client != *caller => {
            (false, format!("the request belongs to {}, and only that client can cancel it", request.client))
        }
        RequestState::Completed(_) => (false, "the request is completed, and cannot be cancelled".into()),
        RequestState::Refused(state_text) if state_text == Reason::Cancelled.as_str() => {
            (false, "the request is already cancelled".into())
        }
        _ if !is_cancellable(&request.action) => (false, format!("{} requests cannot be cancelled", request.action)),
        RequestState::Received | RequestState::AwaitingApproval(_) | RequestState::Refused(_) => {
            (true, "would be cancelled permanently: the request could no longer be signed".into())
        }
    };
    let plan = json!({ "verdict": "nothing cancelled", "dry_run": true, "would_cancel": would_cancel });
    CommandOutput::success(format!("{headline}\n{}", request_text(request)), merge(to_json(request), plan))
}

/// The lines about a pending request that approvers do not sign.
#[derive(Default)]
struct Unsigned {
    /// Why it waits.
    reasons: Vec<String>,
    /// The facts that its summary lacks.
    facts: Vec<String>,
}

async fn unsigned_lines(client: &Client, request: &RequestInfo) -> Unsigned {
    let RequestState::AwaitingApproval(Some(_)) = &request.state else { return Unsigned::default() };
    match client.pending_details(request.request_id).await {
        Ok(details) => Unsigned {
            reasons: details.reasons.iter().flat_map(approve::reason_lines).collect(),
            facts: approve::unsigned_lines(&details.unsigned_facts, details.request.node.as_str()),
        },
        Err(error) => {
            let unknown =
                field("NOT SIGNED", format!("any warnings or facts that the text lacks are not known: {error}"));
            Unsigned { reasons: Vec::new(), facts: vec![unknown] }
        }
    }
}

fn line(r: &RequestInfo) -> String {
    let key = r.key.as_str();
    let client = r.client.as_str();
    format!("{}  {:<17} {key:<16} {client:<16} {}", r.request_id, r.action, state_text(r))
}

fn state_text(r: &RequestInfo) -> String {
    match &r.state {
        RequestState::Received => "received".into(),
        RequestState::AwaitingApproval(Some(pending)) if pending.state == APPROVED => {
            if r.action == Action::Sign.as_str() {
                "approved, not signed yet".into()
            } else {
                "approved, its client must resend it".into()
            }
        }
        RequestState::AwaitingApproval(_) => "awaiting approval".into(),
        RequestState::Refused(reason) => format!("refused {reason}"),
        RequestState::Completed(_) => "completed".into(),
    }
}

/// The text for a request that a node has started and not finished, even if an earlier attempt was refused.
const NO_RESULT_YET: &str = "The request has no result yet: it is in progress, or the last attempt failed because \
     nodes were unreachable. Send it again with the same request ID to resume it.";

/// Explains a state. Returns `None` for an error reason that this version does not know.
fn explain_state(state: &RequestState) -> Option<&'static str> {
    match state {
        RequestState::Refused(state_text) => Reason::parse(state_text).map(Reason::sentence),
        RequestState::Received => Some(NO_RESULT_YET),
        RequestState::AwaitingApproval(_) | RequestState::Completed(_) => None,
    }
}

fn request_text(r: &RequestInfo) -> String {
    detailed_text(r, None, Vec::new())
}

fn detailed_text(r: &RequestInfo, details: Option<&RequestDetails>, why_it_waits: Vec<String>) -> String {
    let mut lines = vec![format!("request {}", r.request_id), field("state", state_text(r))];
    lines.extend(why_it_waits);
    lines.extend(explain_state(&r.state).map(|sentence| field("reason", sentence)));
    lines.extend(list::forward_outcome_line(r, details));
    if let Some((outcome, transaction)) = details.and_then(|details| list::reported_outcome(r, details)) {
        lines.push(field("outcome", format!("{outcome}, as reported by a client")));
        lines.extend(transaction.map(|id| field("transaction", id.replace(char::is_control, " "))));
    }
    lines.extend([
        field("action", &r.action),
        field("key", &r.key),
        field("tenant", &r.tenant),
        field("client", &r.client),
        field("intent digest", r.intent_digest),
        field("received", utc(r.received_at)),
        field("updated", utc(r.updated_at)),
    ]);
    lines.extend(approve::decision_lines(&r.said));
    let rejection = details.filter(|details| details.state == "rejected" && !details.reason.is_empty());
    lines.extend(rejection.map(|details| field("because", format!("{:?}", details.reason))));
    if let RequestState::AwaitingApproval(Some(pending)) = &r.state {
        lines.extend(approve::pending_lines(pending));
    } else if let Some(details) = details {
        lines.extend(list::payment_lines(details));
    }
    if matches!(r.state, RequestState::Completed(None)) && r.action == Action::Sign.as_str() {
        lines.push(field("signature", format!("archived, or visible only to the requesting client, {}", r.client)));
        lines.push(field("proof", format!("tally request proof {}", r.request_id)));
    }
    if let RequestState::Completed(Some(signed)) = &r.state {
        lines.push(field("rule", &signed.rule));
        if let Some(kind) = crate::sign::wallet::format_of(signed) {
            lines.extend(crate::sign::wallet::lines(kind, signed, false));
            return lines.join("\n");
        }
        lines.push(field("public key", hex::encode(&signed.public_key)));
        lines.extend(crate::sign::signature_lines(signed));
        lines.extend(
            crate::sign::ethereum_signature_hex(signed).map(|signature_with_v| field("ethereum", signature_with_v)),
        );
        if !signed.signed_payload.is_empty() {
            lines.push(field("raw transaction", format!("0x{}", hex::encode(&signed.signed_payload))));
        }
    }
    lines.join("\n")
}

fn to_json(r: &RequestInfo) -> Value {
    let pending = match &r.state {
        RequestState::AwaitingApproval(pending) => pending.as_deref(),
        RequestState::Received | RequestState::Refused(_) | RequestState::Completed(_) => None,
    };
    let (state, reason, signed) = match &r.state {
        RequestState::Received => ("received", None, None),
        RequestState::AwaitingApproval(Some(pending)) if pending.state == APPROVED => {
            ("approved", pending.reason.as_ref(), None)
        }
        RequestState::AwaitingApproval(_) => ("awaiting_approval", None, None),
        RequestState::Refused(reason) => ("refused", Some(reason), None),
        RequestState::Completed(signed) => ("completed", None, signed.as_deref()),
    };
    json!({
        "request_id": r.request_id.to_string(), "state": state, "reason": reason,
        "sentence": explain_state(&r.state), "said": r.said,
        "pending": pending, "action": r.action,
        "key": r.key.as_str(), "tenant": r.tenant.as_str(), "client": r.client.as_str(),
        "intent_digest": r.intent_digest.to_string(), "received_at": utc(r.received_at),
        "received_at_ms": r.received_at.0, "updated_at": utc(r.updated_at), "updated_at_ms": r.updated_at.0,
        "result": signed.map(crate::sign::to_json),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::{Digest, KeyName, Tenant, UnixMillis};

    fn request(state: RequestState) -> RequestInfo {
        RequestInfo {
            tenant: Tenant::parse("acme").unwrap(),
            request_id: RequestId([1; 16]),
            client: ClientId::parse("payouts-1").unwrap(),
            key: KeyName::parse("hot").unwrap(),
            action: "sign".into(),
            intent_digest: Digest::of(b"intent"),
            state,
            received_at: UnixMillis(1_795_298_460_000),
            updated_at: UnixMillis(1_795_298_460_007),
            said: Vec::new(),
        }
    }

    #[test]
    fn request_is_described_before_it_is_cancelled() {
        let caller = ClientId::parse("payouts-1").unwrap();
        let refused = |state_text: &str| RequestState::Refused(state_text.into());
        let freeze = RequestInfo { action: "freeze".into(), ..request(RequestState::Received) };
        let other_clients_request = RequestInfo {
            client: ClientId::parse("payouts-2").unwrap(),
            ..request(RequestState::AwaitingApproval(None))
        };
        for (request, would_cancel, part) in [
            (request(RequestState::AwaitingApproval(None)), true, "would be cancelled permanently"),
            (request(RequestState::Received), true, "would be cancelled"),
            (request(refused("POLICY_DENIED")), true, "would be cancelled"),
            (request(refused("CANCELLED")), false, "is already cancelled"),
            (request(RequestState::Completed(None)), false, "is completed"),
            (RequestInfo { action: "import_key".into(), ..request(RequestState::Received) }, true, "would be"),
            (freeze, false, "freeze requests cannot be cancelled"),
            (other_clients_request, false, "belongs to payouts-2"),
        ] {
            let output = format!("{:?}", render_cancel_plan(&request, &caller));
            assert!(output.contains(part) && output.contains("01010101"), "{output}");
            assert!(output.contains(&format!("\"would_cancel\": Bool({would_cancel})")), "{output}");
        }
        let output = format!("{:?}", render_cancelled(&request(refused("CANCELLED"))));
        for part in [
            "CANCELLED: the request can no longer be signed",
            Reason::Cancelled.sentence(),
            "\"verdict\": String(\"cancelled\")",
        ] {
            assert!(output.contains(part), "{part}: {output}");
        }
    }

    #[test]
    fn reported_outcome_is_shown() {
        let request = request(RequestState::Completed(None));
        let text = |state: &str| {
            let details = RequestDetails { state: state.into(), transaction: "0xabc".into(), ..Default::default() };
            detailed_text(&request, Some(&details), Vec::new())
        };
        assert!(text("unpaid").contains(&field("outcome", "unpaid, as reported by a client")));
        assert!(text("final").contains(&field("transaction", "0xabc")));
        assert!(!text("signed").contains("outcome") && !request_text(&request).contains("outcome"));
    }

    #[test]
    fn refused_request_is_shown_with_reason_text_and_utc_times() {
        let request = request(RequestState::Refused("POLICY_DENIED".into()));
        let text = request_text(&request);
        assert!(text.contains(Reason::PolicyDenied.sentence()), "{text}");
        assert!(text.contains("2026-11-21T22:01:00.000Z") && text.contains("2026-11-21T22:01:00.007Z"), "{text}");
        assert_eq!(to_json(&request)["sentence"], Reason::PolicyDenied.sentence());
        let newer = RequestInfo { state: RequestState::Refused("OF_A_LATER_VERSION".into()), ..request };
        assert!(!request_text(&newer).contains("reason") && to_json(&newer)["sentence"].is_null());
        let open = RequestInfo { state: RequestState::Received, ..newer };
        assert!(
            request_text(&open).contains("no result yet") && !request_text(&open).contains("refused"),
            "{}",
            request_text(&open)
        );
    }
}
