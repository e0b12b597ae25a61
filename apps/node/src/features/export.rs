//! Exports the cards of one of this node's token domains. The node encrypts them to a recipient's OpenPGP key from the
//! bundle, so the caller receives only ciphertext.
//!
//! The audit log records the start of an export before its first byte leaves, and its count and hash before its last
//! bytes leave. Those contain the integrity trailer, so every file that a recipient can verify is in the log.
//!
//! An export is not a snapshot. It reads one page of rows at a time, in the order of their tokens.

mod csv;

use crate::clock::now;
use crate::features::vault::{self, DecryptedRow, VaultContext};
use crate::pipeline::state::inflight::InflightGuard;
use crate::pipeline::{self, Admitted, RunningRequest, Work};
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use rand::Rng as _;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::token::{CardToken, DomainState, StoredState, TokenDomain};
use tally_domain::{ActionKind, Digest, ExactReason, Intent, Reason, Refusal};
use tally_openpgp::{EncryptError, Encryptor, RANDOM_BYTES, RecipientKey};
use tally_ports::store::tokens::TokenRow;
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::card_actions::{EXPORT_STARTED, admit_export};
use tally_signer::request::ClearedPermit;
use tally_tokenization::actions::ExportCall;
use tally_tokenization::card::{CardRecord, LINKED_RECORD_BYTES};
use tally_tokenization::lifecycle::{NotUsable, StoredLifecycle, TokenLifecycle};
use zeroize::Zeroizing;

/// The number of rows that are read and decrypted together. It is one call to the HSM, and about 40 KiB of output.
const PAGE_ROWS: usize = tally_ports::hsm::ROWS_MAX;

/// An export that has been logged as started.
pub struct Export {
    cleared: ClearedPermit<ExportCall>,
    domain: TokenDomain,
    _guard: Arc<InflightGuard>,
    encryptor: Encryptor,
    /// The hash of the ciphertext that has been returned.
    hash: Sha256,
    position: Position,
    has_link_column: bool,
    cards: u32,
    left_out: u32,
}

/// The rows that have been read.
enum Position {
    /// The headings are not written yet. No row up to this one has a Transaction Link ID.
    Survey(Option<CardToken>),
    Start,
    After(CardToken),
    End,
}

struct Page {
    cards: Vec<(TokenRow, CardRecord)>,
    left_out: u32,
    next: Position,
}

struct OpenExport {
    domain: TokenDomain,
    encryptor: Encryptor,
}

/// Decides an export, and checks that it can succeed before it uses any limit budget.
fn admit(ctx: &VaultContext, verified: VerifiedIntent, previous: Option<&[u8]>) -> Admitted<OpenExport> {
    if previous.is_some() {
        let detail = "an intent can start only one export; use a new request ID only to export the cards again";
        return Err(Refusal::new(Reason::RequestIdConflict).with("detail", detail));
    }
    let bundle = ctx.bundle();
    let (permit, loaded) = vault::with_domain(ctx, verified, |verified, domain, _| {
        admit_export(verified, domain, false, ctx.name(), &bundle, now())
    })?;
    loaded.mode().ok_or(Reason::DomainOneWay)?;
    let call = permit.operation();
    // The cached domain does not have the current counts.
    let stored: u64 = ctx.vaults().store.data_keys(&loaded.domain)?.iter().map(|key| key.tokens).sum();
    if stored > u64::from(call.rows_max) {
        return Err(too_many_cards(call).with("cards", stored.to_string()));
    }
    let recipient = bundle.recipient(&call.recipient).ok_or(Reason::Bug)?;
    let key = RecipientKey {
        fingerprint: &recipient.fingerprint,
        modulus: &recipient.modulus,
        exponent: &recipient.exponent,
    };
    let mut random = Zeroizing::new([0; RANDOM_BYTES]);
    fresh_rng().fill_bytes(random.as_mut_slice());
    let encryptor = Encryptor::new(key, &random).map_err(encryption_failed)?;
    Ok((permit, OpenExport { domain: loaded.domain.clone(), encryptor }))
}

impl Work for OpenExport {
    type Context = VaultContext;
    type Operation = ExportCall;
    type Response = Export;

    /// The work only starts the export. Its pages are read afterwards.
    const TIME_MAX: Duration = pipeline::NO_TIMEOUT;

    fn response_for_retry(_: &VaultContext, _: &Intent, _: &[u8]) -> Result<Option<Export>, Refusal> {
        Ok(None)
    }

    async fn work(
        self,
        ctx: &Arc<VaultContext>,
        cleared: ClearedPermit<ExportCall>,
        running: &RunningRequest,
    ) -> Result<Export, Refusal> {
        running.record(cleared.open_batch(&ctx.boot, now())).await?;
        running.announce_if_approved(EXPORT_STARTED);
        let Self { domain, encryptor } = self;
        let _guard = running.guard.clone();
        let hash = Sha256::new();
        let position = Position::Survey(None);
        Ok(Export { cleared, domain, _guard, encryptor, hash, position, has_link_column: false, cards: 0, left_out: 0 })
    }
}

impl Export {
    /// Starts an export. One intent starts one export.
    ///
    /// # Errors
    /// A [`Refusal`]; `BATCH_ROWS` if the domain holds more cards than the intent allows.
    pub async fn open(ctx: Arc<VaultContext>, call: pipeline::Call) -> Result<Self, Refusal> {
        pipeline::run(&ctx, call.verify(ActionKind::Export).await?, admit).await
    }

    /// The rule that permitted it.
    pub fn rule(&self) -> String {
        self.cleared.rule().into()
    }

    /// Encrypts the next page. Returns `None` when only [`Self::finish`] remains.
    ///
    /// # Errors
    /// A [`Refusal`], after which the export must be dropped.
    pub async fn next(&mut self, ctx: &VaultContext) -> Result<Option<v1::ExportCardsResponse>, Refusal> {
        let after = match &self.position {
            Position::Survey(after) => {
                self.position = self.survey(ctx, after.clone())?;
                return Ok(Some(v1::ExportCardsResponse::default()));
            }
            Position::Start => None,
            Position::After(token) => Some(token),
            Position::End => return Ok(None),
        };
        let page = read_page(ctx, &self.domain, after).await;
        // This follows the read, because a deleted domain appears to have no more rows. Its error is also the better
        // explanation of a failed read.
        self.check_still_permitted(ctx)?;
        let page = page?;
        for (row, record) in &page.cards {
            // Cards have been added since the start. The export fails, because it must never be incomplete unnoticed.
            if self.cards == self.cleared.operation().rows_max {
                return Err(too_many_cards(self.cleared.operation()));
            }
            if record.transaction_link_id().is_some() && !self.has_link_column {
                let detail = "the token domain got its first Transaction Link ID during the export; export it again";
                return Err(Refusal::from(ExactReason::CARD_CHANGED).with("detail", detail));
            }
            self.cards += 1;
            let line = line(row, record);
            line.write(self.has_link_column, |bytes| self.encryptor.write(bytes)).map_err(encryption_failed)?;
        }
        self.position = page.next;
        self.left_out = self.left_out.saturating_add(page.left_out);
        let ciphertext = self.encryptor.take_ciphertext();
        self.hash.update(&ciphertext);
        let cards = self.cards;
        let left_out = self.left_out;
        Ok(Some(v1::ExportCardsResponse { ciphertext, cards, left_out, ..v1::ExportCardsResponse::default() }))
    }

    /// Searches one page for a Transaction Link ID, without decrypting it. Writes the headings once they are known.
    fn survey(&mut self, ctx: &VaultContext, after: Option<CardToken>) -> Result<Position, Refusal> {
        let mut rows = ctx.vaults().store.tokens(&self.domain, after.as_ref(), PAGE_ROWS as u32)?;
        self.has_link_column =
            rows.iter().flat_map(|row| &row.sealed).any(|sealed| sealed.ciphertext.len() >= LINKED_RECORD_BYTES);
        if !self.has_link_column && rows.len() == PAGE_ROWS {
            return Ok(Position::Survey(rows.pop().map(|row| row.token)));
        }
        self.encryptor.write(csv::headings(self.has_link_column).as_bytes()).map_err(encryption_failed)?;
        Ok(Position::Start)
    }

    /// Logs the count and the hash, and then returns the last bytes.
    ///
    /// # Errors
    /// A [`Refusal`].
    pub async fn finish(self, ctx: &VaultContext) -> Result<v1::ExportCardsResponse, Refusal> {
        self.check_still_permitted(ctx)?;
        let Self { cleared, encryptor, hash, position: Position::End, cards, left_out, .. } = self else {
            return Err(Reason::Bug.into());
        };
        let ciphertext = encryptor.finish().map_err(encryption_failed)?;
        let sha256 = Digest(hash.chain_update(&ciphertext).finalize().into());
        commit(ctx, cleared.end_batch(cards, sha256, &ctx.boot, now())).await?;
        let sha256 = sha256.0.to_vec();
        Ok(v1::ExportCardsResponse { ciphertext, cards, left_out, sha256, ..v1::ExportCardsResponse::default() })
    }

    /// A running export is not evaluated again. It ends when anything that its permit rested on has changed.
    fn check_still_permitted(&self, ctx: &VaultContext) -> Result<(), Refusal> {
        ctx.check_can_participate()?;
        crate::state::old_state::check_serves(ctx)?;
        ctx.freezes.ledger().check(&self.cleared.intent().key)?;
        if ctx.bundle().digest() != self.cleared.verified().bundle() {
            return Err(Reason::BundleMismatch.into());
        }
        match ctx.vaults().store.token_domain(&self.domain)?.map(|row| row.state) {
            Some(DomainState::Active) => Ok(()),
            Some(DomainState::Suspended) => Err(Reason::DomainSuspended.into()),
            Some(DomainState::Deleted) | None => Err(Reason::DomainDeleted.into()),
        }
    }
}

/// Reads and decrypts the rows that follow `after`. A card that could not be revealed is left out.
async fn read_page(ctx: &VaultContext, domain: &TokenDomain, after: Option<&CardToken>) -> Result<Page, Refusal> {
    let loaded = ctx.vaults().load(domain)?;
    let mut rows = ctx.vaults().store.tokens(domain, after, PAGE_ROWS as u32)?;
    let last = rows.last().filter(|_| rows.len() == PAGE_ROWS);
    let next = last.map_or(Position::End, |row| Position::After(row.token.clone()));
    let mut left_out = 0;
    let now = now();
    rows.retain(|row| {
        let stored = StoredLifecycle { state: row.state, expires_at: row.expires_at, uses_left: row.uses_left };
        let usable = TokenLifecycle::at(stored, now).usable();
        left_out += u32::from(usable.as_ref().is_err_and(|why| *why != NotUsable::Shredded));
        usable.is_ok()
    });
    let decrypted = vault::decrypt_latest(ctx, loaded, &mut rows).await?;
    let card = |(row, decrypted): (TokenRow, DecryptedRow)| match decrypted {
        DecryptedRow::Card(record) => Ok((row, record)),
        _ => {
            tracing::error!(token = %row.token, "the card row cannot be decrypted");
            Err(Refusal::new(Reason::Tampered).with("token", row.token.as_str()))
        }
    };
    let remaining = rows.into_iter().zip(decrypted).filter(|(row, _)| row.state != StoredState::Shredded);
    Ok(Page { cards: remaining.map(card).collect::<Result<_, _>>()?, left_out, next })
}

fn line<'a>(row: &'a TokenRow, record: &'a CardRecord) -> csv::Line<'a> {
    csv::Line {
        subject: row.subject.as_ref().map(|subject| subject.as_str()),
        expiry: record.expiry().map(|expiry| (expiry.month(), expiry.year())),
        token: row.token.as_str(),
        holder: record.holder(),
        number: record.pan.expose(),
        transaction_id: record.transaction_id(),
        transaction_link_id: record.transaction_link_id(),
    }
}

fn too_many_cards(call: &ExportCall) -> Refusal {
    let detail = "the token domain holds more cards than the request allows";
    Refusal::new(Reason::BatchRows).with("detail", detail).with("rows_max", call.rows_max.to_string())
}

fn encryption_failed(error: EncryptError) -> Refusal {
    let refusal: Refusal = match error {
        EncryptError::Key => ExactReason::RECIPIENT_NOT_FOUND.into(),
        EncryptError::Cipher => Reason::Bug.into(),
    };
    refusal.with("detail", error.to_string())
}
