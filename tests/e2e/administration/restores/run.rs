//! The state of a running history, and its commands.

use super::clients::Import;
use super::contents::Contents;
use super::copies::Copies;
use super::custodians::{RecoveryKey, prune};
use super::history::{History, Round, Step};
use crate::administration::history::{self as general, HOME, SIGNERS, Start};
use crate::administration::ledger::note;
use crate::administration::operations::{Failure, Outcome};
use crate::administration::runbooks::Requirement;
use crate::administration::site::Site;
use crate::harness::requests::create_fast;
use crate::harness::states::wait_all_connected;
use crate::harness::{programs, stock};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use tally_client::Client;

pub struct Run {
    pub site: Site,
    pub start: Start,
    pub rng: StdRng,
    pub contents: Contents,
    /// Whether the node has confirmed a change that it backs up only after its response.
    pub has_unsaved_change: bool,
    /// The keys and domains that the cluster records, apart from those whose loss the operator has accepted.
    pub recorded: BTreeSet<String>,
    pub has_accepted_missing_keys: bool,
    pub imports: Vec<Import>,
    /// The oldest is first.
    pub copies: Vec<Copies>,
    pub recovery_key: RecoveryKey,
    /// Each machine's directory in the archive, and how many entries it must have.
    pub archives: BTreeMap<String, u64>,
    /// The history continues after a violation, so that a failure shows its consequences too.
    pub violations: RefCell<Vec<String>>,
}

impl Run {
    pub async fn start(&History { seed, start, .. }: &History) -> Self {
        let setup = general::History {
            seed,
            nodes: SIGNERS,
            start,
            has_presignatures: false,
            loss: None,
            episodes: Vec::new(),
        };
        let site = Site::prepare(&setup);
        (0..SIGNERS).for_each(|node| site.cluster.enable_backups(node));
        let mut run = Self {
            site,
            start,
            rng: StdRng::seed_from_u64(seed),
            contents: Contents::default(),
            has_unsaved_change: false,
            recorded: BTreeSet::new(),
            has_accepted_missing_keys: false,
            imports: Vec::new(),
            copies: Vec::new(),
            recovery_key: RecoveryKey::first(),
            archives: BTreeMap::new(),
            violations: RefCell::default(),
        };
        run.configure_archive();
        run.start_home().await;
        create_fast(&run.home()).await;
        run.site.cluster.wait_for_share_backups().await;
        run.perform_all(&[Step::CreateDomain, Step::StoreCard, Step::StoreCard, Step::CreateKek]).await;
        run
    }

    pub async fn round(&mut self, round: &Round) {
        note(format!("{round:?}"));
        self.perform_all(&round.steps).await;
        self.check_contents().await;
        self.lose_and_recover(round).await;
        self.check_destructions_are_held().await;
        self.repeat_imports();
        self.check_contents().await;
    }

    async fn perform_all(&mut self, steps: &[Step]) {
        for step in steps {
            note(format!("{step:?}"));
            let outcome = self.perform(*step).await;
            self.expect_ok(&format!("{step:?}"), outcome);
        }
    }

    async fn perform(&mut self, step: Step) -> Outcome {
        match step {
            Step::CreateDomain => self.create_domain().await?,
            Step::StoreCard => self.store_card().await?,
            Step::DeleteCard => self.delete_card().await?,
            Step::Import => self.import()?,
            Step::CreateKek => self.create_kek().await?,
            Step::Wrap => self.wrap().await?,
            Step::RotateKek => self.rotate_kek().await?,
            Step::ScheduleDestruction => self.schedule_destruction().await?,
            Step::CancelDestruction => self.cancel_destruction().await?,
            Step::Destroy => self.destroy().await?,
            Step::CreateHsmKey => self.create_hsm_key().await?,
            Step::NewRecoveryKey => self.replace_recovery_key().await?,
            Step::Prune => self.require(Requirement::BackupsArePruned, async |site| prune(site)).await,
            Step::DropLog => note(format!("  {} entries", self.site.cluster.drop_log(HOME).await)),
            Step::Copy => self.take_copy().await,
        }
        Ok(())
    }

    pub fn home(&self) -> Client {
        self.site.cluster.at(HOME)
    }

    pub async fn start_home(&mut self) {
        self.site.end_faults().await;
        wait_all_connected(&self.site.cluster).await;
    }

    pub fn new_name(&self, kind: &str) -> String {
        // With a fixed width, no name is a part of another.
        format!("{kind}-{:03}", self.site.ledger.unique_number())
    }
}

/// Runs a command line, and prints its output. Both outcomes have that output.
pub fn command(site: &Site, line: &str) -> Outcome<String> {
    let output = site.cluster.command_line(line).envs(programs::digest_env()).output().unwrap();
    let text = stock::output_text(&output);
    note(format!("$ {line} ({})\n    {}", output.status, text.trim_end().replace('\n', "\n    ")));
    if output.status.success() { Ok(text) } else { Err(Failure(text)) }
}

/// Runs `tallyd` as the home node's operator.
pub fn tallyd(site: &Site, arguments: &str) -> Outcome<String> {
    command(site, &format!("tallyd --config {}/node.toml {arguments}", site.cluster.nodes[HOME].name))
}
