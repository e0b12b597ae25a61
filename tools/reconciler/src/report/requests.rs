//! The status of each signed request in the report.

use super::Report;
use crate::model::{RequestRow, Settlement, Status};
use crate::state;
use crate::watcher::Progress;
use rusqlite::Connection;
use tally_domain::{KeyName, UnixMillis};

/// The kinds of request, as the table `requests` names them, that a chain is expected to settle.
const TRANSACTION_KINDS: [&str; 2] = ["evm_transaction", "psbt"];

/// The kind that a bank statement settles.
const BANK_KIND: &str = "iso20022";

/// The status of a request in the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Standing {
    Paid,
    Failed,
    Outstanding,
    Unknown,
    NotCovered,
}

/// The number of requests with each status.
#[derive(Debug, Default, PartialEq, Eq, serde::Serialize)]
pub(super) struct Counts {
    pub(super) paid: u64,
    pub(super) failed: u64,
    pub(super) outstanding: u64,
    pub(super) unknown: u64,
    pub(super) not_covered: u64,
}

/// One signed request.
pub(super) struct Line {
    pub(super) row: RequestRow,
    pub(super) id: String,
    pub(super) tenant: String,
    pub(super) key: KeyName,
    pub(super) chain: String,
    pub(super) kind: String,
    pub(super) signed_at: UnixMillis,
    pub(super) standing: Standing,
    pub(super) transaction: Option<String>,
    pub(super) block: Option<u64>,
    pub(super) detail: String,
}

impl Line {
    /// Only a plain message is known to move nothing.
    pub(super) fn may_move_value(&self) -> bool {
        self.kind != "message"
    }

    pub(super) fn is_replaced(&self) -> bool {
        [Settlement::NONCE_USED, Settlement::COIN_SPENT].contains(&self.detail.as_str())
    }
}

/// Passes each request of a watched key to `each`, in the order of the logs, and counts them.
pub(super) fn each(
    report: &Report,
    db: &Connection,
    mut each: impl FnMut(Line) -> anyhow::Result<()>,
) -> anyhow::Result<Counts> {
    let mut query = db.prepare(
        "SELECT requests.row AS row, request_id, tenant, key, chain, kind, signed_ms, status, tx, block, detail
         FROM requests LEFT JOIN settlements ON request = requests.row ORDER BY requests.row",
    )?;
    let mut rows = query.query([])?;
    let mut counts = Counts::default();
    while let Some(row) = rows.next()? {
        let key = KeyName::parse(&row.get::<_, String>("key")?)?;
        if !report.keys.contains(&key) {
            continue;
        }
        let chain: String = row.get("chain")?;
        let kind: String = row.get("kind")?;
        let settlement = state::read_settlement(row)?;
        let (standing, reason) = standing(report, &key, &chain, &kind, settlement.as_ref().map(|s| s.status));
        *match standing {
            Standing::Paid => &mut counts.paid,
            Standing::Failed => &mut counts.failed,
            Standing::Outstanding => &mut counts.outstanding,
            Standing::Unknown => &mut counts.unknown,
            Standing::NotCovered => &mut counts.not_covered,
        } += 1;
        let (transaction, block, detail) = match settlement {
            Some(Settlement { transaction, block, detail, .. }) => (transaction, block, detail),
            None => Default::default(),
        };
        each(Line {
            row: RequestRow(row.get("row")?),
            id: row.get("request_id")?,
            tenant: row.get("tenant")?,
            signed_at: state::read_time(row, "signed_ms")?,
            transaction: Some(transaction).filter(|transaction| !transaction.is_empty()),
            detail: reason.map_or(detail, str::to_owned),
            key,
            chain,
            kind,
            standing,
            block,
        })?;
    }
    Ok(counts)
}

/// The status of a request, with a reason if the settlement does not give it.
fn standing(
    report: &Report,
    key: &KeyName,
    chain: &str,
    kind: &str,
    status: Option<Status>,
) -> (Standing, Option<&'static str>) {
    let watching = report.chains.iter().find(|status| status.id == chain && status.keys.contains(key));
    let is_in_doubt = match (status, watching) {
        (Some(Status::Paid), _) => return (Standing::Paid, None),
        (Some(Status::Failed), _) => return (Standing::Failed, None),
        (Some(Status::Unknown), _) => return (Standing::Unknown, None),
        (Some(Status::NotCovered), _) => return (Standing::NotCovered, None),
        _ if kind == BANK_KIND => !report.bank_doubts.is_empty(),
        // The chain has marked all typed data that it cannot settle as not covered.
        (_, Some(watching)) if status.is_some() || TRANSACTION_KINDS.contains(&kind) || kind == "typed_data" => {
            watching.progress != Progress::Current || !watching.doubts(report.interval).is_empty()
        }
        // A transaction that was signed as a raw digest names no chain.
        (Some(Status::Pending), _) if chain.is_empty() => false,
        _ if super::unwatched::is_unsupported(chain) => {
            return (Standing::NotCovered, Some("Solana and Tron are not reconciled yet"));
        }
        _ if TRANSACTION_KINDS.contains(&kind) => {
            return (Standing::NotCovered, Some("the key has no starting block on this chain"));
        }
        _ => return (Standing::NotCovered, Some("it is not a transaction or a payment file")),
    };
    if is_in_doubt && kind == BANK_KIND {
        (Standing::Unknown, Some("it is not known to be final, and the bank statements are in doubt"))
    } else if is_in_doubt {
        (Standing::Unknown, Some("it is not known to be final, and the scan of its chain is in doubt"))
    } else if report.view.incomplete.contains_key(key) {
        (Standing::Unknown, Some("it is not known to be final, and the logs are incomplete"))
    } else {
        (Standing::Outstanding, None)
    }
}
