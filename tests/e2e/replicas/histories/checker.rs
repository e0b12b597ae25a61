//! What must hold in every history. The evidence is the client's own list of cards, the databases' rows, the peers'
//! view and the backup files, never what a replica says about its health.

use super::database::Server;
use super::site::Site;
use crate::harness::cards::{self, nth_card};
use crate::harness::wait::wait_for;
use std::collections::BTreeSet;
use tally_domain::Digest;
use tally_domain::token::CardToken;

#[derive(Debug, PartialEq, Eq)]
pub enum Violation {
    CardLost,
    TwoOwners,
    Fenced,
    BackupToRetiredKey,
}

pub type Outcome = Result<(), Violation>;

#[derive(Default)]
pub struct Ledger {
    /// The acknowledged cards. Each has the number of its position.
    tokens: Vec<CardToken>,
    retired_keys: Vec<RetiredKey>,
}

struct RetiredKey {
    id: Digest,
    /// The digests of the backups that it had when it was retired.
    backups: Vec<Digest>,
}

fn require(holds: bool, otherwise: Violation) -> Outcome {
    if holds { Ok(()) } else { Err(otherwise) }
}

pub fn check_one_owner(servers: &[&Server]) -> Outcome {
    let holders: BTreeSet<_> = servers.iter().flat_map(|server| server.holders()).collect();
    require(holders.len() <= 1, Violation::TwoOwners)
}

impl Site {
    /// Waits until the node acknowledges one more card.
    pub async fn store_card(&mut self) -> Outcome {
        let card = nth_card(self.ledger.tokens.len() as u64);
        let token = wait_for("the node keeps a card", async || {
            if let Err(violation) = self.check_no_fence().await {
                return Some(Err(violation));
            }
            let stored = cards::tokenize(&self.cluster.at(0), "cards", &card).await.ok()?;
            Some(Ok(stored.token))
        })
        .await?;
        self.ledger.tokens.push(token);
        Ok(())
    }

    pub fn record_retired_key(&mut self, id: Digest) {
        let backups = self.backups_to(id);
        self.ledger.retired_keys.push(RetiredKey { id, backups });
    }

    fn backups_to(&self, key: Digest) -> Vec<Digest> {
        let files = self.cluster.backup_files(0, "");
        // The node may delete a file after it was listed.
        let backups = files.iter().filter_map(|file| tally_backup_dir::read_backup(&self.cluster.file(file)).ok());
        backups.filter(|backup| backup.recovery_key == key).map(|backup| backup.digest()).collect()
    }

    pub fn check_backups(&self) -> Outcome {
        let is_unused = |key: &RetiredKey| self.backups_to(key.id).iter().all(|backup| key.backups.contains(backup));
        require(self.ledger.retired_keys.iter().all(is_unused), Violation::BackupToRetiredKey)
    }

    async fn check_no_fence(&self) -> Outcome {
        for i in 1..3 {
            let node = self.cluster.at(i).node().await.unwrap();
            require(node.peers.iter().all(|peer| !peer.fenced), Violation::Fenced)?;
        }
        Ok(())
    }

    pub async fn check(&mut self) -> Outcome {
        check_one_owner(&[&self.server])?;
        self.store_card().await?;

        let client = self.cluster.at(0);
        for (n, token) in (0..).zip(&self.ledger.tokens) {
            let revealed = cards::reveal(&client, "cards", token).await;
            let revealed = revealed.inspect_err(|error| println!("card {n}: {error}"));
            require(revealed.is_ok_and(|card| card == nth_card(n)), Violation::CardLost)?;
        }

        self.check_no_fence().await?;
        self.check_backups()
    }
}
