//! A thief has the keys of a client that may veto. Each bundle of `stolen-keys.md` must become active all the same.

use super::drafts::Draft;
use super::history::{History, Revocation, Step};
use super::run::{Answer, Run};
use crate::administration::checker::ensure;
use crate::administration::runbooks::{Requirement, Verdict};
use std::collections::BTreeSet;

/// A client for each theft of the history.
pub fn victims(history: &History) -> Vec<String> {
    let thefts = history.steps.iter().filter(|step| matches!(step, Step::Theft { .. })).count();
    (0..thefts).map(|number| format!("stolen-{number}")).collect()
}

impl Run {
    pub async fn revoke(&mut self, revocation: Revocation, down: &BTreeSet<usize>) -> Verdict {
        let client = self.victims.pop().unwrap();
        let id_line = format!("id = \"{client}\"");
        let forbid = forbid_rule(&client);

        let mut first = self.draft().await?;
        let entry = first.roster_entry(&id_line);
        let remaining_entry = match revocation {
            Revocation::ForbidThenDelete => entry.clone(),
            Revocation::ForbidAuditorThenDelete => entry.replace(", \"auditors\"", ""),
            Revocation::Delete => String::new(),
            Revocation::RemoveTlsKeys => {
                entry.replace(&format!("\"{}\"", self.site.cluster.clients[&client].tls.spki), "")
            }
        };
        first.replace("roster.toml", &entry, &remaining_entry);
        if matches!(revocation, Revocation::Delete | Revocation::RemoveTlsKeys) {
            return self.enact_against_thief(&first, &client, down).await;
        }
        first.append("policy.cedar", &forbid);
        self.enact_against_thief(&first, &client, down).await?;

        // This bundle's time lock gives the thief its chance without an outage.
        let mut second = self.draft().await?;
        second.replace("roster.toml", &remaining_entry, "");
        second.replace("policy.cedar", &forbid, "");
        self.enact_against_thief(&second, &client, &BTreeSet::new()).await
    }

    async fn enact_against_thief(&mut self, draft: &Draft, client: &str, down: &BTreeSet<usize>) -> Verdict {
        self.site.run_all_but(down).await;
        let via = self.site.running()[0];
        let name = self.propose(draft, via).await?;

        let veto = Answer::of(&self.site, &format!("policy veto {} --profile {client}/profile.toml", name.version));
        self.end_outage().await;

        self.see_through(name, Requirement::RevocationActivates).await?;
        self.judge(Requirement::VetoesHold, ensure(veto.code != 0, format!("{name} is active, but {}", veto.text)))
    }
}

fn forbid_rule(client: &str) -> String {
    format!(
        r#"@id("stop-{client}")
forbid (principal == Client::"{client}", action, resource)
unless {{ action in [Action::"freeze", Action::"veto_policy"] }};
"#
    )
}
