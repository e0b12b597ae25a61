//! Admins who have only passkeys, and must sign at both of two consoles. No draft may lock them out.

use super::drafts::Draft;
use super::history::{Lockout, OLD_EDITION};
use super::run::{Answer, Run};
use crate::administration::checker::ensure;
use crate::administration::ledger::note;
use crate::administration::operations;
use crate::administration::runbooks::{Requirement, Verdict};
use crate::harness::admins::{ALICE, BOB, CAROL, admin};
use prost::Message as _;
use std::sync::Arc;
use tally_domain::Digest;
use tally_domain::dsse::{Signature, SigningKey};
use tally_domain::passkey::{Assertion, Passkey, PasskeySignature, RelyingParty};
use tally_policy::{EnrolledPasskey, SignedBundle};

pub const CONSOLE: &str = "console.toml";

const RP_ID: &str = "tally.example";

/// The consoles of the first and the last node. The test simulates the browser, so nothing serves or calls them.
const ORIGINS: [&str; 2] = ["https://first.tally.example", "https://last.tally.example"];

/// The start of the first console's line, and the same for a node that does not exist.
const FIRST_PAGE: &str = "node-1 = \"https";
const MISTYPED_PAGE: &str = "node-9 = \"https";

impl Run {
    pub async fn adopt_passkeys(&mut self) -> Verdict {
        let mut draft = self.draft().await?;
        if draft.needs_passkeys() {
            return Ok(());
        }

        let pages = format!("node-1 = \"{}\"\n{} = \"{}\"\n", ORIGINS[0], self.last_node(), ORIGINS[1]);
        draft.append(CONSOLE, &format!("rp_id = \"{RP_ID}\"\npages_needed = 2\n[pages]\n{pages}"));
        for (name, seed) in [("alice", ALICE), ("bob", BOB), ("carol", CAROL)] {
            let user = name.parse().unwrap();
            let enrolled = EnrolledPasskey { user, admin: true, label: "phone".into(), passkey: passkey(name) };
            draft.append(CONSOLE, &enrolled.entry());
            draft.replace("roster.toml", &format!("\"{}\"", admin(seed).verifying_key()), "");
        }
        self.enact(&draft, Requirement::BundleActivates).await
    }

    pub async fn try_lockout(&mut self, lockout: Lockout) -> Verdict {
        let unchanged = self.draft().await?;
        let mut draft = unchanged.clone();
        match lockout {
            Lockout::RemoveConsoleNode => {
                let entry = draft.roster_entry(&format!("name = \"{}\"", self.last_node()));
                draft.replace("roster.toml", &entry, "");
            }
            Lockout::MistypeConsoleNode => draft.replace(CONSOLE, FIRST_PAGE, MISTYPED_PAGE),
            Lockout::DemotePasskeys => (0..2).for_each(|_| draft.replace(CONSOLE, "admin = true", "admin = false")),
        }
        let verdict = self.check_tools_refuse(&draft);
        self.continue_after(verdict);

        if draft.edition.number() == OLD_EDITION {
            return Ok(());
        }
        self.check_nodes_refuse(&unchanged).await
    }

    fn check_tools_refuse(&self, draft: &Draft) -> Verdict {
        let directory = format!("lockout-{}", self.site.ledger.unique_number());
        tally_cli_support::bundle::create(&self.site.cluster.file(&directory), &draft.files()).unwrap();
        let sign = format!("policy sign {directory} --previous {} --dry-run", draft.previous_file);
        let answer = Answer::of(&self.site, &sign);

        let is_refused = answer.code != 0 || answer.json["review"]["passed"] == false;
        let otherwise = format!("the tools accept {directory}, which locks the admins out");
        self.judge(Requirement::AdminsCanSign, ensure(is_refused, otherwise))
    }

    /// The tools pack no such bundle, so this mistypes a console's node in the packed bytes, before the admins sign.
    async fn check_nodes_refuse(&self, unchanged: &Draft) -> Verdict {
        let mut bytes = unchanged.pack(self.site.now()).to_bytes();
        let start = bytes.windows(FIRST_PAGE.len()).position(|window| window == FIRST_PAGE.as_bytes()).unwrap();
        bytes[start..start + FIRST_PAGE.len()].copy_from_slice(MISTYPED_PAGE.as_bytes());
        let signed = unchanged.sign(SignedBundle::from_bytes(&bytes).unwrap());

        let outcome = operations::propose(&self.site.cluster.at(0), &signed).await;
        note(format!("  a node answers {outcome:?}"));
        let otherwise = "a node accepts a bundle that locks the admins out";
        self.judge(Requirement::AdminsCanSign, ensure(outcome.is_err(), otherwise))
    }

    fn last_node(&self) -> &str {
        &self.site.cluster.nodes.last().unwrap().name
    }
}

/// An admin's signature of a bundle, made at both consoles.
pub fn signature(name: &str, bundle: Digest) -> Signature {
    let assertions = ORIGINS.map(|origin| Assertion::simulated(&authenticator(name), RP_ID, origin, &bundle.0));
    let signature = PasskeySignature { assertions: assertions.into(), batch: Vec::new() }.encode_to_vec();
    Signature { key_id: passkey(name).to_string(), signature }
}

fn authenticator(name: &str) -> SigningKey {
    SigningKey::ed25519(&Digest::of(name.as_bytes()).0)
}

fn passkey(name: &str) -> Passkey {
    let relying_party = Arc::new(RelyingParty { id: RP_ID.into(), consoles: Default::default(), consoles_needed: 2 });
    let key = authenticator(name).verifying_key().into();
    Passkey { id: format!("{name}'s phone").into(), key, synced: false, relying_party, rules: Default::default() }
}
