//! Reads new requests from the logs: their addresses, and what they should cause on this chain.

use super::store::{Int, Store};
use super::watch::Watch;
use crate::model::{RequestRow, Settlement, SignedRequest, Status, WatchedKey};
use crate::{logs, state};
use alloy_primitives::Address;
use rusqlite::params;
use tally_chains::Wallet;
use tally_domain::{PayloadKind, UnixMillis};
use tally_settlement::evm::{Expected, Parent, Request, RequestKind};

/// The number of requests in one transaction. It bounds the memory, because a request includes its content.
const REQUESTS_AT_ONCE: usize = 64;

/// A block's time and a node's clock differ by less than this.
const CLOCK_SLACK_MS: u64 = 10 * 60 * 1000;

pub(super) fn read_new(store: Store<'_>, watch: &mut Watch, keys: &[WatchedKey]) -> anyhow::Result<()> {
    loop {
        let after =
            RequestRow(store.value("SELECT request FROM evm_chains WHERE chain = ?1", &[])?.unwrap_or_default());
        let requests = logs::requests_after(store.db, after, REQUESTS_AT_ONCE)?;
        let Some(last) = requests.last() else { return Ok(()) };
        store.atomically(|| {
            for request in &requests {
                let name = &request.intent.key;
                if !watch.keys.iter().any(|key| key.name == *name) {
                    continue;
                }
                match keys.iter().find(|key| key.name == *name).and_then(|key| key.wallet.as_ref()) {
                    Some(wallet) => read(store, watch, wallet, request)?,
                    None => anyhow::bail!("key `{name}` is in no log that has been read"),
                }
            }
            store.run("UPDATE evm_chains SET request = ?2 WHERE chain = ?1", params![last.row.0])
        })?;
    }
}

fn read(store: Store<'_>, watch: &mut Watch, wallet: &Wallet, request: &SignedRequest) -> anyhow::Result<()> {
    let SignedRequest { intent, digests, .. } = request;
    let Ok(kind) = intent.payload_kind() else { return Ok(()) };
    let receivers = intent.transaction().map(|content| content.receiving_paths().to_vec()).unwrap_or_default();
    let newest = store.newest_block()?;
    let mut signer = None;
    let others = digests.iter().map(|(path, _)| path).filter(|path| **path != intent.path);
    for path in receivers.iter().chain(others).chain([&intent.path]) {
        signer = Parent::at(wallet, path).map(|key| key.address());
        let Some(address) = signer else { continue };
        let is_new = watch.add_logged(store, &intent.key, (path, address), newest.is_some())?;
        // The logs were unavailable while the blocks that may contain this request were scanned.
        if is_new && newest.is_some_and(|newest| request.signed_at < newest.time) {
            store.rescan_after(last_block_before(store, request.signed_at)?.max(watch.start()))?;
            let last_read = store.value("SELECT max(request) FROM evm_requests WHERE chain = ?1", &[])?;
            if last_read < Some(request.row.0) {
                store.await_allowances()?;
            }
        }
    }
    let (Some(signer), [(_, digest)]) = (signer, digests.as_slice()) else { return Ok(()) };
    let insert = |nonce: Option<u64>, expected: &Expected, is_grant: bool| {
        let expected = serde_json::to_string(expected)?;
        let signed = Int(request.signed_at.0);
        store.run(
            "INSERT INTO evm_requests (chain, request, address, digest, nonce, expected, is_grant, signed_ms)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8) ON CONFLICT DO UPDATE SET is_due = 1",
            params![request.row.0, signer.as_slice(), digest.0, nonce.map(Int), expected, is_grant, signed],
        )?;
        store.ask_for_nonce_check(signer)
    };
    if kind == PayloadKind::RawDigest {
        return insert(None, &Expected::default(), false);
    }
    let Some(decoded) = Request::read(kind, &intent.chain, intent.payload(), signer) else { return Ok(()) };
    // Typed data that names no chain is valid on every chain, so no single chain settles it.
    if decoded.chain == store.chain || decoded.chain.is_empty() {
        store_grants(store, request.row, &decoded, |owner| watch.key_of(owner).is_some())?;
    }
    match decoded.kind {
        _ if decoded.chain != store.chain => Ok(()),
        RequestKind::Transaction { nonce, expected } => insert(Some(nonce), &expected, false),
        RequestKind::Grant => insert(None, &Expected::default(), true),
        RequestKind::NotCovered(reason) => {
            let settlement = Settlement {
                status: Status::NotCovered,
                transaction: String::new(),
                block: None,
                detail: reason.into(),
            };
            state::settle(store.db, request.row, Some(&settlement))
        }
    }
}

fn store_grants(
    store: Store<'_>,
    row: RequestRow,
    request: &Request,
    is_watched: impl Fn(&Address) -> bool,
) -> anyhow::Result<()> {
    for (grant, position) in request.grants.iter().zip(0..).filter(|(grant, _)| is_watched(&grant.owner)) {
        let body = serde_json::to_string(grant)?;
        let deadline = grant.deadline.map(Int);
        store.run(
            "INSERT OR IGNORE INTO evm_grants (chain, request, position, token, owner, body, deadline)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
            params![row.0, Int(position), grant.token.as_slice(), grant.owner.as_slice(), body, deadline],
        )?;
    }
    Ok(())
}

/// A stored block that is certainly older than `time`, or zero.
fn last_block_before(store: Store<'_>, time: UnixMillis) -> anyhow::Result<u64> {
    let query = "SELECT max(number) FROM evm_blocks WHERE chain = ?1 AND lane = 0 AND source = '' AND time_ms < ?2";
    Ok(store.value(query, params![Int(time.minus(CLOCK_SLACK_MS).0)])?.map_or(0, |Int(number)| number))
}
