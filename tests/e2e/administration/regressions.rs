//! Histories that the generator produces too seldom to guard against their faults.

use super::history::{Change, Command, Episode, Fault, History, Loss, LossKind, Operation, Start};
use super::site::Site;
use super::{checker, losses, operations, runner, traffic};
use crate::harness::wait::wait_until;

async fn run(start: Start, loss: Option<Loss>, episodes: Vec<Episode>) {
    let history = History { seed: 0, nodes: 3, start, has_presignatures: false, loss, episodes };
    let mut site = Site::start(&history).await;
    runner::run(&mut site, &history).await.unwrap();
}

fn only(via: usize, operation: Operation) -> Episode {
    Episode { down: [].into(), commands: vec![Command { via, operation }], faults: vec![] }
}

/// The other nodes have voted, so they need this node to finish the bundle, whatever time it has stored for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clock_that_is_corrected_in_mid_vote_blocks_no_successor() {
    let step = Fault::StepClock { node: 2, seconds: 3_600 };
    let proposal = only(0, Operation::Propose { change: Change::Permissive, skipped_versions: 0 });
    let past_time_lock = Fault::Pause { node: 0, after_ms: 4_000, for_ms: 0 };
    let kill = Fault::KillAt { node: 2, failpoint: "bundle-vote.before" };
    let episodes = vec![
        Episode { down: [2].into(), commands: vec![], faults: vec![step] },
        Episode { faults: vec![past_time_lock, kill], ..proposal },
    ];
    run(Start::Newest, None, episodes).await;
}

/// The node logs its own messages again when its peers send them, but has lost their permits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_passes_after_a_restored_node_gets_its_own_messages_back() {
    let operations = [
        Operation::Freeze(Some("fast")),
        Operation::Unfreeze,
        Operation::Retire("spare"),
        Operation::Freeze(Some("hot")),
        Operation::Propose { change: Change::ScheduledRenewal, skipped_versions: 0 },
        Operation::Veto,
        Operation::WrapKey,
    ];
    let loss = Loss { kind: LossKind::Disk, node: 2, copied_before: 0, episode: operations.len() - 1 };
    run(Start::Newest, Some(loss), operations.map(|operation| only(loss.node, operation)).into()).await;
}

/// One holder misses the certificate, and another then loses the key with its disk. The repair needs the first one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_key_is_activated_although_a_holder_has_lost_it() {
    let scheme = tally_domain::Scheme::Ed25519;
    for operation in [Operation::Create("made", scheme), Operation::Import("imported", scheme)] {
        let kill = Fault::KillAt { node: 0, failpoint: "complete.before" };
        let creation = Episode { faults: vec![kill], ..only(1, operation) };
        let loss = Loss { kind: LossKind::Disk, node: 2, copied_before: 0, episode: 1 };
        run(Start::NativeEngine, Some(loss), vec![creation, only(1, Operation::WrapKey)]).await;
    }
}

/// The restored holder has the record of an earlier attempt, so it has replaced nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_key_is_activated_although_a_restored_holder_has_an_earlier_attempt() {
    restore_between_two_imports(Some(0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_share_of_an_abandoned_import_is_repaired() {
    restore_between_two_imports(None).await;
}

/// Runs without traffic, whose writes would reach the failpoints first.
async fn restore_between_two_imports(misses_certificate: Option<usize>) {
    let history =
        History { seed: 0, nodes: 3, start: Start::Newest, has_presignatures: false, loss: None, episodes: vec![] };
    let mut site = Site::start(&history).await;
    let command = Command { via: 1, operation: Operation::Import("imported", tally_domain::Scheme::Ed25519) };
    let import = |site: &Site| operations::run(site.directory(), site.client(), site.ledger.clone(), command.clone());
    let pause = site.cluster.pause_at(2, "share.after");
    let abandoned = tokio::spawn(import(&site));
    pause.wait_reached().await;
    abandoned.abort();
    let abandoned_at = std::time::Instant::now();
    losses::copy_disk(&mut site, 2);
    (0..2).for_each(|node| site.kill(node));
    drop(pause);
    site.end_faults().await;
    crate::harness::states::wait_all_connected(&site.cluster).await;
    let tolerance = std::time::Duration::from_millis(tally_domain::time::CLOCK_TOLERANCE_MS);
    wait_until("the clocks tell the attempts apart", async || abandoned_at.elapsed() > tolerance).await;
    let pause = misses_certificate.map(|node| (node, site.cluster.pause_at(node, "complete.before")));
    import(&site).await;
    if let Some((node, pause)) = pause {
        pause.wait_reached().await;
        site.kill(node);
    }

    let loss = Loss { kind: LossKind::Disk, node: 2, copied_before: 0, episode: 0 };
    losses::begin(&mut site, loss).finish(&mut site).await.unwrap();
    checker::check(&mut site).await.unwrap();
    site.cluster.at(2).key(&crate::harness::requests::key("imported")).await.unwrap();
}

/// A repeated import may have another chain code.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_import_shows_no_addresses() {
    let history =
        History { seed: 0, nodes: 3, start: Start::Newest, has_presignatures: false, loss: None, episodes: vec![] };
    let mut site = Site::start(&history).await;
    let pause = site.cluster.pause_at(2, "share.after");
    let command = Command { via: 1, operation: Operation::Import("imported", tally_domain::Scheme::Ed25519) };
    let import = tokio::spawn(operations::run(site.directory(), site.client(), site.ledger.clone(), command));
    pause.wait_reached().await;
    import.abort();
    site.kill(2);
    drop(pause);
    site.end_faults().await;
    assert!(site.cluster.at(2).key(&crate::harness::requests::key("imported")).await.is_err());
}

/// With a presignature, the leader votes before it asks a peer. No heartbeat has told it of the step.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_whose_clock_has_just_stepped_ahead_does_not_block_its_limit() {
    let history =
        History { seed: 0, nodes: 3, start: Start::Newest, has_presignatures: true, loss: None, episodes: vec![] };
    let mut site = Site::start(&history).await;
    let leader = site.cluster.at(0);
    for _ in 0..3 {
        traffic::pay(&leader, &site.ledger).await.unwrap();
    }
    site.cluster.wait_rounds(0, tally_node::timings::Task::Presign, 2).await;
    let is_ahead = async || leader.node().await.unwrap().time > crate::harness::admins::now().plus(30_000);

    (1..3).for_each(|peer| site.cluster.set_paused(peer, true));
    site.inject(Fault::StepClock { node: 0, seconds: 50 }, None).await;
    wait_until("the clock has stepped", async || is_ahead().await).await;
    traffic::pay(&leader, &site.ledger).await.unwrap_err();

    (1..3).for_each(|peer| site.cluster.set_paused(peer, false));
    site.end_faults().await;
    wait_until("the clock is correct", async || !is_ahead().await).await;
    site.cluster.wait_rounds(0, tally_node::timings::Task::Housekeeping, 2).await;
    crate::harness::states::wait_all_connected(&site.cluster).await;
    traffic::pay(&leader, &site.ledger).await.unwrap();
}
