//! Runs a history's episodes, and then the checker.

use super::history::{Episode, History, LossKind};
use super::ledger::note;
use super::runbooks::Verdict;
use super::site::Site;
use super::{checker, freezes, losses, operations, traffic};
use std::time::Duration;
use tokio::task::JoinSet;

/// How long an episode with faults waits for its commands. A command that waits for a killed node then continues
/// during the next episodes.
const LINGER: Duration = Duration::from_secs(2);

pub async fn run(site: &mut Site, history: &History) -> Verdict {
    let mut clients = JoinSet::new();
    let mut commands = Vec::new();
    clients.spawn(traffic::keep_paying(site.client(), site.ledger.clone()));
    clients.spawn(traffic::keep_signing(site.client(), site.ledger.clone()));
    for (number, episode) in history.episodes.iter().enumerate() {
        note(format!("{number}: {episode:?}"));
        if let Some(loss) = history.loss.filter(|loss| loss.kind == LossKind::Disk && loss.copied_before == number) {
            losses::copy_disk(site, loss.node);
        }
        let recovery = history.loss.filter(|loss| loss.episode == number).map(|loss| losses::begin(site, loss));
        site.run_all_but(&episode.down).await;
        // A node that has just started may have missed a freeze, and may not reach the nodes that have it.
        freezes::check_promises(site).await?;
        commands.push(run_episode(site, episode, recovery.as_ref()).await);
        freezes::check_promises(site).await?;
        checker::outage_is_reported(site)?;
        if let Some(recovery) = recovery {
            recovery.finish(site).await?;
        }
    }
    site.end_faults().await;
    clients.abort_all();
    for tasks in commands.iter_mut().chain([&mut clients]) {
        join(tasks).await;
    }
    checker::check(site).await
}

/// Returns the commands that are still running.
async fn run_episode(site: &mut Site, episode: &Episode, recovery: Option<&losses::Recovery>) -> JoinSet<()> {
    let armed: Vec<_> = episode.faults.iter().map(|fault| (*fault, site.arm(*fault))).collect();
    let mut commands = JoinSet::new();
    for command in &episode.commands {
        commands.spawn(operations::run(site.directory(), site.client(), site.ledger.clone(), command.clone()));
    }
    if let (Some(losses::Recovery::Replacement { machine, .. }), Some(via)) = (recovery, site.running().pop()) {
        commands.spawn(losses::propose_machine(site.cluster.at(via), machine.clone()));
    }
    for (fault, failpoint) in armed {
        site.inject(fault, failpoint).await;
    }
    if episode.faults.is_empty() {
        join(&mut commands).await;
    } else {
        let _ = tokio::time::timeout(LINGER, join(&mut commands)).await;
    }
    commands
}

async fn join(tasks: &mut JoinSet<()>) {
    while let Some(ended) = tasks.join_next().await {
        assert!(!ended.is_err_and(|error| error.is_panic()), "a caller has panicked");
    }
}
