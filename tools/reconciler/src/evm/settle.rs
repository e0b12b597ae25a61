//! Settles the requests whose evidence has changed. Triggers in the database mark them as due.

use super::Scan;
use super::records::{Use, UseKind};
use super::store::{self, AGREED, Int, address, json, number, optional_number};
use crate::acceptances::{self, Shortfall};
use crate::duplicates::settle_once;
use crate::model::{RequestRow, Settlement, Status};
use crate::state;
use alloy_primitives::{Address, B256};
use rusqlite::{Connection, params};
use tally_settlement::evm::{Execution, Expected, Outcome};

/// The number of requests in one transaction, during which other chains cannot write.
const REQUESTS_AT_ONCE: u64 = 500;

struct Due {
    row: RequestRow,
    address: Address,
    digest: B256,
    nonce: Option<u64>,
    expected: Expected,
    is_grant: bool,
    signed_ms: u64,
    is_settled: bool,
}

/// A use of the request's nonce or digest.
struct Seen {
    is_final: bool,
    block: u64,
    used: Use,
}

impl Seen {
    fn settlement(&self, status: Status, detail: impl Into<String>) -> Option<Settlement> {
        let transaction = self.used.transaction.to_string();
        Some(Settlement { status, transaction, block: Some(self.block), detail: detail.into() })
    }
}

fn without_transaction(status: Status, detail: &str) -> Option<Settlement> {
    Some(Settlement { status, transaction: String::new(), block: None, detail: detail.into() })
}

fn with_advice(reason: &str, request: &Due, execution: &Execution) -> String {
    let largest = request.expected.shortfalls(execution).into_iter().map(|(_, percent)| percent).reduce(f64::max);
    let size = largest.map(|percent| format!(" A payee has received {percent} % too little.")).unwrap_or_default();
    format!("{reason}.{size} Explain it with `tally reconcile accept --config FILE REQUEST_ID --note TEXT`")
}

/// Has the next pass apply new acceptances.
pub(crate) fn settle_unknown_again(db: &Connection) -> anyhow::Result<()> {
    store::create_tables(db)?;
    let update =
        "UPDATE evm_requests SET is_due = 1 WHERE request IN (SELECT request FROM settlements WHERE status = ?)";
    db.execute(update, [Status::Unknown.as_str()])?;
    Ok(())
}

impl Scan<'_> {
    pub(super) fn settle_requests(&self) -> anyhow::Result<()> {
        let query = "SELECT * FROM evm_requests INDEXED BY evm_requests_due WHERE chain = ?1 AND is_due LIMIT ?2";
        loop {
            let due = self.store.rows(query, params![Int(REQUESTS_AT_ONCE)], |row| {
                Ok(Due {
                    row: RequestRow(row.get("request")?),
                    address: address(row, "address")?,
                    digest: B256::new(row.get("digest")?),
                    nonce: optional_number(row, "nonce")?,
                    expected: json(row, "expected")?,
                    is_grant: row.get("is_grant")?,
                    signed_ms: number(row, "signed_ms")?,
                    is_settled: row.get("is_settled")?,
                })
            })?;
            if due.is_empty() {
                return Ok(());
            }
            self.store.atomically(|| due.iter().try_for_each(|request| self.settle_request(request)))?;
        }
    }

    fn settle_request(&self, request: &Due) -> anyhow::Result<()> {
        let settlement = if request.is_grant { self.of_grant(request)? } else { self.of_transaction(request)? };
        // A raw digest may belong to another chain, whose settlement must stay.
        if settlement.is_some() || request.is_settled {
            state::settle(self.store.db, request.row, settlement.as_ref())?;
        }
        self.store.run(
            "UPDATE evm_requests SET is_due = 0, is_settled = ?3 WHERE chain = ?1 AND request = ?2",
            params![request.row.0, settlement.is_some()],
        )?;
        Ok(())
    }

    fn of_transaction(&self, request: &Due) -> anyhow::Result<Option<Settlement>> {
        let query = "SELECT source, block, body FROM evm_uses WHERE chain = ?1 AND address = ?2 AND nonce = ?3 UNION
                     SELECT source, block, body FROM evm_uses WHERE chain = ?1 AND address = ?2 AND digest = ?4";
        let params = params![request.address.as_slice(), request.nonce.map(Int), request.digest.0];
        let seen = self.store.rows(query, params, |row| {
            let is_final = row.get_ref("source")?.as_str()? == AGREED;
            Ok(Seen { is_final, block: number(row, "block")?, used: json(row, "body")? })
        })?;
        let transactions = seen.iter().filter_map(|one| match &one.used.kind {
            UseKind::Transaction { digest, execution, .. } => Some((one, *digest == request.digest, execution)),
            _ => None,
        });
        let best = transactions.max_by_key(|(one, is_own, _)| (one.is_final, *is_own));
        Ok(match best {
            Some((one, true, execution)) if one.is_final => self.of_mined(request, one, execution)?,
            Some((one, false, _)) if one.is_final => one.settlement(Status::Failed, Settlement::NONCE_USED),
            _ => self.of_used_nonce(request, &seen)?.or_else(|| {
                let (one, is_own, _) = best?;
                one.settlement(
                    Status::Pending,
                    if is_own { "" } else { "another transaction with its nonce is mined, but not final" },
                )
            }),
        })
    }

    /// The settlement of a request whose own transaction is final.
    fn of_mined(&self, request: &Due, mined: &Seen, execution: &Execution) -> anyhow::Result<Option<Settlement>> {
        let settlement = match request.expected.outcome(execution, |token| self.watch.tokens.contains_key(token)) {
            Outcome::Failed(reason) => return Ok(mined.settlement(Status::Failed, reason)),
            Outcome::Paid => mined.settlement(Status::Paid, ""),
            Outcome::Unclear(reason) => match self.accepted_difference(request, mined, execution)? {
                Some(detail) => mined.settlement(Status::Paid, detail),
                None => mined.settlement(Status::Unknown, with_advice(&reason, request, execution)),
            },
        };
        let owner = self.owner_of(request, &mined.used)?;
        settlement.map(|one| settle_once(self.store.db, self.store.chain, request.row, owner, one)).transpose()
    }

    /// Of the requests with this digest, the one whose signature was mined, as the sender sees it too. If no log has
    /// that signature, it is the first request that is not known to have another.
    fn owner_of(&self, request: &Due, mined: &Use) -> anyhow::Result<RequestRow> {
        let UseKind::Transaction { r, .. } = mined.kind else { return Ok(request.row) };
        let query =
            "SELECT request FROM evm_requests e INDEXED BY evm_requests_by_digest JOIN requests ON row = request
                     LEFT JOIN log_signatures USING (intent_digest) WHERE e.chain = ?1 AND address = ?2 AND digest = ?3
                     ORDER BY r IS NOT ?4, r IS NOT NULL, request LIMIT 1";
        let owner = self.store.value(query, params![request.address.as_slice(), request.digest.0, r.0])?;
        Ok(owner.map_or(request.row, RequestRow))
    }

    /// Describes the difference, if every payee has received something and a person has accepted the rest.
    fn accepted_difference(
        &self,
        request: &Due,
        mined: &Seen,
        execution: &Execution,
    ) -> anyhow::Result<Option<String>> {
        let of_request = acceptances::of_request(self.store.db, request.row, &mined.used.transaction.to_string())?;
        let mut note = of_request.as_ref().map(|accepted| accepted.note.clone());
        for (token, percent) in request.expected.shortfalls(execution) {
            let Some(unit) = self.watch.tokens.get(&token) else { continue };
            let shortfall = Shortfall { chain: self.store.chain, asset: &unit.symbol, percent };
            if let Some(accepted) = shortfall.acceptance(self.store.db)? {
                note.get_or_insert(accepted.note);
            } else if of_request.is_none() || percent >= 100.0 {
                return Ok(None);
            }
        }
        Ok(note.map(|note| format!("a payee has received another amount than was signed, which is accepted: {note}")))
    }

    /// The settlement of a request whose nonce is used, although no final transaction with it was seen.
    fn of_used_nonce(&self, request: &Due, seen: &[Seen]) -> anyhow::Result<Option<Settlement>> {
        let query =
            "SELECT first_nonce FROM evm_addresses WHERE chain = ?1 AND address = ?2 AND used_below > ?3 LIMIT 1";
        let first = self.store.value(query, params![request.address.as_slice(), request.nonce.map(Int)])?;
        let (Some(Int(first)), Some(nonce)) = (first, request.nonce) else { return Ok(None) };
        let delegation = seen.iter().find(|one| one.is_final && matches!(one.used.kind, UseKind::Authorization { .. }));
        Ok(match delegation {
            _ if nonce < first => {
                without_transaction(Status::NotCovered, "its nonce was used before the starting block")
            }
            Some(one) => one.settlement(Status::Failed, "an EIP-7702 authorization has used its nonce"),
            None => without_transaction(Status::Unknown, "its nonce is used, but no verified transaction has it"),
        })
    }

    fn of_grant(&self, request: &Due) -> anyhow::Result<Option<Settlement>> {
        let query = "SELECT token, is_open, tx, block FROM evm_grants WHERE chain = ?1 AND request = ?2";
        let start_time = match self.watch.key_of(&request.address) {
            Some(key) => self.store.start_time(&key.name)?,
            None => None,
        };
        let settlements = self.store.rows(query, params![request.row.0], |row| {
            let used_by = row.get::<_, Option<[u8; 32]>>("tx")?.map(|hash| B256::new(hash).to_string());
            Ok(if let Some(transaction) = used_by {
                let block = optional_number(row, "block")?;
                Some(Settlement { status: Status::Paid, transaction, block, detail: String::new() })
            } else if !self.watch.tokens.contains_key(&address(row, "token")?) {
                without_transaction(Status::NotCovered, "its token is not an ERC-20 token in assets.toml")
            } else if row.get("is_open")? {
                None
            } else if start_time.is_none_or(|start| request.signed_ms <= start.0) {
                without_transaction(
                    Status::NotCovered,
                    "it has expired, and may have been used before the starting block",
                )
            } else {
                without_transaction(Status::Failed, "it has expired unused")
            })
        })?;
        Ok(settlements.into_iter().next().flatten())
    }
}
