//! Starts the cluster of a history, runs its steps, and collects the violations.

use super::history::{History, Rule, Step};
use super::requests::{self, Request};
use super::thefts;
use crate::administration::checker::{self, ensure};
use crate::administration::history::SIGNERS;
use crate::administration::ledger::note;
use crate::administration::operations::Outcome;
use crate::administration::runbooks::{Health, Requirement, Verdict, Violation, require};
use crate::administration::site::Site;
use crate::harness::certs::write_secret;
use crate::harness::cluster::{Cluster, ClusterSpec, TENANT, bundle_toml_with};
use crate::harness::processor::{TestProcessor, Tls};
use crate::harness::states::wait_all_connected;
use crate::harness::stock::output_text;
use crate::harness::{admins, approvers, programs, released};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_devtools::dev::builder::ALL_GROUPS;
use tally_domain::activation::BundleName;
use tally_domain::health::FindingKind;
use tally_domain::{EcdsaEngine, Edition};

/// Longer than any history runs. All time locks of a history together are shorter than its requests' validity.
pub const TIME_LOCK_S: u64 = 3_600;

/// The exit code with which `tally` asks to repeat a command.
const UNAVAILABLE: i32 = 5;

/// Whose `tallyd` and `tally` run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Programs {
    Current,
    Released,
}

impl Programs {
    fn path(self, name: &str) -> PathBuf {
        match self {
            Self::Current => programs::path(name),
            Self::Released => released::program(name),
        }
    }
}

/// The result of a `tally` command.
pub struct Answer {
    pub code: i32,
    pub json: Value,
    pub text: String,
}

impl Answer {
    pub fn of(site: &Site, arguments: &str) -> Self {
        let output = site.tally(arguments).arg("--json").output().unwrap();
        let code = output.status.code().unwrap();
        let summary = format!("tally {arguments} exits with {code}");
        note(format!("  {summary}"));
        let json = serde_json::from_slice(&output.stdout).unwrap_or_default();
        Self { code, json, text: format!("{summary}: {}", output_text(&output)) }
    }
}

pub struct Run {
    pub site: Site,
    pub programs: Programs,
    /// The version of every bundle that a node has accepted.
    pub used_versions: BTreeSet<u64>,
    /// The time-locked bundles that the operators mean to veto.
    pub unwanted: Vec<BundleName>,
    pub vetoed_versions: BTreeSet<u64>,
    /// Whether a veto has succeeded without a slow node's answer. That node may keep a twin until it is overtaken.
    pub has_veto_missed_node: bool,
    /// The clients whose keys have yet to be stolen.
    pub victims: Vec<String>,
    pub requests: Vec<Request>,
    pub rule: Rule,
    violations: Vec<Violation>,
}

impl Run {
    pub async fn start(history: &History, programs: Programs) -> Self {
        let History { seed, nodes, edition, approvals, .. } = history;
        note(format!("seed {seed}: {nodes} nodes, edition {edition}, approvals: {approvals:?}"));
        let victims = thefts::victims(history);
        let mut site = Site::of(prepare(history, programs, &victims), TestProcessor::start(Tls::Modern).unwrap());
        site.tally_program = programs.path("tally");
        site.end_faults().await;
        wait_all_connected(&site.cluster).await;

        let requests = requests::submit(&site.cluster, approvals).await;
        Self {
            site,
            programs,
            used_versions: BTreeSet::new(),
            unwanted: Vec::new(),
            vetoed_versions: BTreeSet::new(),
            has_veto_missed_node: false,
            victims,
            requests,
            rule: Rule::Original,
            violations: Vec::new(),
        }
    }

    /// A violation that leaves the policy in an unknown state ends the history, so that it causes no false ones.
    pub async fn play(&mut self, history: &History) -> Vec<Violation> {
        let verdict = Box::pin(self.steps_and_checks(history)).await;
        self.continue_after(verdict);
        std::mem::take(&mut self.violations)
    }

    async fn steps_and_checks(&mut self, history: &History) -> Verdict {
        for (number, step) in history.steps.iter().enumerate() {
            note(format!("{number}: {step:?}"));
            Box::pin(self.step(step)).await?;
        }

        note("the disputes have ended");
        self.renew().await?;
        self.check_requests().await?;
        self.check_vetoes().await?;
        let is_healthy = async |site: &Site| ensure(Health::of(site).is_healthy, "a working cluster is unhealthy");
        require(&mut self.site, Requirement::HealthIsTrue, is_healthy).await?;
        self.judge(Requirement::AuditPasses, checker::audit_passes(&self.site))
    }

    async fn step(&mut self, step: &Step) -> Verdict {
        match step {
            Step::Propose { via } => self.propose_permissive(*via).await,
            Step::Mistype { via, step } => self.propose_mistyped(*via, *step).await,
            Step::Twins { side } => self.propose_twins(side).await,
            Step::VetoRun(count) => self.veto_run(*count).await,
            Step::Veto => self.end_time_locks().await,
            Step::Renew => self.renew().await,
            Step::Theft { revocation, down } => self.revoke(*revocation, down).await,
            Step::AdoptPasskeys => self.adopt_passkeys().await,
            Step::LockOut(lockout) => self.try_lockout(*lockout).await,
            Step::ChangeRule(rule) => self.change_rule(*rule).await,
            Step::Reject { request, approver } => {
                let command = format!("reject --key approver-{approver}.key --yes");
                self.stop_request(*request, &command, Requirement::RejectionsHold).await
            }
            Step::Cancel { request } => {
                self.stop_request(*request, "request cancel", Requirement::CancellationsHold).await
            }
        }
    }

    pub fn judge(&self, requirement: Requirement, outcome: Outcome) -> Verdict {
        outcome.map_err(|failure| Violation::new(&self.site, requirement, failure))
    }

    /// Records a violation without ending the history.
    pub fn continue_after(&mut self, verdict: Verdict) {
        if let Err(violation) = verdict {
            note(format!("VIOLATION of {:?}", violation.requirement));
            self.violations.push(violation);
        }
    }

    /// Runs `tally`. As a user would, repeats it only while its exit code says that nodes are unavailable.
    pub async fn ask(&mut self, requirement: Requirement, arguments: &str) -> Verdict<Answer> {
        require(&mut self.site, requirement, async |site: &Site| {
            let answer = Answer::of(site, arguments);
            ensure(answer.code != UNAVAILABLE, answer.text.as_str())?;
            Ok(answer)
        })
        .await
    }

    /// The same for a command that must succeed.
    pub async fn command(&mut self, requirement: Requirement, arguments: &str) -> Verdict<Value> {
        let answer = self.ask(requirement, arguments).await?;
        self.judge(requirement, ensure(answer.code == 0, answer.text))?;
        Ok(answer.json)
    }

    /// Requires that the status comes to show a critical finding, or ceases to. The release has none about disputes.
    pub async fn check_finding(&mut self, kind: FindingKind, is_due: bool) -> Verdict {
        if self.programs == Programs::Released {
            return Ok(());
        }
        let otherwise = format!("the finding {} is {}", kind.as_str(), if is_due { "missing" } else { "false" });
        let is_true = async |site: &Site| ensure(Health::of(site).shows(kind) == is_due, otherwise.as_str());
        require(&mut self.site, Requirement::HealthIsTrue, is_true).await
    }

    pub async fn end_outage(&mut self) {
        self.site.end_faults().await;
        wait_all_connected(&self.site.cluster).await;
    }
}

fn prepare(history: &History, programs: Programs, victims: &[String]) -> Cluster {
    let spec = ClusterSpec { signers: SIGNERS, witnesses: history.nodes - SIGNERS, limits: None };
    let mut cluster = Cluster::prepare_with_program(&programs.path("tallyd"), spec);
    victims.iter().for_each(|client| cluster.set_client_tenant(client, TENANT, ALL_GROUPS));

    let edition = Edition::from_number(history.edition).unwrap();
    std::fs::write(cluster.file("policy/bundle.toml"), bundle_toml_with(1, edition, EcdsaEngine::Native)).unwrap();
    admins::sign_first(&cluster, 30 * admins::DAY_MS);
    admins::set_delay(&cluster, TIME_LOCK_S);

    let write_key = |name: &str, seed: [u8; 32]| {
        write_secret(&cluster.file(&format!("{name}.key")), format!("ed25519:{}\n", hex::encode(seed)).as_bytes());
    };
    write_key("admin-alice", [admins::ALICE; 32]);
    write_key("admin-bob", [admins::BOB; 32]);
    for approver in requests::ASKED {
        write_key(&format!("approver-{approver}"), approvers::seed_of(approver));
    }
    cluster
}
