//! The vault's work for each single call. Every task records its outcome and returns the encoded response.
//!
//! To shred a card token is to erase its card number permanently. A fingerprint is a keyed hash of a card number, by
//! which the vault finds a card without decrypting it.

use super::{CardReply, current_lifecycle, find};
use crate::clock::now;
use crate::features::hsm_backup;
use crate::features::vault::cvvs::ReservedCvv;
use crate::features::vault::issue::{Card, Issuance, IssueOutcome};
use crate::features::vault::purge::Purge;
use crate::features::vault::state::{KEY_RELOADS_MAX, LoadedDomain};
use crate::features::vault::{self, DecryptedRow, VaultContext, details, reindex};
use crate::pipeline::RunningRequest;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::token::{CardToken, StoredState};
use tally_domain::{Reason, Refusal, Subject};
use tally_ports::store::Write;
use tally_ports::store::tokens::{TokenRow, VaultWrite};
use tally_proto::v1;
use tally_signer::request::ClearedPermit;
use tally_signer::tokens::TokenOutcome;
use tally_tokenization::TokenCall;
use tally_tokenization::card::{CardDetails, CardRecord, RECORD_BYTES};
use tally_tokenization::pan::Form;

/// Maximum card tokens in a search response.
const SEARCH_RESULTS_MAX: u32 = 100;

/// Maximum card tokens that are shredded in one write batch.
const SHRED_BATCH_MAX: u32 = 1_000;

/// A started call with its domain.
pub struct Worker<'a> {
    pub ctx: &'a Arc<VaultContext>,
    pub loaded: Arc<LoadedDomain>,
    pub cleared: ClearedPermit<TokenCall>,
    pub running: &'a RunningRequest,
}

impl Worker<'_> {
    /// Stores a card and returns a card token for it. A known card keeps its details and its CVV, because otherwise
    /// anyone who knows its number could change them.
    pub async fn tokenize(&self, card: Card, cvv: Option<ReservedCvv>) -> Result<Vec<u8>, Refusal> {
        let Self { ctx, loaded, cleared, running } = self;
        let response = |token: &CardToken, created| {
            let (rule, home) = self.rule_and_home();
            v1::TokenizeResponse { token: token.to_string(), created, rule, home }.encode_to_vec()
        };
        let issuance = Issuance::prepare(ctx, &cleared.intent().client, loaded.clone(), vec![Ok(card)]).await?;
        issuance.refusal().map_or(Ok(()), Err)?;
        let batch = |writes, outcomes: &[IssueOutcome]| {
            let (outcome, result) = match outcomes.first() {
                Some(IssueOutcome::Token { token, created }) => {
                    (TokenOutcome::one(token.clone()), Some(response(token, *created)))
                }
                _ => (TokenOutcome { tokens: vec![], rows: 1, refused: 1, created: None }, None),
            };
            running.with_permit(cleared.batch(writes, outcome, result, &ctx.boot, now()))
        };
        match issuance.commit(ctx, batch).await?.pop().ok_or(Reason::Bug)? {
            IssueOutcome::Token { token, created } => {
                if let Some(cvv) = cvv.filter(|_| created) {
                    details::assign_cvv(ctx, loaded, &token, cvv);
                }
                Ok(response(&token, created))
            }
            IssueOutcome::Refused(refusal) => Err(refusal),
        }
    }

    /// Reveals a card number, or part of it. The same intent reveals it again, is logged again, and counts as one use.
    pub async fn reveal(&self, row: TokenRow, form: Form) -> Result<CardReply, Refusal> {
        let token = row.token.clone();
        let has_use_limit = row.uses_left.is_some();
        if has_use_limit {
            hsm_backup::check_backup_dir(&self.ctx.hsm_backup)?;
        }
        let (pan, details) = vault::decrypt_card(self.ctx, self.loaded.clone(), row).await?.into_parts();
        let (rule, home) = self.rule_and_home();
        let message = v1::RevealResponse { rule, home, value: Vec::new(), details: None }.encode_to_vec();
        let is_first_reveal = self.running.previous_result.is_none();
        let use_write = VaultWrite::Use { domain: self.loaded.domain.clone(), token: token.clone(), at: now() };
        self.record(
            is_first_reveal.then_some(use_write),
            TokenOutcome::one(token),
            is_first_reveal.then(|| message.clone()),
        )
        .await?;
        self.running.announce_if_approved(&message);
        if has_use_limit {
            // A restore must not undo the counted use.
            hsm_backup::wait_until_saved(&self.ctx.hsm_backup, &self.cleared.intent().key).await?;
        }
        let details = if form == Form::Full { details } else { CardDetails::new() };
        Ok(CardReply { message, revealed: Some((vault::revealed_bytes(pan, form), details)) })
    }

    /// Finds the tokens of a card number.
    pub async fn search(&self, card: Card) -> Result<Vec<u8>, Refusal> {
        // An erasure relies on an empty result, so no search is answered from an incomplete index.
        while reindex::advance(self.ctx, &self.loaded.domain).await? {
            tokio::task::yield_now().await;
        }
        let found = self.tokens_of(&card).await?;
        let tokens = found.iter().map(ToString::to_string).collect();
        let (rule, home) = self.rule_and_home();
        // The stored response omits the card tokens. They may be shredded later, and a repeated intent searches again.
        let stored = v1::SearchResponse { rule, home, tokens: Vec::new() };
        let outcome = TokenOutcome { tokens: found, rows: 1, refused: 0, created: None };
        self.record(None, outcome, Some(stored.encode_to_vec())).await?;
        Ok(v1::SearchResponse { tokens, ..stored }.encode_to_vec())
    }

    /// Looks a card up by its fingerprint. The work is the same whether or not card tokens are found.
    async fn tokens_of(&self, card: &Card) -> Result<Vec<CardToken>, Refusal> {
        let vaults = &self.ctx.vaults;
        let mut loaded = self.loaded.clone();
        for _ in 0..KEY_RELOADS_MAX {
            let key = loaded.current_index().ok_or(Reason::Tampered)?;
            let found = vault::fingerprints(self.ctx, &loaded, key, &[&card.record.pan]).await.and_then(|all| {
                let fingerprint = (key.number, all.first().copied().ok_or(Reason::Hsm)?);
                let subject = card.subject.as_ref();
                Ok(vaults.store.tokens_by_fingerprint(&loaded.domain, fingerprint, subject, SEARCH_RESULTS_MAX)?)
            });
            // Check after a success too: a replaced index key loses its fingerprints, and then misses stored cards.
            match vaults.reload_if_rotated(&loaded)? {
                Some(rotated) if rotated.current_index() != Some(key) => loaded = rotated,
                _ => return found,
            }
        }
        Err(Reason::Contention.into())
    }

    /// Returns a card token's properties, without the card number or the holder name.
    pub async fn show(&self, token: CardToken) -> Result<Vec<u8>, Refusal> {
        let row = find(self.ctx, &self.loaded, &token)?;
        let info = token_infos(self.ctx, &self.loaded, vec![row]).await?.pop().ok_or(Reason::Bug)?;
        let (rule, home) = self.rule_and_home();
        let stored = v1::GetTokenResponse { rule, home, token: None };
        self.record(None, TokenOutcome::one(token), Some(stored.encode_to_vec())).await?;
        Ok(v1::GetTokenResponse { token: Some(info), ..stored }.encode_to_vec())
    }

    /// Suspends or resumes a card token. A reveal that is not durable before the suspension is refused.
    pub async fn suspend(&self, token: CardToken, suspended: bool) -> Result<Vec<u8>, Refusal> {
        let row = find(self.ctx, &self.loaded, &token)?;
        if row.state == StoredState::Shredded {
            return Err(Reason::TokenShredded.into());
        }
        let state = if suspended { StoredState::Suspended } else { StoredState::Active };
        let state = current_lifecycle(&TokenRow { state, ..row }).as_str().into();
        let (rule, home) = self.rule_and_home();
        // `ResumeTokenResponse` has the same fields.
        let response = v1::SuspendTokenResponse { rule, home, state }.encode_to_vec();
        let write = VaultWrite::Suspend { domain: self.loaded.domain.clone(), token: token.clone(), suspended };
        self.record(Some(write), TokenOutcome::one(token), Some(response.clone())).await?;
        Ok(response)
    }

    /// Destroys the card number behind a card token. The request also completes if it was already destroyed.
    pub async fn delete(&self, token: CardToken) -> Result<Vec<u8>, Refusal> {
        let exists = find(self.ctx, &self.loaded, &token)?.state != StoredState::Shredded;
        self.shred_last(exists.then_some(token).into_iter().collect(), 0).await
    }

    /// Destroys a subject's card numbers in batches. After a crash, the same intent resumes the work. The response then
    /// counts only the rows of this run, while the audit log has those of every batch.
    pub async fn delete_subject(&self, subject: &Subject) -> Result<Vec<u8>, Refusal> {
        let mut deleted = 0;
        loop {
            let tokens =
                self.ctx.vaults.store.tokens_by_subject(&self.loaded.domain, subject, None, SHRED_BATCH_MAX)?;
            if tokens.len() < SHRED_BATCH_MAX as usize {
                return self.shred_last(tokens, deleted).await;
            }
            deleted += tokens.len() as u64;
            self.shred(tokens, None).await?;
        }
    }

    /// Destroys one batch of expired card tokens. A dry run counts them, and is logged as a deletion of none.
    pub async fn purge(&self, mut purge: Purge) -> Result<Vec<u8>, Refusal> {
        let expired = purge.select(self.ctx, &self.loaded.domain, SHRED_BATCH_MAX).await?;
        let next = purge.cursor.as_ref().map(ToString::to_string).unwrap_or_default();
        let (rule, home) = self.rule_and_home();
        let response = v1::DeleteTokenResponse { rule, home, deleted: expired.len() as u64, next }.encode_to_vec();

        self.shred(if purge.dry_run { Vec::new() } else { expired }, Some(response.clone())).await?;
        vault::scrub_wal(self.ctx).await;
        Ok(response)
    }

    /// Writes the last batch of a deletion, which stores the response. `earlier` counts the rows of the previous
    /// batches.
    async fn shred_last(&self, tokens: Vec<CardToken>, earlier: u64) -> Result<Vec<u8>, Refusal> {
        let (rule, home) = self.rule_and_home();
        let deleted = earlier + tokens.len() as u64;
        let response = v1::DeleteTokenResponse { rule, home, deleted, next: String::new() }.encode_to_vec();
        self.shred(tokens, Some(response.clone())).await?;
        vault::scrub_wal(self.ctx).await;
        Ok(response)
    }

    async fn shred(&self, tokens: Vec<CardToken>, result: Option<Vec<u8>>) -> Result<(), Refusal> {
        let rows = u32::try_from(tokens.len()).unwrap_or(u32::MAX);
        let shred = VaultWrite::Shred { domain: self.loaded.domain.clone(), tokens: tokens.clone() };
        let outcome = TokenOutcome { tokens: tokens.clone(), rows, refused: 0, created: None };
        self.record(Some(shred), outcome, result).await?;
        tokens.iter().for_each(|token| drop(self.ctx.vaults.cvvs.take(&self.loaded.domain, token)));
        Ok(())
    }

    async fn record(
        &self,
        write: Option<VaultWrite>,
        outcome: TokenOutcome,
        result: Option<Vec<u8>>,
    ) -> Result<(), Refusal> {
        let writes = write.into_iter().map(Write::Vault).collect();
        self.running.record(self.cleared.batch(writes, outcome, result, &self.ctx.boot, now())).await
    }

    fn rule_and_home(&self) -> (String, String) {
        (self.cleared.rule().into(), self.ctx.name().to_string())
    }
}

/// The properties of card tokens, in order.
pub async fn token_infos(
    ctx: &VaultContext,
    loaded: &Arc<LoadedDomain>,
    mut rows: Vec<TokenRow>,
) -> Result<Vec<v1::TokenInfo>, Refusal> {
    // A shorter ciphertext is a bare card number, which has nothing to show and need not be decrypted.
    for row in &mut rows {
        row.sealed.take_if(|sealed| sealed.ciphertext.len() < RECORD_BYTES);
    }
    let mut infos = Vec::with_capacity(rows.len());
    for (decrypted, row) in vault::decrypt_latest(ctx, loaded.clone(), &mut rows).await?.into_iter().zip(&rows) {
        let record = match decrypted {
            DecryptedRow::Card(record) => Some(record),
            DecryptedRow::NoCard => None,
            DecryptedRow::Tampered | DecryptedRow::UnknownKey => {
                return Err(Refusal::new(Reason::Tampered).with("token", row.token.as_str()));
            }
        };
        infos.push(info(row, record));
    }
    Ok(infos)
}

fn info(row: &TokenRow, record: Option<CardRecord>) -> v1::TokenInfo {
    let facts = row.facts.as_ref();
    v1::TokenInfo {
        token: row.token.to_string(),
        state: current_lifecycle(row).as_str().into(),
        brand: facts.map(|a| a.brand.as_str().into()).unwrap_or_default(),
        bin: facts.map(|a| a.bin.as_str().into()).unwrap_or_default(),
        last4: facts.map(|a| a.last4.as_str().into()).unwrap_or_default(),
        digits: facts.map(|a| u32::from(a.digits)).unwrap_or_default(),
        subject: row.subject.as_ref().map(ToString::to_string).unwrap_or_default(),
        made_at_ms: row.created_at.0,
        expires_at_ms: row.expires_at.map(|at| at.0).unwrap_or_default(),
        uses_left: row.uses_left,
        card_expiry: record.as_ref().and_then(CardRecord::expiry).map(|date| date.to_string()).unwrap_or_default(),
        has_transaction_id: Some(record.as_ref().and_then(CardRecord::transaction_id).is_some()),
        revision: record.map_or(0, |record| record.revision()),
    }
}
