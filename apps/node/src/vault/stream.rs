//! Streaming tokenization and reveal. One signed intent opens the stream, and each message is then one write batch. An
//! outcome is returned only once it is durable.

use crate::disk::{CommitError, write};
use crate::home_backup;
use crate::life::{self, Admitted, LogPermit, Running, Work};
use crate::node::inflight::Guard;
use crate::node::{Node, now};
use crate::vault;
use crate::vault::OpenedRow;
use crate::vault::call::{CardCall, decide, usable};
use crate::vault::issue::{Issue, IssueOutcome, card};
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::digest_of;
use tally_domain::ports::hsm::ROWS_MAX;
use tally_domain::ports::store::tokens::{CursorWrite, ImportRow, TokenRow, VaultConflict, VaultWrite};
use tally_domain::ports::store::{StoreError, Write};
use tally_domain::token::{Token, TokenDomain};
use tally_domain::{Action, Intent, Reason, Refusal, SecretBytes};
use tally_proto::v1;
use tally_signer::admit::Opened;
use tally_signer::request::Started;
use tally_signer::tokens::{Done, OPENED};
use tally_tokenization::call::Import;
use tally_tokenization::pan::Form;
use tally_tokenization::{Call, TokenCall};

/// An open stream.
pub struct Batch {
    started: Started<TokenCall>,
    domain: TokenDomain,
    _guard: Arc<Guard>,
    /// Rows that have come so far.
    rows: u64,
    rejected: u64,
    /// Lines of an import that were done before this stream.
    lines_done: u64,
}

/// A message whose cards are on their way into the vault.
pub struct Prepared {
    first: u64,
    issue: Issue,
    /// The last line of an import.
    line: u64,
}

fn admit(node: &Node, opened: Opened, before: Option<&[u8]>) -> Admitted<OpenStream> {
    let (permit, loaded) = decide(node, opened, before)?;
    Ok((permit, OpenStream(loaded.domain.clone())))
}

struct OpenStream(TokenDomain);

impl Work for OpenStream {
    type Ask = TokenCall;
    type Answer = Batch;

    /// The opening runs in the caller's own task, and ends with the call.
    const TIME_MAX: Duration = life::UNLIMITED;
    const LOG_PERMIT: LogPermit = LogPermit::WithOutcome;

    fn repeat(_: &Node, _: &Intent, _: &[u8]) -> Result<Option<Self::Answer>, Refusal> {
        Ok(None)
    }

    async fn work(
        self,
        node: &Arc<Node>,
        started: Started<Self::Ask>,
        running: &Running,
    ) -> Result<Self::Answer, Refusal> {
        if running.before.is_some() {
            return Err(Refusal::new(Reason::RequestIdConflict).with("detail", "an intent can open only one stream; use a new request ID"));
        }
        running.record(started.open_stream_step(now())).await?;
        running.end_wait(OPENED);
        let imported = match &started.ask().call {
            Call::TokenizeMany { import: Some(import), .. } => node.vaults.store.import(&self.0, &import.id)?,
            _ => None,
        };
        let (rejected, lines_done) = imported.map_or((0, 0), |row| (row.rejected, row.lines));
        Ok(Batch { started, domain: self.0, _guard: running.guard.clone(), rows: 0, rejected, lines_done })
    }

    fn is_refusal(reason: Reason) -> bool {
        CardCall::is_refusal(reason)
    }
}

impl Batch {
    /// Opens a stream; one intent opens one stream.
    ///
    /// # Errors
    /// A [`Refusal`].
    pub async fn open(call: life::Call, action: Action) -> Result<Self, Refusal> {
        life::run(call.open(action).await?, admit).await
    }

    /// The rule that permitted it.
    pub fn rule(&self) -> String {
        self.started.rule().into()
    }

    /// Lines of an import that were done before this stream.
    pub fn lines_done(&self) -> u64 {
        self.lines_done
    }

    fn import(&self) -> Option<Import> {
        match &self.started.ask().call {
            Call::TokenizeMany { import, .. } => *import,
            _ => None,
        }
    }

    /// Counts the rows of a message, and returns the number of the first.
    ///
    /// # Errors
    /// `BATCH_ROWS`.
    pub fn count(&mut self, rows: usize) -> Result<u64, Refusal> {
        let first = self.rows;
        self.rows = first.saturating_add(rows as u64);
        let rows_max = self.started.ask().call.rows();
        if rows > ROWS_MAX || self.rows > u64::from(rows_max) {
            let refusal = Refusal::new(Reason::BatchRows).with("rows_max", rows_max.to_string());
            return Err(refusal.with("message_rows_max", ROWS_MAX.to_string()));
        }
        Ok(first)
    }

    /// Generates card tokens for a message's cards, and encrypts and fingerprints their numbers.
    ///
    /// # Errors
    /// `HSM`, `TAMPERED`, `STORAGE`.
    pub fn prepare(
        &self,
        node: &Arc<Node>,
        first: u64,
        cards: Vec<v1::CardRow>,
    ) -> impl Future<Output = Result<Prepared, Refusal>> + Send + use<> {
        let (node, client) = (node.clone(), self.started.intent().client.clone());
        let loaded = node.vaults.load(&self.domain);
        async move {
            let line = cards.iter().map(|row| row.line).max().unwrap_or(0);
            let read = cards.into_iter().map(|row| {
                let number = SecretBytes::new(row.card);
                card(number.expose(), &row.subject)
            });
            let issue = Issue::prepare(&node, &client, loaded?, read.collect()).await?;
            Ok(Prepared { first, issue, line })
        }
    }

    /// Stores the cards of a message.
    ///
    /// # Errors
    /// An error that applies to all cards of the message.
    pub async fn store(&mut self, node: &Arc<Node>, prepared: Prepared) -> Result<Vec<v1::TokenizedRow>, Refusal> {
        let Prepared { first, issue, line } = prepared;
        let (import, rejected, lines_done) = (self.import(), self.rejected, self.lines_done);
        let given = issue
            .commit(node, |mut writes, given| {
                let tokens = given.iter().filter_map(|given| match given {
                    IssueOutcome::Token { token, .. } => Some(token),
                    IssueOutcome::Refused(_) => None,
                });
                let made = digest_of(tokens.clone());
                let refused = given.len() - tokens.count();
                let [rows, refused] = [given.len(), refused].map(|n| u32::try_from(n).unwrap_or(u32::MAX));
                // A client that missed a response resends its lines. They must not move the import's cursor back.
                if let Some(Import { id, source }) = import.filter(|_| line > lines_done) {
                    writes.push(Write::Vault(VaultWrite::Cursor(CursorWrite::Imported(ImportRow {
                        domain: self.domain.clone(),
                        import: id,
                        source: source.0,
                        lines: line,
                        rejected: rejected + u64::from(refused),
                        updated_at: now(),
                    }))));
                }
                let done = Done { tokens: Vec::new(), rows, refused, made: Some(made) };
                self.started.step(writes, done, None, &node.boot, now())
            })
            .await?;
        let rows: Vec<_> = (first..).zip(given).map(|(index, given)| tokenized(index, given)).collect();
        self.rejected += rows.iter().filter(|row| row.token.is_empty()).count() as u64;
        Ok(rows)
    }

    /// Reveals the card numbers behind a message's card tokens.
    ///
    /// # Errors
    /// An error that applies to all card tokens of the message.
    pub async fn reveal(
        &mut self,
        node: &Arc<Node>,
        first: u64,
        tokens: Vec<String>,
    ) -> Result<Vec<v1::RevealedRow>, Refusal> {
        let form = self.started.ask().call.form().ok_or(Reason::Bug)?;
        let loaded = node.vaults.load(&self.domain)?;
        let read = |text: &String| {
            let token = Token::parse(text).map_err(|_| Refusal::from(Reason::TokenNotFound))?;
            usable(node, &loaded, &token, false)
        };
        let mut outcomes: Vec<Result<TokenRow, Refusal>> = tokens.iter().map(read).collect();
        let rows: Vec<TokenRow> = outcomes.iter().filter_map(|row| row.as_ref().ok().cloned()).collect();
        let is_counted = rows.iter().any(|row| row.uses_left.is_some());
        if is_counted {
            home_backup::check_medium(node)?;
        }
        let mut opened = vault::open(node, &loaded, &rows).await?.into_iter();
        let mut shown: Vec<Result<(Token, OpenedRow), Refusal>> = Vec::with_capacity(outcomes.len());
        for outcome in outcomes.drain(..) {
            shown.push(outcome.and_then(|row| match opened.next() {
                Some(opened @ OpenedRow::Pan(_)) => Ok((row.token, opened)),
                // The keys changed just now; the client can ask for this token again.
                Some(OpenedRow::OtherKeys) => Err(Reason::Contention.into()),
                Some(OpenedRow::Tampered | OpenedRow::Nothing) | None => {
                    tracing::error!(token = %row.token, "the card row cannot be decrypted");
                    Err(Reason::Tampered.into())
                }
            }));
        }
        let logged = self.log_reveals(node, &shown).await?;
        if is_counted {
            // A restore must not undo the counted uses.
            home_backup::saved(node, &self.started.intent().key).await?;
        }
        let rows = (first..).zip(shown.into_iter().zip(logged));
        Ok(rows.map(|(index, (row, logged))| revealed(index, logged.and(row), form)).collect())
    }

    /// Logs the card tokens that are about to be revealed and counts their uses, in one write batch. If one has just
    /// been used up, falls back to a batch per card token and a final batch for the refused rows.
    async fn log_reveals(
        &self,
        node: &Arc<Node>,
        shown: &[Result<(Token, OpenedRow), Refusal>],
    ) -> Result<Vec<Result<(), Refusal>>, Refusal> {
        let tokens: Vec<&Token> = shown.iter().filter_map(|row| row.as_ref().ok().map(|(token, _)| token)).collect();
        let refused = shown.len() - tokens.len();
        match self.record_uses(node, &tokens, refused).await {
            Ok(()) => Ok(shown.iter().map(|_| Ok(())).collect()),
            Err(CommitError::Store(StoreError::Vault(VaultConflict::Token(_)))) => {
                let mut all = Vec::with_capacity(shown.len());
                for row in shown {
                    all.push(match row {
                        Ok((token, _)) => self.record_uses(node, &[token], 0).await.map_err(Refusal::from),
                        Err(_) => Ok(()),
                    });
                }
                let refused = shown.iter().zip(&all).filter(|(row, logged)| row.is_err() || logged.is_err()).count();
                if refused > 0 {
                    self.record_uses(node, &[], refused).await?;
                }
                Ok(all)
            }
            Err(unwritten) => Err(unwritten.into()),
        }
    }

    async fn record_uses(&self, node: &Arc<Node>, tokens: &[&Token], refused: usize) -> Result<(), CommitError> {
        let domain = &self.domain;
        let uses = tokens
            .iter()
            .map(|token| Write::Vault(VaultWrite::Use { domain: domain.clone(), token: (*token).clone(), at: now() }));
        let [rows, refused] = [tokens.len() + refused, refused].map(|n| u32::try_from(n).unwrap_or(u32::MAX));
        let done = Done { tokens: tokens.iter().map(|token| (*token).clone()).collect(), rows, refused, made: None };
        write(node, self.started.step(uses.collect(), done, None, &node.boot, now())).await
    }
}

fn tokenized(index: u64, given: IssueOutcome) -> v1::TokenizedRow {
    let none =
        v1::TokenizedRow { index, token: String::new(), created: false, reason: String::new(), detail: String::new() };
    match given {
        IssueOutcome::Token { token, created } => v1::TokenizedRow { token: token.to_string(), created, ..none },
        IssueOutcome::Refused(refusal) => {
            v1::TokenizedRow { reason: refusal.reason.as_str().into(), detail: detail(&refusal), ..none }
        }
    }
}

fn revealed(index: u64, row: Result<(Token, OpenedRow), Refusal>, form: Form) -> v1::RevealedRow {
    let none = v1::RevealedRow { index, value: Vec::new(), reason: String::new(), detail: String::new() };
    match row {
        // A copy for the wire, which the transport frees without erasing it.
        Ok((_, OpenedRow::Pan(pan))) => v1::RevealedRow { value: vault::shown(pan, form).expose().to_vec(), ..none },
        Ok(_) => v1::RevealedRow { reason: Reason::Bug.as_str().into(), ..none },
        Err(refusal) => v1::RevealedRow { reason: refusal.reason.as_str().into(), detail: detail(&refusal), ..none },
    }
}

fn detail(refusal: &Refusal) -> String {
    refusal.metadata.get("detail").cloned().unwrap_or_else(|| refusal.reason.sentence().into())
}
