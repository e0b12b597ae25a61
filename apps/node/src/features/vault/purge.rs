//! Selects one batch of expired card tokens for deletion.

use super::VaultContext;
use crate::clock::now;
use tally_domain::token::{CardToken, StoredState, TokenDomain};
use tally_domain::{Digest, EditionRule, ExactReason, Refusal};
use tally_ports::store::rules::vault::is_expired;
use tally_proto::v1;
use tally_tokenization::actions::purge_commitment;
use tally_tokenization::rotation::PAGE_TOKENS;

/// A batch ends early once it has examined this many rows, so that it stays well within a call's deadline.
const EXAMINED_ROWS_TARGET: usize = 100_000;

/// One batch of a purge.
pub struct Purge {
    /// The batch begins after this card token. [`Self::select`] moves it to the batch's end, or to `None` after the last.
    pub cursor: Option<CardToken>,
    pub dry_run: bool,
}

impl Purge {
    /// Checks the client's message against its intent's commitment.
    pub fn read(ctx: &VaultContext, sent: &v1::TokenPurge, commitment: &Digest) -> Result<Self, Refusal> {
        let rule = EditionRule::ExpiredTokenPurges;
        if ctx.bundle().edition().lacks(rule) {
            return Err(Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", rule.since().to_string()));
        }
        if purge_commitment(&sent.after, sent.dry_run) != *commitment {
            return Err(Refusal::malformed("purge"));
        }
        let after = (!sent.after.is_empty()).then(|| CardToken::parse(&sent.after)).transpose();
        Ok(Self { cursor: after.map_err(|_| Refusal::malformed("after"))?, dry_run: sent.dry_run })
    }

    /// Returns up to `limit` expired card tokens.
    pub async fn select(
        &mut self,
        ctx: &VaultContext,
        domain: &TokenDomain,
        limit: u32,
    ) -> Result<Vec<CardToken>, Refusal> {
        let at = now();
        let mut expired = Vec::new();
        let mut examined = 0;
        loop {
            let rows = ctx.vaults.store.tokens(domain, self.cursor.take().as_ref(), PAGE_TOKENS)?;
            if rows.is_empty() {
                return Ok(expired);
            }
            examined += rows.len();

            for row in rows {
                let has_expired = is_expired(row.expires_at, at);
                expired.extend(has_expired.then(|| row.token.clone()));
                self.cursor = Some(row.token);
                // The client sees the cursor, and must not learn a card token that can still be used.
                let may_end = has_expired || row.state == StoredState::Shredded;
                if may_end && (expired.len() == limit as usize || examined >= EXAMINED_ROWS_TARGET) {
                    return Ok(expired);
                }
            }
            tokio::task::yield_now().await;
        }
    }
}
