//! The clients' calls. Each records what the client was told.

use super::contents::{Card, State, Version, WrappedKey};
use super::run::{Run, command};
use crate::administration::generator::pick;
use crate::administration::history::HOME;
use crate::administration::ledger::note;
use crate::administration::operations::Outcome;
use crate::harness::admins::now;
use crate::harness::cluster::KillOnDrop;
use crate::harness::requests::{create_hsm, in_hsm_of};
use crate::harness::{cards, vault};
use crate::kek_lifecycle::wait_destroyed;
use rand::seq::IteratorRandom as _;
use tally_domain::token::{CardToken, Reuse};
use tally_domain::{HsmScheme, KekChange, KekNumber, Purpose};
use tally_tokenization::DomainSpec;

/// The checker reveals every card after every loss.
const IMPORT_CARDS: usize = 3;

/// Usually long enough for a copy and a cancellation. If it is not, the version counts as rightly destroyed.
const DESTRUCTION_DELAY_S: u32 = 12;

/// A source file, which the user keeps.
#[derive(Clone)]
pub struct Import {
    name: String,
    domain: String,
    numbers: Vec<String>,
}

impl Import {
    fn command_line(&self) -> String {
        let Self { name, domain, .. } = self;
        format!("tally token import {name}.csv --domain {domain} --out {name}.tokens --rejects {name}.rejects")
    }
}

impl Run {
    pub async fn create_domain(&mut self) -> Outcome {
        let name = self.new_name("domain");
        let mode = pick(&mut self.rng, &[cards::hybrid(), cards::strict()]);
        let reuse = pick(&mut self.rng, &[Reuse::PerDomain, Reuse::Random]);
        note(format!("  {name}: {mode:?}, {reuse:?}"));
        cards::create_domain(&self.home(), &DomainSpec { reuse, ..cards::spec(&name, mode) }).await?;
        self.recorded.insert(name.clone());
        self.contents.domains.insert(name);
        Ok(())
    }

    fn any_domain(&mut self) -> String {
        self.contents.domains.iter().choose(&mut self.rng).unwrap().clone()
    }

    pub fn new_card_number(&self) -> String {
        cards::nth_card(self.site.ledger.unique_number())
    }

    pub async fn store_card(&mut self) -> Outcome {
        let domain = self.any_domain();
        let number = self.new_card_number();
        let token = cards::tokenize(&self.home(), &domain, &number).await?.token;
        note(format!("  {token} in {domain}"));
        self.contents.cards.push(Card { domain, token, number, is_deleted: false });
        self.has_unsaved_change = true;
        Ok(())
    }

    pub async fn delete_card(&mut self) -> Outcome {
        let home = self.home();
        let stored = self.contents.cards.iter_mut().filter(|card| !card.is_deleted);
        let Some(card) = stored.choose(&mut self.rng) else { return Ok(()) };
        note(format!("  {}", card.token));
        cards::delete(&home, &card.domain, &card.token).await?;
        card.is_deleted = true;
        Ok(())
    }

    fn write_import(&mut self) -> Import {
        let numbers: Vec<_> = (0..IMPORT_CARDS).map(|_| self.new_card_number()).collect();
        let name = self.new_name("import");
        std::fs::write(self.site.cluster.file(&format!("{name}.csv")), format!("pan\n{}\n", numbers.join("\n")))
            .unwrap();
        let import = Import { name, domain: self.any_domain(), numbers };
        self.imports.push(import.clone());
        import
    }

    pub fn import(&mut self) -> Outcome {
        let import = self.write_import();
        self.finish_import(&import)
    }

    fn finish_import(&mut self, import: &Import) -> Outcome {
        command(&self.site, &import.command_line())?;
        let output = std::fs::read_to_string(self.site.cluster.file(&format!("{}.tokens", import.name))).unwrap();
        let tokens: Vec<_> = output.lines().skip(1).map(|line| line.split(',').nth(1).unwrap()).collect();
        self.expect(tokens.len() == IMPORT_CARDS, format!("an import has succeeded with this output: {output}"));
        for (token, number) in tokens.into_iter().zip(import.numbers.clone()) {
            let token = CardToken::parse(token).unwrap();
            if let Some(known) = self.contents.cards.iter().find(|card| card.number == number) {
                self.expect(known.token == token, format!("{} has stored {known:?} again", import.name));
            } else {
                self.contents.cards.push(Card { domain: import.domain.clone(), token, number, is_deleted: false });
            }
        }
        Ok(())
    }

    /// The node dies before the cards are in its backup.
    pub async fn interrupt_import(&mut self, failpoint: &str) {
        let line = self.write_import().command_line();
        note(format!("$ {line}, until {failpoint}"));
        let mut import = self.site.cluster.command_line(&line);
        let mut import = self.site.crash_at(HOME, failpoint, || KillOnDrop(import.spawn().unwrap())).await;
        let has_succeeded = import.0.try_wait().unwrap().is_some_and(|status| status.success());
        self.expect(!has_succeeded, "an import has succeeded before its backup");
    }

    /// `docs/integrate/card-migration.md` asks for this after a restore.
    pub fn repeat_imports(&mut self) {
        self.imports.retain(|import| self.contents.has(&import.domain));
        for import in self.imports.clone() {
            let outcome = self.finish_import(&import);
            self.expect_ok("a repeated import", outcome);
        }
    }

    pub async fn create_kek(&mut self) -> Outcome {
        let name = self.new_name("kek");
        vault::create_kek(&self.home(), &name, HOME).await?;
        self.recorded.insert(name.clone());
        self.contents.keks.insert(name.clone());
        self.use_new_version(name, KekNumber(1)).await
    }

    fn any_kek(&mut self) -> String {
        self.contents.keks.iter().choose(&mut self.rng).unwrap().clone()
    }

    pub async fn rotate_kek(&mut self) -> Outcome {
        let kek = self.any_kek();
        let number = vault::change(&self.home(), &kek, KekChange::Rotate).await?.version.number;
        self.use_new_version(kek, number).await
    }

    async fn use_new_version(&mut self, kek: String, number: KekNumber) -> Outcome {
        note(format!("  version {number} of {kek}"));
        let serial = self.site.ledger.unique_number();
        let version = Version { kek: kek.clone(), number, serial, state: State::Enabled, wrapped: Vec::new() };
        self.contents.versions.push(version);
        self.wrap_with(&kek).await
    }

    pub async fn wrap(&mut self) -> Outcome {
        let kek = self.any_kek();
        self.wrap_with(&kek).await
    }

    async fn wrap_with(&mut self, kek: &str) -> Outcome {
        let home = self.home();
        let plaintext = self.new_name("data-key").into_bytes();
        let newest = self.contents.versions.iter_mut().rfind(|version| version.kek == kek).unwrap();
        if newest.state == State::Enabled {
            let blob = vault::wrap(&home, kek, &plaintext).await?.blob;
            newest.wrapped.push(WrappedKey { blob, plaintext });
        }
        Ok(())
    }

    pub async fn schedule_destruction(&mut self) -> Outcome {
        self.schedule(DESTRUCTION_DELAY_S).await.map(drop)
    }

    pub async fn destroy(&mut self) -> Outcome {
        let version = self.schedule(1).await?;
        wait_destroyed(&self.home(), &version.kek, version.number.0).await;
        self.has_unsaved_change = true;
        Ok(())
    }

    async fn schedule(&mut self, delay_s: u32) -> Outcome<Version> {
        self.rotate_kek().await?;
        let home = self.home();
        let enabled = self.contents.versions.iter_mut().filter(|version| version.state == State::Enabled);
        let version = enabled.choose(&mut self.rng).unwrap();
        let changed = vault::change(&home, &version.kek, KekChange::Destroy(version.number, delay_s)).await?;
        let at = changed.version.destroy_at.unwrap();
        note(format!("  version {} of {} is due at {at}", version.number, version.kek));
        version.state = State::Scheduled { at };
        Ok(version.clone())
    }

    pub async fn cancel_destruction(&mut self) -> Outcome {
        let home = self.home();
        for version in &mut self.contents.versions {
            let State::Scheduled { at } = version.state else { continue };
            match vault::change(&home, &version.kek, KekChange::Cancel(version.number)).await {
                Err(_) if at <= now() => continue,
                outcome => outcome?,
            };
            vault::change(&home, &version.kek, KekChange::Enable(version.number)).await?;
            note(format!("  version {} of {} is enabled again", version.number, version.kek));
            version.state = State::Enabled;
        }
        Ok(())
    }

    pub async fn create_hsm_key(&mut self) -> Outcome {
        let name = self.new_name("signing");
        note(format!("  {name}"));
        let public = create_hsm(&self.home(), &name, &in_hsm_of(HOME, HsmScheme::EcdsaP256, Purpose::Message)).await?;
        self.recorded.insert(name.clone());
        self.contents.hsm_keys.insert(name, public);
        Ok(())
    }
}
