//! Makes every stored card searchable. Releases up to 0.4.0 remove an expired card token's fingerprints when its card
//! is stored again. A restore or a downgrade can bring such rows back, so each start looks for them anew.

use super::VaultContext;
use super::maintain::readable_rows;
use super::rows::{decrypt, fingerprints};
use super::state::LoadedDomain;
use crate::state::disk::commit;
use tally_domain::Refusal;
use tally_domain::token::{CardToken, Reuse, TokenDomain};
use tally_ports::store::tokens::{KeyWrite, TokenRow, VaultWrite};
use tally_ports::store::{Write, WriteBatch};
use tally_signer::freeze::unless_frozen;
use tally_tokenization::rotation::PAGE_TOKENS;

/// How far a domain's rows have been checked since the node started.
pub enum Reindexing {
    After(Option<CardToken>),
    Finished,
}

/// Checks the next page of a domain's rows. Returns whether more may remain.
pub async fn advance(ctx: &VaultContext, domain: &TokenDomain) -> Result<bool, Refusal> {
    let loaded = ctx.vaults.load(domain)?;
    let spec = loaded.checked_spec.spec();
    if spec.life_s.is_none() || spec.reuse == Reuse::Random || loaded.mode().is_none() {
        return Ok(false);
    }

    let mut all = ctx.vaults.reindexing.lock().await;
    let progress = all.entry(domain.clone()).or_insert(Reindexing::After(None));
    let Reindexing::After(after) = progress else { return Ok(false) };
    let rows = ctx.vaults.store.tokens(domain, after.as_ref(), PAGE_TOKENS)?;
    let last = rows.last().map(|row| row.token.clone());

    let mut unindexed = Vec::new();
    for row in rows {
        if row.sealed.is_some() && !ctx.vaults.store.has_fingerprint(domain, &row.token)? {
            unindexed.push(row);
        }
    }
    if !unindexed.is_empty() {
        reindex(ctx, &loaded, &unindexed).await?;
    }
    *progress = if last.is_some() { Reindexing::After(last) } else { Reindexing::Finished };
    Ok(true)
}

async fn reindex(ctx: &VaultContext, loaded: &LoadedDomain, rows: &[TokenRow]) -> Result<(), Refusal> {
    let decrypted = decrypt(ctx, loaded, rows).await?;
    let cards = readable_rows(rows, &decrypted)?;
    let pans: Vec<_> = cards.iter().map(|(_, card)| &card.pan).collect();

    let mut by_card = vec![Vec::new(); cards.len()];
    for key in loaded.live_indexes() {
        let computed = fingerprints(ctx, loaded, key, &pans).await?;
        by_card.iter_mut().zip(computed).for_each(|(of_card, new)| of_card.push((key.number, new)));
    }

    let mut batch = WriteBatch { writes: Vec::new(), log_entries: Vec::new() };
    for ((row, _), fingerprints) in cards.iter().zip(by_card) {
        let write = KeyWrite::Reindex { domain: loaded.domain.clone(), token: row.token.clone(), fingerprints };
        batch.writes.push(Write::Vault(VaultWrite::Key(write)));
    }
    commit(ctx, unless_frozen(batch, &loaded.name()?)).await
}
