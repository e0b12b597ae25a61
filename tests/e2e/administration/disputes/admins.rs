//! What honest admins do, and what they are promised: a usable version number, and that their bundle becomes active.

use super::drafts::Draft;
use super::run::{Programs, Run};
use crate::administration::checker::ensure;
use crate::administration::ledger::note;
use crate::administration::operations::Failure;
use crate::administration::runbooks::{Requirement, Verdict, require};
use crate::administration::site::Site;
use crate::harness::admins::TestBundle;
use tally_domain::Edition;
use tally_domain::activation::BundleName;
use tally_domain::health::FindingKind;

const RENEW: &str = "policy renew --key admin-alice.key --key admin-bob.key";

impl Run {
    /// Runs `tally policy fetch`, which must choose a free version if there is one.
    pub async fn fetch(&mut self) -> Verdict<Draft> {
        let directory = format!("draft-{}", self.site.ledger.unique_number());
        let fetched = self.command(Requirement::RenewalIsPossible, &format!("policy fetch {directory}")).await?;
        let version = fetched["next_version"].as_u64().unwrap();
        let file = format!("{directory}.bundle");
        let draft = Draft::new(TestBundle::read(&self.site.cluster.file(&file)), file, version);

        if let Some(free) = draft.valid_versions().find(|version| !self.used_versions.contains(version)) {
            let otherwise = format!("the tools choose the unusable version {version}, although {free} is free");
            self.judge(Requirement::RenewalIsPossible, ensure(self.has_free_version(&draft), otherwise))?;
        }
        Ok(draft)
    }

    pub fn has_free_version(&self, draft: &Draft) -> bool {
        draft.valid_versions().contains(&draft.version) && !self.used_versions.contains(&draft.version)
    }

    /// A draft with a free version. If the edition has none left, the admins first raise it.
    pub async fn draft(&mut self) -> Verdict<Draft> {
        let draft = self.fetch().await?;
        if self.has_free_version(&draft) {
            return Ok(draft);
        }
        Box::pin(self.raise_edition(draft)).await?;
        self.fetch().await
    }

    async fn raise_edition(&mut self, mut draft: Draft) -> Verdict {
        let has_newer_edition = self.programs == Programs::Current && draft.edition != Edition::NEWEST;
        self.judge(Requirement::RenewalIsPossible, ensure(has_newer_edition, "every version number is used"))?;
        self.check_finding(FindingKind::BundleVersions, true).await?;

        note("  the admins raise the edition");
        draft.edition = Edition::NEWEST;
        self.enact(&draft, Requirement::RenewalIsPossible).await
    }

    pub async fn renew(&mut self) -> Verdict {
        let requirement = Requirement::RenewalIsPossible;
        // A renewal yields to pending changes.
        self.veto_unwanted().await?;
        let draft = self.fetch().await?;
        if draft.needs_passkeys() {
            let unchanged = self.draft().await?;
            return self.enact(&unchanged, requirement).await;
        }

        if !self.has_free_version(&draft) {
            let answer = self.ask(requirement, RENEW).await?;
            let names_way_out = answer.code != 0 && answer.text.contains("edition = ");
            self.judge(requirement, ensure(names_way_out, answer.text))?;
            self.raise_edition(draft).await?;
        }

        let renewal = self.command(requirement, RENEW).await?;
        self.wait_active(renewal["version"].as_u64().unwrap(), requirement).await
    }

    /// Takes a draft from its signatures to its activation.
    pub async fn enact(&mut self, draft: &Draft, requirement: Requirement) -> Verdict {
        let name = self.propose(draft, 0).await?;
        self.see_through(name, requirement).await
    }

    pub async fn propose(&mut self, draft: &Draft, via: usize) -> Verdict<BundleName> {
        let signed = draft.sign(draft.pack(self.site.now()));
        let proposed = require(&mut self.site, Requirement::BundleActivates, async |site: &Site| {
            site.cluster.at(via).propose(signed.to_bytes()).await.map_err(Failure::from)
        })
        .await?;
        note(format!("  {} is {}", proposed.proposal.name, proposed.proposal.state));
        self.used_versions.insert(draft.version);
        Ok(proposed.proposal.name)
    }

    /// Requires that a proposed bundle becomes active, after its time lock if it has one.
    pub async fn see_through(&mut self, name: BundleName, requirement: Requirement) -> Verdict {
        // Each node starts the time lock when it first sees the bundle.
        let states = require(&mut self.site, requirement, async |site: &Site| {
            let mut states = Vec::new();
            for node in site.running() {
                let history = site.cluster.at(node).policy_history().await?;
                let known = history.into_iter().find(|known| known.name == name);
                states.push(known.ok_or_else(|| Failure(format!("node {node} lacks {name}")))?.state);
            }
            Ok(states)
        })
        .await?;
        self.judge(requirement, ensure(states.iter().all(|state| state != "vetoed"), format!("{name} is vetoed")))?;

        if states.iter().any(|state| state == "waiting") {
            Box::pin(self.end_time_locks()).await?;
        }
        self.wait_active(name.version, requirement).await
    }

    async fn wait_active(&mut self, version: u64, requirement: Requirement) -> Verdict {
        require(&mut self.site, requirement, async |site: &Site| {
            for node in site.running() {
                let active = site.cluster.at(node).policy().await?.version;
                ensure(active == version, format!("node {node} has version {active} instead of {version}"))?;
            }
            Ok(())
        })
        .await?;

        // The new bundle has overtaken all pending ones.
        self.unwanted.clear();
        self.has_veto_missed_node = false;
        Ok(())
    }
}
