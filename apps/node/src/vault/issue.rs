//! Issues card tokens: generates them, encrypts and fingerprints the card numbers, and stores the rows. If some
//! conflict with stored rows, it resolves the conflicts and retries.

use super::{fingerprints, seal};
use crate::disk::{CommitError, write};
use crate::node::vaults::Loaded;
use crate::node::{Node, fresh_rng, now};
use std::sync::Arc;
use tally_domain::ports::store::tokens::{CardFacts, NewToken, TokenConflict, VaultConflict, VaultWrite};
use tally_domain::ports::store::{Step, StoreError, Write};
use tally_domain::token::{Reuse, Token};
use tally_domain::{ClientId, Reason, Refusal, Subject};
use tally_tokenization::Pan;
use tally_tokenization::format::DrawError;
use tally_tokenization::plain::holds_card;

/// Maximum attempts to store cards before conflicts count as permanent. A card token that is already in use is
/// generated again. At most half of all card tokens can be in use, and then one card in 64 needs more than six
/// attempts.
const ROUNDS_MAX: u32 = 16;

/// A card number that is to be stored.
pub struct Card {
    /// The number.
    pub pan: Pan,
    /// The subject that the card belongs to, if there is one.
    pub subject: Option<Subject>,
}

/// The outcome for one card number.
#[derive(Debug, Clone)]
pub enum IssueOutcome {
    /// The card has a card token.
    Token {
        /// The card token.
        token: Token,
        /// Whether it is new.
        created: bool,
    },
    /// The card was refused, for this reason.
    Refused(Refusal),
}

/// Card numbers on their way into the vault.
pub struct Issue {
    loaded: Arc<Loaded>,
    cards: Vec<Option<Card>>,
    given: Vec<Option<IssueOutcome>>,
    new: Vec<(usize, NewToken)>,
}

impl Issue {
    /// Generates card tokens, and encrypts and fingerprints the card numbers. `cards` holds an error for each invalid
    /// number.
    ///
    /// # Errors
    /// `HSM`, `TAMPERED`: then no card has an outcome.
    pub async fn prepare(
        node: &Arc<Node>,
        client: &ClientId,
        loaded: Arc<Loaded>,
        cards: Vec<Result<Card, Refusal>>,
    ) -> Result<Self, Refusal> {
        let mut this = Self {
            loaded,
            cards: Vec::with_capacity(cards.len()),
            given: Vec::with_capacity(cards.len()),
            new: vec![],
        };
        let mut wanted = Vec::with_capacity(cards.len());
        for (at, card) in cards.into_iter().enumerate() {
            match card.and_then(|card| this.acceptable(node, client, &card).map(|()| card)) {
                Ok(card) => {
                    this.cards.push(Some(card));
                    this.given.push(None);
                    wanted.push(at);
                }
                Err(refusal) => {
                    this.cards.push(None);
                    this.given.push(Some(IssueOutcome::Refused(refusal)));
                }
            }
        }
        this.make(node, wanted).await?;
        Ok(this)
    }

    /// Checks that the domain accepts the card. If the domain reuses card tokens, every call reveals whether a card is
    /// known, so the enumeration guard counts it.
    fn acceptable(&self, node: &Node, client: &ClientId, card: &Card) -> Result<(), Refusal> {
        let brand = card.pan.brand();
        if !self.loaded.checked.takes(brand) {
            return Err(Refusal::new(Reason::CardBrand).with("brand", brand.as_str()));
        }
        self.loaded.keeps_subject(card.subject.as_ref())?;
        match self.loaded.checked.spec().reuse {
            Reuse::Random => Ok(()),
            Reuse::PerDomain | Reuse::PerSubject => {
                node.check_owner().and_then(|()| node.vaults.ask(client, &card.pan))
            }
        }
    }

    /// The refusal of a single card, before anything is stored.
    pub fn refusal(&self) -> Option<Refusal> {
        match self.given.first() {
            Some(Some(IssueOutcome::Refused(refusal))) => Some(refusal.clone()),
            _ => None,
        }
    }

    async fn make(&mut self, node: &Arc<Node>, wanted: Vec<usize>) -> Result<(), Refusal> {
        let (checked, domain) = (&self.loaded.checked, &self.loaded.domain);
        let format = checked.spec().format;
        let mut drawn: Vec<(usize, Token)> = Vec::with_capacity(wanted.len());
        {
            let mut rng = fresh_rng();
            for at in wanted {
                let Some(Some(card)) = self.cards.get(at) else { continue };
                match format.draw(domain, &card.pan, &mut rng) {
                    Ok(token) => drawn.push((at, token)),
                    Err(error) => {
                        if let Some(place) = self.given.get_mut(at) {
                            *place = Some(IssueOutcome::Refused(of_draw(&error)));
                        }
                    }
                }
            }
        }
        let card = |at: &usize| self.cards.get(*at).and_then(Option::as_ref);
        let pans: Vec<&Pan> = drawn.iter().filter_map(|(at, _)| card(at).map(|card| &card.pan)).collect();
        let mut prints: Vec<Vec<_>> = drawn.iter().map(|_| Vec::with_capacity(2)).collect();
        for key in self.loaded.live_indexes() {
            let of_key = fingerprints(node, &self.loaded, key, &pans).await?;
            prints.iter_mut().zip(of_key).for_each(|(all, print)| all.push((key.number, print)));
        }
        let rows: Vec<(&Token, &Pan)> = drawn.iter().map(|(_, token)| token).zip(pans.iter().copied()).collect();
        let seals = seal(node, &self.loaded, &rows).await?;
        let at = now();
        let mut new = Vec::with_capacity(drawn.len());
        for (((place, token), fingerprints), sealed) in drawn.iter().zip(prints).zip(seals) {
            let Some(Card { pan, subject }) = card(place) else { continue };
            let (Some(bin), Some(last4)) = (pan.bin(), pan.last4()) else { return Err(Reason::Bug.into()) };
            let token = NewToken {
                token: token.clone(),
                sealed,
                fingerprints,
                about: CardFacts { brand: pan.brand(), bin, last4, digits: pan.digits() },
                subject: subject.clone(),
                expires_at: checked.expiry(at),
                uses_left: checked.uses(),
                bucket: format.bucket(pan).map(|bucket| (bucket.name, bucket.tokens_max)),
            };
            new.push((*place, token));
        }
        self.new.extend(new);
        self.new.sort_by_key(|(place, _)| *place);
        Ok(())
    }

    /// Stores the cards and returns their outcomes. `step` builds the write batch from their writes and outcomes.
    ///
    /// # Errors
    /// An error that applies to all cards, such as `STORAGE`, `FROZEN` or `TOKEN_DOMAIN_SUSPENDED`.
    pub async fn commit(
        mut self,
        node: &Arc<Node>,
        step: impl Fn(Vec<Write>, &[IssueOutcome]) -> Step,
    ) -> Result<Vec<IssueOutcome>, Refusal> {
        for _ in 0..ROUNDS_MAX {
            let given = self.outcome();
            let tokens: Vec<NewToken> = self.new.iter().map(|(_, new)| new.clone()).collect();
            let put = VaultWrite::PutTokens { domain: self.loaded.domain.clone(), tokens, at: now() };
            let writes = if self.new.is_empty() { Vec::new() } else { vec![Write::Vault(put)] };
            match write(node, step(writes, &given)).await {
                Ok(()) => return Ok(given),
                Err(CommitError::Store(StoreError::Vault(VaultConflict::Tokens(conflicts)))) => {
                    self.put_right(node, conflicts).await?
                }
                Err(unwritten) => return Err(unwritten.into()),
            }
        }
        Err(Reason::Contention.into())
    }

    /// The outcomes if every new token is stored.
    fn outcome(&self) -> Vec<IssueOutcome> {
        let mut all = self.given.clone();
        for (place, new) in &self.new {
            if let Some(given) = all.get_mut(*place) {
                *given = Some(IssueOutcome::Token { token: new.token.clone(), created: true });
            }
        }
        all.into_iter().map(|given| given.unwrap_or(IssueOutcome::Refused(Reason::Bug.into()))).collect()
    }

    async fn put_right(&mut self, node: &Arc<Node>, conflicts: Vec<(usize, TokenConflict)>) -> Result<(), Refusal> {
        let mut again = Vec::new();
        let mut keys_changed = false;
        for (at, conflict) in conflicts {
            let Some((place, _)) = self.new.get(at) else { continue };
            let place = *place;
            let given = match conflict {
                TokenConflict::Fingerprint(token) => Some(IssueOutcome::Token { token, created: false }),
                TokenConflict::Taken => None,
                TokenConflict::Keys => {
                    keys_changed = true;
                    None
                }
                other => Some(IssueOutcome::Refused(other.into())),
            };
            if given.is_none() {
                again.push(place);
            }
            if let Some(known) = self.given.get_mut(place) {
                *known = given.or(known.take());
            }
        }
        let settled = |place: &usize| self.given.get(*place).is_some_and(Option::is_some);
        let gone: Vec<usize> =
            self.new.iter().map(|(place, _)| *place).filter(|p| settled(p) || again.contains(p)).collect();
        self.new.retain(|(place, _)| !gone.contains(place));
        if keys_changed {
            node.vaults.forget(&self.loaded.domain);
            self.loaded = node.vaults.load(&self.loaded.domain)?;
            // Everything that was made with the old keys is made again.
            again.extend(self.new.drain(..).map(|(place, _)| place));
        }
        self.make(node, again).await
    }
}

fn of_draw(error: &DrawError) -> Refusal {
    match error {
        DrawError::Format(bad) => Refusal::new(Reason::ParameterRange).with("detail", bad.to_string()),
        DrawError::Randomness => Reason::Bug.into(),
    }
}

/// Reads a card number. Errors do not repeat the input.
///
/// # Errors
/// `CARD_INVALID`; `MALFORMED` for an invalid subject, `CARD_IN_TEXT` for one that looks like a card number.
pub fn card(number: &[u8], subject: &str) -> Result<Card, Refusal> {
    let pan = Pan::parse(number).map_err(|bad| Refusal::new(Reason::CardInvalid).with("detail", bad.to_string()))?;
    Ok(Card { pan, subject: self::subject(subject)? })
}

/// Reads the subject that a card belongs to; `None` if the text is empty.
///
/// # Errors
/// `MALFORMED`; `CARD_IN_TEXT`.
pub fn subject(text: &str) -> Result<Option<Subject>, Refusal> {
    let malformed = |_| Refusal::new(Reason::Malformed).with("field", "subject");
    if holds_card(text.as_bytes()) {
        return Err(Refusal::new(Reason::CardInText).with("field", "subject"));
    }
    if text.is_empty() { Ok(None) } else { Subject::parse(text).map(Some).map_err(malformed) }
}
