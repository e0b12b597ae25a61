//! Brings a change into the active bundle, as far as the caller can.

use super::folder::create_once;
use super::line::Line;
use super::session::Session;
use crate::policy::ActiveBundle;
use anyhow::Context as _;
use futures_util::future::join_all;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::formatting::utc;
use tally_cli_support::output::Progress;
use tally_cli_support::{bundle, clock};
use tally_client::{Client, Exit, ProposalInfo};
use tally_devtools::dev::local::SHORT_TIME_LOCK_MAX_MS;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_policy::{Bundle, Files};

const DRAFT: &str = "draft";
const PREVIOUS: &str = "draft.bundle";
const SIGNED: &str = "next.bundle";

/// Covers a short time lock, and then the vote on a busy machine.
const ACTIVATION_TIMEOUT: Duration = Duration::from_millis(3 * SHORT_TIME_LOCK_MAX_MS);

/// Short enough that a person does not notice it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) trait Change {
    /// What the admins do before they sign.
    const CONFIRM: &'static str;

    /// The folder for its drafts.
    fn dir(&self) -> &Path;

    fn is_in(&self, bundle: &Bundle) -> anyhow::Result<bool>;

    /// Returns the files of the draft in this folder, with the change.
    async fn edit(&self, draft: &Path) -> anyhow::Result<Files>;
}

/// Returns the steps that remain. There are none if the active bundle has the change.
pub(super) async fn advance<C: Change>(session: &Session<'_>, wanted: &C) -> anyhow::Result<Vec<NextStep>> {
    // The pending bundle may have this change. If it has another, a second draft would compete with it. It is read
    // before the active bundle, because it may become active in between.
    let mut pending = pending_change(&session.client).await?;
    let soon = clock::now().plus(SHORT_TIME_LOCK_MAX_MS);
    if let Some(change) = pending.take_if(|change| session.local.is_some() && change.due <= Some(soon)) {
        wait_until_settled(session, change.name.version).await?;
    }
    let active = session.active_bundle().await?;
    let bundle = Bundle::load(&active.files)?;
    if wanted.is_in(&bundle)? {
        return Ok(Vec::new());
    }
    if let Some(change) = pending {
        let version = change.name.version;
        let due = utc(change.due.unwrap_or(change.first_seen));
        let action = format!("wait until the pending bundle {version} is active or vetoed; it is due at {due}");
        return Ok(vec![NextStep::new(Actor::You, action).command("tally policy history")]);
    }
    let dir = write_draft(wanted, &active, bundle.version()).await?;
    let sign = Line::new("policy sign")
        .arg(dir.join(DRAFT))
        .option("--previous", dir.join(PREVIOUS))
        .option("--out", dir.join(SIGNED));
    let propose = Line::new("policy propose").arg(dir.join(SIGNED));
    let Some(local) = &session.local else { return Ok(admin_steps(&dir, C::CONFIRM, sign, &propose, &bundle)) };
    local.admin_keys().fold(sign, |line, key| line.option("--key", key)).run(session).await?;
    // `Unavailable` means that a very short time lock has ended, and the votes are still missing.
    let exit = propose.exit(session).await?;
    anyhow::ensure!(matches!(exit, Exit::Done | Exit::Unavailable), "the nodes refuse the bundle; see why: {propose}");
    wait_until_settled(session, active.next_version).await?;
    anyhow::ensure!(
        wanted.is_in(&Bundle::load(&session.active_bundle().await?.files)?)?,
        "bundle {} was vetoed or superseded; run the command again for a new draft",
        active.next_version
    );
    Ok(Vec::new())
}

/// The folder is named after both versions, so that a draft is reused only while it can become the next bundle.
async fn write_draft(change: &impl Change, active: &ActiveBundle, version: u64) -> anyhow::Result<PathBuf> {
    let dir = change.dir().join(format!("policy-{version}-to-{}", active.next_version));
    create_once(&dir, async |dir| {
        let draft = dir.join(DRAFT);
        disk::create(&dir.join(PREVIOUS), &active.signed, Mode::Public)?;
        bundle::create(&draft, &active.draft()?)?;
        let files = change.edit(&draft).await?;
        std::fs::remove_dir_all(&draft)?;
        bundle::create(&draft, &files)
    })
    .await?;
    Ok(dir)
}

fn admin_steps(dir: &Path, confirm: &str, sign: Line, propose: &Line, active: &Bundle) -> Vec<NextStep> {
    let review = format!(
        "take {}, which has no secrets, {confirm}, review and sign; signatures needed: {}",
        shell_quote(dir),
        active.admins().needed().unwrap_or_default()
    );
    let time_lock = tally_domain::time::format_duration(active.header().time_lock_ms);
    vec![
        NextStep::new(Actor::Admin, review)
            .command(Line::new("policy diff ACTIVE").arg(dir.join(DRAFT)).to_string())
            .command(sign.option("--key", "ADMIN_KEY").to_string()),
        NextStep::new(
            Actor::Admin,
            format!("send the bundle to the nodes, where it is time-locked for up to {time_lock}"),
        )
        .command(propose.to_string()),
    ]
}

async fn pending_change(client: &Client) -> anyhow::Result<Option<ProposalInfo>> {
    Ok(client.policy_history().await?.into_iter().rfind(is_pending))
}

fn is_pending(proposal: &ProposalInfo) -> bool {
    matches!(proposal.state.as_str(), "waiting" | "ready")
}

/// Waits until the bundle is no longer pending at any node that answers, so that the service can call any of them.
async fn wait_until_settled(session: &Session<'_>, version: u64) -> anyhow::Result<()> {
    session.out.print_line(&format!("waiting for the time lock of bundle {version}"));
    let _progress = Progress::start("waiting", None);
    let nodes: Vec<_> = (0..).map_while(|index| Some(session.client.only(index)?.once())).collect();
    let is_settled = async || {
        let histories = join_all(nodes.iter().map(Client::policy_history)).await;
        let known: Vec<_> = histories.iter().flatten().flatten().filter(|p| p.name.version == version).collect();
        !known.is_empty() && !known.into_iter().any(is_pending)
    };
    let wait = async {
        while !is_settled().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let advice = || format!("bundle {version} is still pending; `tally policy activate {version}` says why");
    tokio::time::timeout(ACTIVATION_TIMEOUT, wait).await.ok().with_context(advice)
}
