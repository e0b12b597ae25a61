//! Reports settlements to the cluster as outcomes.
//!
//! Changes of settlements are numbered, and each node has its own position in them. A node that was down therefore
//! receives the current outcome of everything that it missed, and the other nodes receive nothing twice.

use crate::model::Status;
use crate::state;
use crate::tenants::{Retry, Tenants};
use anyhow::Context as _;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use rusqlite::{Connection, Row};
use tally_client::{Client, ClientError};
use tally_domain::outcome::{Outcome, Progress};
use tally_domain::{Reason, RequestId, UnixMillis};

/// The most changes that one node receives in one round, so that alerts wait for seconds at most.
const ROUND_MAX: i64 = 500;

/// The calls in flight to one node. It commits concurrent calls together, and must also keep signing.
const IN_FLIGHT_MAX: usize = 16;

#[derive(Debug, PartialEq, Eq)]
struct Change {
    number: i64,
    /// `None` if the cluster has no word for the status, or the request is another tenant's.
    report: Option<Report>,
}

#[derive(Debug, PartialEq, Eq)]
struct Report {
    request: RequestId,
    progress: Progress,
    transaction: String,
    at: UnixMillis,
}

/// One tenant's outcomes for one node.
struct Destination {
    client: Client,
    endpoint: String,
    retry: Retry,
    error: Option<ClientError>,
}

pub(crate) struct Outcomes {
    destinations: Vec<Destination>,
    runtime: tokio::runtime::Handle,
}

impl Outcomes {
    pub(crate) fn new(tenants: &Tenants) -> Self {
        let nodes = tenants.clients.values().flat_map(|client| (0..).map_while(|index| client.pinned(index)));
        let destinations = nodes.map(|client| {
            let endpoint = client.endpoints().collect();
            Destination { client, endpoint, retry: Retry::default(), error: None }
        });
        Self { destinations: destinations.collect(), runtime: tenants.runtime.clone() }
    }

    /// Sends one round to each node, except those that failed recently. Returns whether another round is needed.
    pub(crate) fn send(&mut self, db: &Connection) -> anyhow::Result<bool> {
        let due = self.destinations.iter_mut().filter(|destination| destination.retry.is_due());
        let rounds = self.runtime.block_on(join_all(due.map(|destination| destination.send(db))));
        rounds.into_iter().try_fold(false, |any, has_more| Ok(any | has_more?))
    }

    /// Names the nodes that lack outcomes.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.destinations.iter().filter_map(|Destination { endpoint, error, .. }| {
            Some(format!("outcomes for {endpoint} are kept, and sent later: {}", error.as_ref()?))
        })
    }
}

impl Destination {
    async fn send(&mut self, db: &Connection) -> anyhow::Result<bool> {
        let client = &self.client;
        let tenant = self.client.profile().tenant.as_str();
        let mark = format!("outcomes of {tenant} at {}", self.endpoint);
        let changes = changes_after(db, tenant, state::mark(db, &mark)?.unwrap_or(0))?;
        let calls = changes.iter().map(async |change| match &change.report {
            Some(report) => deliver(client, report).await.map(|()| change.number),
            None => Ok(change.number),
        });
        let mut results = futures_util::stream::iter(calls).buffered(IN_FLIGHT_MAX);
        let mut position = None;
        self.error = loop {
            match results.next().await {
                Some(Ok(number)) => position = Some(number),
                Some(Err(error)) => break Some(error),
                None => break None,
            }
        };
        if let Some(position) = position {
            state::set_mark(db, &mark, position)?;
            self.retry = Retry::default();
        }
        if self.error.is_some() {
            self.retry.record_failure();
        }
        Ok(self.error.is_none() && i64::try_from(changes.len())? == ROUND_MAX)
    }
}

/// Reports one outcome to one node. Also succeeds if the node will never accept it.
async fn deliver(client: &Client, report: &Report) -> Result<(), ClientError> {
    let send = |transaction| client.report_outcome(report.request, report.progress, transaction, report.at);
    let reason = |error: &ClientError| error.refused().map(|refused| refused.reason);
    let result = match send(&report.transaction).await {
        // A bank's reference can look like a card number.
        Err(error) if reason(&error) == Some(Reason::CardInText) => send("").await,
        result => result,
    };
    match result {
        // The node has archived the request, or never had its result.
        Err(error) if matches!(reason(&error), Some(Reason::RequestNotFound | Reason::ParameterRange)) => Ok(()),
        result => result.map(drop),
    }
}

fn changes_after(db: &Connection, tenant: &str, position: i64) -> anyhow::Result<Vec<Change>> {
    let query = "SELECT settlements.*, tenant, request_id, kind, signed_ms FROM settlements
                 JOIN requests ON requests.row = request WHERE change > ? ORDER BY change LIMIT ?";
    state::select(db, query, [position, ROUND_MAX], |row| {
        let report = if row.get::<_, String>("tenant")? == tenant { read_report(row)? } else { None };
        Ok(Change { number: row.get("change")?, report })
    })
}

fn read_report(row: &Row<'_>) -> anyhow::Result<Option<Report>> {
    let Some(settlement) = state::read_settlement(row)? else { return Ok(None) };
    // The latest outcome wins, and other clients report too. `sent` has the time of the signature, so that it cannot
    // replace a final outcome, however late it arrives.
    let signed_at = state::read_time(row, "signed_ms")?;
    let settled_at = state::read_time(row, "changed_ms")?.max(signed_at.plus(1));
    let (progress, at) = match settlement.status {
        // A payment file that was paid becomes pending again when a part of it is returned.
        Status::Pending if row.get::<_, String>("kind")? == "iso20022" => (Progress::Sent, settled_at),
        // The block has another transaction with its nonce, so this one may never have been sent.
        Status::Pending if !settlement.detail.is_empty() => return Ok(None),
        Status::Pending => (Progress::Sent, signed_at),
        Status::Paid => (Progress::Final, settled_at),
        Status::Failed => (Progress::Failed, settled_at),
        Status::Unknown | Status::NotCovered => return Ok(None),
    };
    let request = RequestId::parse(&row.get::<_, String>("request_id")?).context("a stored request ID is damaged")?;
    let transaction = Some(settlement.transaction).filter(|text| Outcome::is_valid_transaction_id(text));
    Ok(Some(Report { request, progress, transaction: transaction.unwrap_or_default(), at }))
}

#[cfg(test)]
mod tests;
