//! Gives a console user the proof of a signature (docs/integrate/proofs.md).
//!
//! A proof contains the signature, and a login must not let anyone broadcast a payment or present a credential. The
//! audience is therefore a subset of that of `GetProof`; see [`audience`].

use super::Console;
use super::pending::RequestRef;
use super::response::{ApiResult, to_base64};
use super::sessions::ConsoleUser;
use crate::search;
use serde::Serialize;
use tally_channel::console::{GetProof, GetSigned, RequestName, Signed, SignedKind};
use tally_domain::outcome::Progress;
use tally_domain::{Digest, Reason, RequestId};
use tally_search_index::{Entry, HistoryEvent, Scope};

/// A request that the user may see.
pub struct VisibleRequest {
    pub name: RequestName,
    pub entry: Entry,
    pub history: Vec<HistoryEvent>,
}

/// What a user gets of a proof, or why the user gets nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Offer {
    /// The proof and the intent.
    WithIntent,
    /// Only the proof.
    WithoutIntent,
    /// The transaction could still be broadcast.
    NotConfirmed,
    /// The signature never becomes public, as with a payment file.
    OperatorsOnly,
    /// The signature could be a credential, or the node cannot tell what was signed.
    ClientOnly,
}

#[derive(Serialize)]
pub struct Offered {
    offer: Offer,
}

/// The contents of the two files that `tally request proof` writes.
#[derive(Serialize)]
pub struct Download {
    proof: String,
    intent: Option<String>,
}

impl VisibleRequest {
    /// Looks the request up. One that the user may not see is reported as not found.
    pub async fn find(console: &Console, user: &ConsoleUser, request: RequestRef) -> ApiResult<Self> {
        let name = request.parse()?;
        let scope = Scope::ConsoleUser(user.access.clone());
        let lookup = search::query(&console.search, move |index, _| {
            let Some(entry) = index.find(&scope, &name.tenant, RequestId(name.id), 0)? else { return Ok(None) };
            Ok(Some(Self { history: index.history(&entry)?, name, entry }))
        });
        Ok(lookup.await?.found.ok_or(Reason::RequestNotFound)?)
    }

    async fn signed(&self, console: &Console) -> ApiResult<Signed> {
        let signed = console.node.call(GetSigned(self.name.clone())).await?;
        let is_same_intent = Digest(signed.intent_digest).to_string() == self.entry.intent;
        if is_same_intent { Ok(signed) } else { Err(Reason::RequestNotFound.into()) }
    }
}

/// Says what [`download`] would return, without making the node sign a checkpoint.
pub async fn offer(console: &Console, user: &ConsoleUser, request: RequestRef) -> ApiResult<Offered> {
    let request = VisibleRequest::find(console, user, request).await?;
    Ok(Offered { offer: audience(user, &request, &request.signed(console).await?) })
}

/// Returns the proof, and the intent if the user may have it.
pub async fn download(console: &Console, user: &ConsoleUser, request: RequestRef) -> ApiResult<Download> {
    let request = VisibleRequest::find(console, user, request).await?;
    let signed = request.signed(console).await?;
    let intent = match audience(user, &request, &signed) {
        Offer::WithIntent => signed.intent.map(|intent| to_base64(&intent.0)),
        Offer::WithoutIntent => None,
        Offer::NotConfirmed | Offer::OperatorsOnly | Offer::ClientOnly => return Err(Reason::Acl.into()),
    };
    Ok(Download { proof: console.node.call(GetProof(request.name)).await?, intent })
}

/// Decides what the user gets.
///
/// To operate another client of the tenant is not enough, even an auditor, although that client could call `GetProof`:
/// approvers are made operators of a client so that they can freeze keys. A false report of `final` reveals nothing
/// new, because the client that sent it may fetch the signature itself.
fn audience(user: &ConsoleUser, request: &VisibleRequest, signed: &Signed) -> Offer {
    let mut operated = user.access.clients.iter().filter_map(|id| user.bundle.roster().client(id));
    let is_operator = operated.any(|client| client.tenant == request.name.tenant && client.id == signed.client);
    match signed.kind {
        SignedKind::Other => Offer::ClientOnly,
        _ if is_operator && signed.intent.is_some() => Offer::WithIntent,
        _ if is_operator => Offer::WithoutIntent,
        SignedKind::Transaction if request.entry.state == Progress::Final.as_str() => Offer::WithoutIntent,
        SignedKind::Transaction => Offer::NotConfirmed,
        SignedKind::PrivatePayment => Offer::OperatorsOnly,
    }
}
