//! Keeps work on large requests off the runtime's workers. Decoding and deciding a payroll file takes tenths of a
//! second. A worker blocked for that long delays all other calls, including freezes, and makes the node appear hung.

use crate::pipeline::state::Pipeline;
use futures_util::future::Either;
use prost::Message as _;
use std::future::poll_fn;
use std::task::Poll;
use tally_domain::Intent;
use tally_domain::dsse::Envelope;
use tally_ports::store::PendingApprovalRow;
use tally_signer::size;
use tokio::sync::Semaphore;
use tokio::task::block_in_place;

tokio::task_local! {
    /// Set while offloaded work runs, so that nested work does not wait for a second semaphore permit.
    static HAS_PERMIT: ();
}

/// Runs `work`, offloading it if the request is large.
pub fn offload<W: Future>(ctx: &Pipeline, intent: &Intent, work: W) -> impl Future<Output = W::Output> {
    offload_if(ctx, size::is_large(intent), work)
}

/// Like [`offload`], for a request that is pending approval.
pub fn offload_for_row<W: Future>(
    ctx: &Pipeline,
    row: &PendingApprovalRow,
    work: W,
) -> impl Future<Output = W::Output> {
    offload_if(ctx, is_large_row(row), work)
}

/// Whether a request that is pending approval is large.
pub fn is_large_row(row: &PendingApprovalRow) -> bool {
    let intent =
        Envelope::decode(row.intent.as_slice()).ok().and_then(|envelope| Intent::read_unverified(&envelope).ok());
    intent.is_some_and(|intent| size::is_large(&intent))
}

/// Runs `work`, offloading it if `is_large`.
pub fn offload_if<W: Future>(ctx: &Pipeline, is_large: bool, work: W) -> impl Future<Output = W::Output> {
    if is_large {
        Either::Left(run_offloaded(&ctx.contents.decode_permits.0, Box::pin(work)))
    } else {
        Either::Right(work)
    }
}

/// Moves the thread's other tasks to another worker while `work` computes. The semaphore permit is held only during
/// computation, never while waiting for a peer, so two nodes that lead large requests cannot deadlock.
async fn run_offloaded<W: Future>(permits: &Semaphore, mut work: std::pin::Pin<Box<W>>) -> W::Output {
    if HAS_PERMIT.try_with(|()| ()).is_ok() {
        return work.await;
    }
    let mut next_permit = Box::pin(permits.acquire());
    poll_fn(|context| {
        let Poll::Ready(_permit) = next_permit.as_mut().poll(context) else { return Poll::Pending };
        next_permit.set(permits.acquire());
        block_in_place(|| HAS_PERMIT.sync_scope((), || work.as_mut().poll(context)))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_job_blocks_no_worker_and_holds_no_cpu_slot_while_waiting() {
        static PERMITS: Semaphore = Semaphore::const_new(1);
        let work = async {
            let (sender, receiver) = std::sync::mpsc::sync_channel(1);
            tokio::spawn(async move { sender.send(PERMITS.available_permits()) });
            assert_eq!(receiver.recv_timeout(std::time::Duration::from_secs(60)), Ok(0));
            let other = tokio::spawn(run_offloaded(&PERMITS, Box::pin(async { 7 })));
            run_offloaded(&PERMITS, Box::pin(other)).await.unwrap()
        };
        assert_eq!(tokio::spawn(run_offloaded(&PERMITS, Box::pin(work))).await.unwrap(), 7);
    }
}
