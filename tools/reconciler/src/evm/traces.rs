//! Traces blocks for the coins that contracts send.
//!
//! A node can discard the state for a trace before the block is final, so each endpoint's answer is stored. Records
//! depend on all stored answers, and therefore become equal when the endpoints read a block again, unless traces
//! contradict each other. The coins of an untraced block show only in the balances.

use super::Scan;
use super::heads::Source;
use super::lanes::Lane;
use super::receipts::ensure_current;
use super::store::{AGREED, Int, Store, json, number};
use crate::config::CoinSource;
use anyhow::bail;
use rusqlite::params;
use tally_chain_rpc::{Kind, NoAgreement};
use tally_settlement::evm::{Block, BlockTrace, Header, InnerTransfer};

/// How geth and its forks say that they cannot execute one block again. Waiting does not cure that.
const REPLAY_FAILURES: [&str; 4] = ["tracing failed", "insufficient funds", "top-level calls", "processing block"];

/// A block's transfers from or to watched addresses, or why an endpoint cannot trace it.
type Trace = Result<Vec<InnerTransfer>, String>;

impl Store<'_> {
    fn trace(self, source: &str, block: Header) -> anyhow::Result<Option<Trace>> {
        let query = "SELECT body FROM evm_traces WHERE chain = ?1 AND source = ?2 AND block = ?3 AND hash = ?4";
        Ok(self.rows(query, params![source, Int(block.number), block.hash.0], |row| json(row, "body"))?.pop())
    }

    fn put_trace(self, source: &str, block: Header, trace: &Trace) -> anyhow::Result<()> {
        let body = serde_json::to_string(trace)?;
        let row = params![source, Int(block.number), block.hash.0, body];
        self.run("INSERT OR REPLACE INTO evm_traces VALUES (?1, ?2, ?3, ?4, ?5)", row)?;
        Ok(())
    }

    /// Whether an endpoint has traced transfers in a block that another cannot trace. Its records are then provisional.
    pub(super) fn has_unshared_trace(self, source: &str, block: u64) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM evm_traces own JOIN evm_traces other USING (chain, block, hash)
                     WHERE chain = ?1 AND own.source = ?2 AND block = ?3
                     AND json_array_length(own.body, '$.Ok') > 0 AND other.body ->> 'Err' IS NOT NULL LIMIT 1";
        Ok(self.value::<bool>(query, params![source, Int(block)])?.is_some())
    }

    pub(super) fn forget_finished_traces(self) -> anyhow::Result<()> {
        let finished = "DELETE FROM evm_traces WHERE chain = ?1 AND source > '' AND NOT EXISTS (
                        SELECT 1 FROM evm_lanes WHERE chain = ?1 AND block > agreed AND block <= last)";
        self.run(finished, &[])?;
        Ok(())
    }

    /// Names each endpoint that has failed to trace a recent block.
    pub(super) fn trace_warnings(self) -> anyhow::Result<Vec<String>> {
        let query = "SELECT source, max(block) AS block, body ->> 'Err' AS cause FROM evm_traces
                     WHERE chain = ?1 AND source > '' AND cause IS NOT NULL GROUP BY source";
        self.rows(query, &[], |row| {
            let name: String = row.get("source")?;
            let cause: String = row.get("cause")?;
            let block = number(row, "block")?;
            Ok(format!("endpoint `{name}` cannot trace block {block}, so its deposits may need a review: {cause}"))
        })
    }
}

impl Scan<'_> {
    /// The transfers that count in an endpoint's records of a block.
    pub(super) fn traced_transfers(&self, source: &Source, block: &Block) -> anyhow::Result<Vec<InnerTransfer>> {
        let header = block.header;
        if !self.reads_coins_from(CoinSource::Traces, header.number) || block.transaction_count() == 0 {
            return Ok(Vec::new());
        }

        let own = self.own_trace(source, header)?;
        match (self.common_trace(header)?, own) {
            (Ok(transfers), _) if transfers.is_empty() => Ok(transfers),
            (Ok(transfers), _) => self.store.put_trace(AGREED, header, &Ok(transfers.clone())).map(|()| transfers),
            (Err(NoAgreement::Contradiction(..)), Ok(own)) => Ok(own),
            (Err(NoAgreement::TooFew(failures)), Ok(own)) if failures.is_empty() => Ok(own),
            // A rescan without the state must not take out of the books what was traced before.
            _ => Ok(self.store.trace(AGREED, header)?.and_then(Result::ok).unwrap_or_default()),
        }
    }

    fn common_trace(&self, block: Header) -> anyhow::Result<Result<Vec<InnerTransfer>, NoAgreement<String>>> {
        let mut traces = Vec::new();
        for source in self.sources.iter().filter(|source| source.head().is_some()) {
            traces.extend(self.store.trace(source.name(), block)?.map(|trace| (source.name(), trace)));
        }
        Ok(self.quorum.agree(traces))
    }

    /// Reuses a trace only while its block is stored, because blocks are forgotten when more addresses are watched.
    fn own_trace(&self, source: &Source, block: Header) -> anyhow::Result<Trace> {
        let stored = |lane| self.store.block(lane, source.name(), block.number);
        let is_stored = stored(Lane::Tip)?.or(stored(Lane::Past)?).is_some();
        let is_disputed = matches!(self.common_trace(block)?, Err(NoAgreement::Contradiction(..)));
        let reusable = self.store.trace(source.name(), block)?.filter(|_| is_stored && !is_disputed);
        if let Some(trace @ Ok(_)) = reusable {
            return Ok(trace);
        }

        let mut trace = fetch(source, block)?;
        if let Ok(transfers) = &mut trace {
            let is_watched = |address| self.watch.covers(&address, block.number);
            transfers.retain(|one| one.from != one.to && (is_watched(one.from) || is_watched(one.to)));
        }
        self.store.put_trace(source.name(), block, &trace)?;
        Ok(trace)
    }
}

fn fetch(source: &Source, block: Header) -> anyhow::Result<Trace> {
    let params = serde_json::json!([block.hash.to_string(), { "tracer": "callTracer" }]);
    match source.endpoint.call::<BlockTrace>("debug_traceBlockByHash", params) {
        Ok(trace) => Ok(trace.transfers().ok_or_else(|| "the trace is incomplete".to_owned())),
        Err(error) if matches!(error.kind, Kind::Pruned | Kind::TooLarge) => Ok(Err(error.message)),
        // Anybody can make a trace too slow or too deep. That looks like an outage, but other calls still work.
        Err(error) if error.kind == Kind::Unavailable => {
            // A whole batch of slow traces would delay the search for signatures.
            source.batch_blocks.set(1);
            source.endpoint.end_pause();
            ensure_current(source, block.number, block.hash)?;
            Ok(Err(error.message))
        }
        Err(error) if REPLAY_FAILURES.iter().any(|words| error.message.contains(words)) => Ok(Err(error.message)),
        Err(error) => bail!("`coin_transfers` needs traces, but {error}"),
    }
}
