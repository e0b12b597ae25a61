//! One transaction settles one request, although several can have signed the same bytes.

use crate::model::{Finding, FindingKind, RequestRow, Settlement, Status};
use crate::{logs, state};
use rusqlite::Connection;

/// The notes that `tally send` gives a request by default. A payment's ID or a nonce follows.
const SENDER_NOTES: [&str; 2] = ["payment ", "filler for nonce "];

/// Returns the settlement of `request`, whose transaction has the settlement `mined` and belongs to `owner`. Records a
/// finding if two payments may count on that transaction.
pub(crate) fn settle_once(
    db: &Connection,
    chain: &str,
    request: RequestRow,
    owner: RequestRow,
    mined: Settlement,
) -> anyhow::Result<Settlement> {
    if request == owner {
        return Ok(mined);
    }
    let settled = logs::request(db, owner)?.intent;
    let unsettled = logs::request(db, request)?.intent;
    // The sender asks again if an intent expires before its signature arrives.
    if settled.note != unsettled.note || !identifies_payment(&settled.note) {
        let transaction = mined.transaction.clone();
        let detail = format!(
            "requests {} (note {:?}) and {} (note {:?}) have signed the same transaction, {transaction}, which settles \
             only the first. If they are different payments, the second is not paid; check whether two outboxes use \
             one address",
            settled.request_id, settled.note, unsettled.request_id, unsettled.note
        );
        let finding = Finding {
            kind: FindingKind::SharedTransaction,
            subject: format!("{chain} {} {}", unsettled.tenant, unsettled.request_id),
            keys: vec![unsettled.key],
            chain: chain.into(),
            transaction,
            detail,
        };
        state::record_finding(db, &finding)?;
    }
    let detail = format!("the same transaction was signed for request {}, and settles that one", settled.request_id);
    Ok(Settlement { status: Status::Failed, detail, ..mined })
}

/// A caller's own note, such as "rent", can be the same for different payments.
fn identifies_payment(note: &str) -> bool {
    SENDER_NOTES.iter().filter_map(|prefix| note.strip_prefix(prefix)).any(|id| !id.contains(' '))
}
