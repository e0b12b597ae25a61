//! Issues card tokens: generates them, encrypts and fingerprints the card numbers, and stores the rows. If some
//! conflict with stored rows, it resolves the conflicts and retries.
//!
//! A fingerprint is a keyed hash of a card number, by which the vault recognises a card that it already has.

use super::{encrypt, fingerprints};
use crate::blocking;
use crate::clock::now;
use crate::features::vault::VaultContext;
use crate::features::vault::state::{KEY_RELOADS_MAX, LoadedDomain};
use crate::randomness::fresh_rng;
use crate::state::disk::{CommitError, write};
use crate::state::old_state;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tally_domain::token::{CardToken, Reuse};
use tally_domain::{ClientId, Reason, Refusal, Subject};
use tally_ports::store::tokens::{CardFacts, KnownCard, NewToken, TokenConflict, VaultConflict, VaultWrite};
use tally_ports::store::{StoreError, Write, WriteBatch};
use tally_tokenization::Pan;
use tally_tokenization::card::{CardRecord, RecordChange};
use tally_tokenization::format::GenerateError;
use tally_tokenization::plaintext::contains_pan;

/// Maximum attempts to store cards before conflicts count as permanent. A card token that is already in use is
/// generated again. At most half of the possible card tokens may be in use. Even then, only one card in 64 needs more
/// than six attempts.
const ROUNDS_MAX: u32 = 16;

pub struct Card {
    /// The number and the details.
    pub record: CardRecord,
    /// The subject that the card belongs to, if there is one.
    pub subject: Option<Subject>,
}

/// The outcome for one card number.
#[derive(Debug, Clone)]
pub enum IssueOutcome {
    Token {
        token: CardToken,
        created: bool,
    },
    /// The card was refused, for this reason.
    Refused(Refusal),
}

/// A batch of card numbers that have been encrypted and given card tokens, but are not stored yet.
pub struct Issuance {
    loaded: Arc<LoadedDomain>,
    cards: Vec<Option<Card>>,
    results: Vec<Option<IssueOutcome>>,
    new_tokens: Vec<(usize, NewToken)>,
    /// The position of each card that repeats an earlier one, and that card's position. Its token can change until a
    /// write succeeds.
    same_as: BTreeMap<usize, usize>,
}

impl Issuance {
    /// Generates card tokens, and encrypts and fingerprints the card numbers. `cards` holds an error for each invalid
    /// number.
    ///
    /// # Errors
    /// `HSM`, `TAMPERED`: then no card has an outcome.
    pub async fn prepare(
        ctx: &Arc<VaultContext>,
        client: &ClientId,
        loaded: Arc<LoadedDomain>,
        cards: Vec<Result<Card, Refusal>>,
    ) -> Result<Self, Refusal> {
        let mut this = Self {
            loaded,
            cards: Vec::with_capacity(cards.len()),
            results: Vec::with_capacity(cards.len()),
            new_tokens: vec![],
            same_as: BTreeMap::new(),
        };
        let mut indices = Vec::with_capacity(cards.len());
        for (index, card) in cards.into_iter().enumerate() {
            match card.and_then(|card| this.check_acceptable(ctx, client, &card).map(|()| card)) {
                Ok(card) => {
                    this.cards.push(Some(card));
                    this.results.push(None);
                    indices.push(index);
                }
                Err(refusal) => {
                    this.cards.push(None);
                    this.results.push(Some(IssueOutcome::Refused(refusal)));
                }
            }
        }
        this.generate(ctx, indices).await?;
        Ok(this)
    }

    /// Checks that the domain accepts the card. If the domain reuses card tokens, every call reveals whether a card is
    /// known, so the enumeration guard counts it.
    fn check_acceptable(&self, ctx: &VaultContext, client: &ClientId, card: &Card) -> Result<(), Refusal> {
        let brand = card.record.pan.brand();
        if !self.loaded.checked_spec.accepts(brand) {
            return Err(Refusal::new(Reason::CardBrand).with("brand", brand.as_str()));
        }
        self.loaded.check_subject(card.subject.as_ref())?;
        let subject = match self.loaded.checked_spec.spec().reuse {
            Reuse::Random => return Ok(()),
            Reuse::PerDomain => None,
            Reuse::PerSubject => card.subject.as_ref(),
        };
        ctx.check_not_follower()?;
        ctx.vaults.check_enumeration(client, subject, &card.record.pan)
    }

    /// The refusal of a single card, before anything is stored.
    pub fn refusal(&self) -> Option<Refusal> {
        match self.results.first() {
            Some(Some(IssueOutcome::Refused(refusal))) => Some(refusal.clone()),
            _ => None,
        }
    }

    async fn generate(&mut self, ctx: &Arc<VaultContext>, indices: Vec<usize>) -> Result<(), Refusal> {
        for _ in 0..KEY_RELOADS_MAX {
            let Err(refusal) = self.generate_with_loaded_keys(ctx, &indices).await else { return Ok(()) };
            self.loaded = ctx.vaults.reload_if_rotated(&self.loaded)?.ok_or(refusal)?;
        }
        Err(Reason::Contention.into())
    }

    async fn generate_with_loaded_keys(&mut self, ctx: &Arc<VaultContext>, indices: &[usize]) -> Result<(), Refusal> {
        let checked = &self.loaded.checked_spec;
        let domain = &self.loaded.domain;
        let format = checked.spec().format;
        let mut generated: Vec<(usize, CardToken)> = Vec::with_capacity(indices.len());
        {
            let mut rng = fresh_rng();
            for &at in indices {
                let Some(Some(card)) = self.cards.get(at) else { continue };
                match format.draw(domain, &card.record.pan, &mut rng) {
                    Ok(token) => generated.push((at, token)),
                    Err(error) => {
                        if let Some(position) = self.results.get_mut(at) {
                            *position = Some(IssueOutcome::Refused(generation_error(&error)));
                        }
                    }
                }
            }
        }
        let card = |at: &usize| self.cards.get(*at).and_then(Option::as_ref);
        let rows: Vec<(&CardToken, &CardRecord)> =
            generated.iter().filter_map(|(at, token)| Some((token, &card(at)?.record))).collect();
        let pans: Vec<&Pan> = rows.iter().map(|(_, record)| &record.pan).collect();
        let mut card_fingerprints: Vec<Vec<_>> = generated.iter().map(|_| Vec::with_capacity(2)).collect();
        for key in self.loaded.live_indexes() {
            let key_fingerprints = fingerprints(ctx, &self.loaded, key, &pans).await?;
            card_fingerprints
                .iter_mut()
                .zip(key_fingerprints)
                .for_each(|(all, fingerprint)| all.push((key.number, fingerprint)));
        }
        let ciphertexts = encrypt(ctx, &self.loaded, &rows).await?;
        let at = now();
        let mut new = Vec::with_capacity(generated.len());
        for (((position, token), fingerprints), sealed) in generated.iter().zip(card_fingerprints).zip(ciphertexts) {
            let Some(Card { record: CardRecord { pan, .. }, subject }) = card(position) else { continue };
            let (Some(bin), Some(last4)) = (pan.bin(), pan.last4()) else { return Err(Reason::Bug.into()) };
            let token = NewToken {
                token: token.clone(),
                sealed,
                fingerprints,
                facts: CardFacts { brand: pan.brand(), bin, last4, digits: pan.digits() },
                subject: subject.clone(),
                expires_at: checked.expiry(at),
                uses_left: checked.uses(),
                bucket: format.bucket(pan).map(|bucket| (bucket.name, bucket.tokens_max)),
            };
            new.push((*position, token));
        }
        self.new_tokens.extend(new);
        self.new_tokens.sort_by_key(|(position, _)| *position);
        Ok(())
    }

    /// Stores the cards and returns their outcomes. `build_batch` builds the write batch from their writes and
    /// outcomes.
    ///
    /// # Errors
    /// An error that applies to all cards, such as `STORAGE`, `FROZEN` or `TOKEN_DOMAIN_SUSPENDED`.
    pub async fn commit(
        mut self,
        ctx: &Arc<VaultContext>,
        build_batch: impl Fn(Vec<Write>, &[IssueOutcome]) -> WriteBatch,
    ) -> Result<Vec<IssueOutcome>, Refusal> {
        self.take_out_known_cards(ctx).await?;

        for _ in 0..ROUNDS_MAX {
            let outcomes = self.outcome();
            let put = VaultWrite::PutTokens { domain: self.loaded.domain.clone(), tokens: self.rows(), at: now() };
            let writes = if self.new_tokens.is_empty() { Vec::new() } else { vec![Write::Vault(put)] };
            match write(ctx, build_batch(writes, &outcomes)).await {
                Ok(()) => return Ok(outcomes),
                Err(CommitError::Store(StoreError::Vault(VaultConflict::Tokens(conflicts)))) => {
                    self.resolve_conflicts(ctx, conflicts).await?
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(Reason::Contention.into())
    }

    /// Gives known cards their tokens before the write. The store would find them too, but would then refuse the write
    /// batch, and repeat every other batch of its transaction.
    async fn take_out_known_cards(&mut self, ctx: &Arc<VaultContext>) -> Result<(), Refusal> {
        if self.loaded.checked_spec.spec().reuse == Reuse::Random || self.new_tokens.is_empty() {
            return Ok(());
        }

        // A batch with only known cards has no write that an outdated store would refuse.
        old_state::check_serves(ctx)?;
        let rows = self.rows();
        let look_up = || ctx.vaults.store.known_cards(&self.loaded.domain, &rows, now());
        // Handing the thread over takes longer than one lookup.
        let known = if rows.len() == 1 { look_up() } else { blocking::run(look_up) }?;

        let mut known = HashMap::<_, _>::from_iter(known);
        let positions = Vec::from_iter(self.new_tokens.iter().map(|(position, _)| *position));
        for (index, (position, new)) in std::mem::take(&mut self.new_tokens).into_iter().enumerate() {
            match known.remove(&index) {
                None => self.new_tokens.push((position, new)),
                Some(KnownCard::Stored(token)) => {
                    let result = self.results.get_mut(position).ok_or(Reason::Bug)?;
                    *result = Some(IssueOutcome::Token { token, created: false });
                }
                Some(KnownCard::Repeats(earlier)) => {
                    self.same_as.insert(position, *positions.get(earlier).ok_or(Reason::Bug)?);
                }
            }
        }
        Ok(())
    }

    fn rows(&self) -> Vec<NewToken> {
        self.new_tokens.iter().map(|(_, new)| new.clone()).collect()
    }

    /// The outcomes if every new token is stored.
    fn outcome(&self) -> Vec<IssueOutcome> {
        let mut all = self.results.clone();
        for (position, new) in &self.new_tokens {
            if let Some(result) = all.get_mut(*position) {
                *result = Some(IssueOutcome::Token { token: new.token.clone(), created: true });
            }
        }
        // In ascending order, because the earlier card may itself repeat another.
        for (position, earlier) in &self.same_as {
            let outcome = match all.get(*earlier).cloned().flatten() {
                Some(IssueOutcome::Token { token, .. }) => Some(IssueOutcome::Token { token, created: false }),
                refused => refused,
            };
            if let Some(result) = all.get_mut(*position) {
                *result = outcome;
            }
        }
        all.into_iter().map(|result| result.unwrap_or(IssueOutcome::Refused(Reason::Bug.into()))).collect()
    }

    async fn resolve_conflicts(
        &mut self,
        ctx: &Arc<VaultContext>,
        conflicts: Vec<(usize, TokenConflict)>,
    ) -> Result<(), Refusal> {
        let mut conflicts: HashMap<_, _> = conflicts.into_iter().collect();
        // The store has compared each card with these earlier ones too, and has then rolled them back.
        let mut rolled_back: HashMap<CardToken, usize> = HashMap::new();
        let mut to_retry = Vec::new();
        let mut keys_changed = false;
        for (index, (position, new)) in std::mem::take(&mut self.new_tokens).into_iter().enumerate() {
            let result = self.results.get_mut(position).ok_or(Reason::Bug)?;
            match conflicts.remove(&index) {
                None => {
                    rolled_back.insert(new.token.clone(), position);
                    self.new_tokens.push((position, new));
                }
                Some(TokenConflict::Fingerprint(token)) => match rolled_back.get(&token) {
                    Some(earlier) => _ = self.same_as.insert(position, *earlier),
                    None => *result = Some(IssueOutcome::Token { token, created: false }),
                },
                Some(TokenConflict::Taken) => to_retry.push(position),
                Some(TokenConflict::Keys) => {
                    keys_changed = true;
                    to_retry.push(position);
                }
                Some(other) => *result = Some(IssueOutcome::Refused(other.into())),
            }
        }

        if keys_changed {
            ctx.vaults.invalidate(&self.loaded.domain);
            self.loaded = ctx.vaults.load(&self.loaded.domain)?;
            // Everything that was made with the old keys is made again.
            to_retry.extend(self.new_tokens.drain(..).map(|(position, _)| position));
        }
        self.generate(ctx, to_retry).await
    }
}

fn generation_error(error: &GenerateError) -> Refusal {
    match error {
        GenerateError::Format(bad) => Refusal::new(Reason::ParameterRange).with("detail", bad.to_string()),
        GenerateError::Randomness => Reason::Bug.into(),
    }
}

/// Reads a card. Errors do not repeat the input.
///
/// # Errors
/// `CARD_INVALID`, `CARD_DETAILS_INVALID`; `MALFORMED` for an invalid subject, `CARD_IN_TEXT` for one that looks like a
/// card number.
pub fn card(number: &[u8], subject: &str, details: &RecordChange) -> Result<Card, Refusal> {
    let pan = Pan::parse(number).map_err(|bad| Refusal::new(Reason::CardInvalid).with("detail", bad.to_string()))?;
    Ok(Card { record: CardRecord::new(pan, details)?, subject: self::subject(subject)? })
}

/// Reads the subject that a card belongs to; `None` if the text is empty.
///
/// # Errors
/// `MALFORMED`; `CARD_IN_TEXT`.
pub fn subject(text: &str) -> Result<Option<Subject>, Refusal> {
    let malformed = |_| Refusal::new(Reason::Malformed).with("field", "subject");
    if contains_pan(text.as_bytes()) {
        return Err(Refusal::new(Reason::CardInText).with("field", "subject"));
    }
    if text.is_empty() { Ok(None) } else { Subject::parse(text).map(Some).map_err(malformed) }
}
