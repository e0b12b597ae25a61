//! `tally token`: card numbers (PANs) and their card tokens. A PAN is read from standard input, and is never an
//! argument.
//!
//! An intent is recorded in the audit log, so it contains only a commitment to the PAN. `BoundCard` holds the PAN
//! itself with the commitment's salt, and is sent alongside the intent.

mod details;
mod export;
mod forward;
mod purge;
mod update;

use crate::domain::with_verdict;
use crate::intents::IntentStore;
use details::{DetailsArgs, card_number, not_repeatable, text_on_stdin};
use serde_json::{Value, json};
use tally_cli_support::formatting::utc;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_client::cards::{CardInfo, PAGE_TOKENS_MAX, TokenListing};
use tally_client::{BoundCard, Client, DoneBy, Exit, RequestParams};
use tally_domain::token::CardToken;
use tally_domain::{KeyName, RequestId, Subject};
use tally_tokenization::Call;
use tally_tokenization::pan::Form;

/// `tally token ...`
#[derive(Debug, clap::Subcommand)]
pub enum Token {
    /// Read a card number (PAN) from standard input, store it, and print its token.
    Create(Create),
    /// Change a stored card's details, such as its expiry date, or give it a CVV.
    Update(update::Update),
    /// Send a stored card to a payment processor, through a route that the policy bundle defines.
    Forward(forward::Forward),
    /// Reveal all or part of a card number for a stated purpose.
    Reveal(Reveal),
    /// Read a card number from standard input, and list its tokens.
    Search(Search),
    /// List the card tokens of a subject (cardholder), one page at a time.
    List(List),
    /// Show the metadata of a card token, without the card number.
    Show(TokenArgs),
    /// Suspend a card token, so that it cannot be revealed until it is resumed.
    Suspend(TokenArgs),
    /// Resume a suspended card token, so that it can be revealed again.
    Resume(TokenArgs),
    /// Delete the card number of one token, or all card numbers of a subject (cardholder).
    Delete(Delete),
    /// Delete all card tokens that have outlived their domain's --lifetime. Without --yes, only count them.
    Purge(purge::Purge),
    /// Tokenize the cards in a CSV, NDJSON or Stripe export file, which may be encrypted with OpenPGP.
    ///
    /// To resume an interrupted import, run the same command again.
    Import(Box<tally_card_import::Import>),
    /// Encrypt all cards of a token domain to a recipient that the policy bundle names.
    Export(export::Export),
    /// Print the recipients.toml table for an OpenPGP public key.
    Recipient(export::Recipient),
}

/// The options that the commands for individual card tokens share.
#[derive(Debug, clap::Args)]
pub struct Common {
    /// The name of the token domain.
    #[arg(long, value_name = "DOMAIN")]
    domain: KeyName,
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// Retries work as described in `tally sign --help`. Once a `create`, `search` or `list` has an outcome or has
    /// expired, a retry runs as a new request. A request with a CVV takes no ID.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

/// `tally token create`
#[derive(Debug, clap::Args)]
pub struct Create {
    #[command(flatten)]
    common: Common,
    /// An identifier of the cardholder, such as a customer number.
    ///
    /// All cards of a subject can be deleted together. A domain created with `--reuse per-domain` does not accept
    /// subjects.
    #[arg(long)]
    subject: Option<Subject>,
    #[command(flatten)]
    details: DetailsArgs,
}

/// `tally token reveal`
#[derive(Debug, clap::Args)]
pub struct Reveal {
    /// The card token.
    token: CardToken,
    #[command(flatten)]
    common: Common,
    /// The purpose of the reveal, as named in the policy, such as `refund`.
    #[arg(long, value_name = "WORD", default_value = "")]
    purpose: String,
    #[command(flatten)]
    form: FormArg,
}

/// The options that select which digits are revealed. The default is `--masked`.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
struct FormArg {
    /// Reveal all digits, and the card's stored details.
    #[arg(long)]
    full: bool,
    /// Reveal only the last four digits. This is the default.
    #[arg(long)]
    masked: bool,
    /// Reveal the bank identification number (BIN) and the last four digits.
    #[arg(long)]
    bin_last4: bool,
}

/// `tally token search`
#[derive(Debug, clap::Args)]
pub struct Search {
    #[command(flatten)]
    common: Common,
    /// List only the tokens of this subject (cardholder).
    #[arg(long)]
    subject: Option<Subject>,
}

/// `tally token list`
#[derive(Debug, clap::Args)]
pub struct List {
    #[command(flatten)]
    common: Common,
    /// The subject (cardholder).
    #[arg(long)]
    subject: Subject,
    /// Continue after this card token, which the previous page names.
    #[arg(long, value_name = "TOKEN")]
    after: Option<CardToken>,
    /// The maximum number of card tokens in the page.
    #[arg(long, value_name = "N", default_value_t = PAGE_TOKENS_MAX)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PAGE_TOKENS_MAX)))]
    limit: u32,
}

/// `tally token show`
#[derive(Debug, clap::Args)]
pub struct TokenArgs {
    /// The card token.
    token: CardToken,
    #[command(flatten)]
    common: Common,
}

/// `tally token delete`
#[derive(Debug, clap::Args)]
pub struct Delete {
    /// The card token.
    #[arg(required_unless_present = "subject", conflicts_with = "subject")]
    token: Option<CardToken>,
    /// Delete all card numbers of this subject (cardholder). Exits with code 1 if there are none.
    #[arg(long)]
    subject: Option<Subject>,
    #[command(flatten)]
    common: Common,
}

impl Token {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        // A dry run needs no profile.
        let command = match self {
            Self::Import(import) => return import.run(profile).await,
            Self::Recipient(recipient) => return recipient.run(),
            other => other,
        };
        let client = profile.client()?;
        let store = IntentStore::for_profile(profile.path()?);
        match command {
            Self::Create(create) => create.run(&client, &store).await,
            Self::Update(update) => update.run(&client, &store).await,
            Self::Forward(forward) => forward.run(&client, &store).await,
            Self::Reveal(reveal) => reveal.run(&client, &store).await,
            Self::Search(search) => search.run(&client, &store).await,
            Self::List(list) => list.run(&client, &store).await,
            Self::Show(show) => show.run(&client, &store).await,
            Self::Suspend(suspend) => suspend.set_suspended(&client, &store, true).await,
            Self::Resume(resume) => resume.set_suspended(&client, &store, false).await,
            Self::Delete(delete) => delete.run(&client, &store).await,
            Self::Purge(purge) => purge.run(&client).await,
            Self::Import(import) => import.run(profile).await,
            Self::Export(export) => export.run(&client, &store).await,
            Self::Recipient(recipient) => recipient.run(),
        }
    }
}

impl Create {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let (number, details) = self.details.read_card()?;
        let has_details = !details.is_empty();
        let has_cvv = details.cvv.is_some();
        if has_cvv && request_id.is_some() {
            return Err(
                UsageError("a request with a CVV cannot be repeated, so it takes no --request-id".into()).into()
            );
        }
        let params = |card: &BoundCard| {
            RequestParams::tokens(domain.clone(), "", Call::Tokenize { card: card.commitment() }).note(&note)
        };
        let (prepared, card) = if has_cvv {
            // Together with the intent, a stored salt would be a recoverable copy of the CVV.
            let card = BoundCard::with_details(number, self.subject, details)?;
            (store.prepare(client, params(&card), None)?, card)
        } else {
            store.prepare_salted(client, request_id, |salt| {
                let card = BoundCard::with_details(number, self.subject, details)?.with_salt(*salt);
                Ok((params(&card), card))
            })?
        };
        let issued = store.finish(&prepared, client.tokenize(&prepared.intent, &card).await);
        let issued = if has_cvv { issued.map_err(not_repeatable) } else { issued }?;
        let status = if issued.created { "new" } else { "existing" };
        let mut fields = vec![field("token", format!("{} ({status})", issued.token))];
        if has_details && !issued.created {
            fields.push(field("details", "not stored, because the card is known; use `tally token update`"));
        }
        let document = json!({ "token": issued.token.as_str(), "created": issued.created });
        Ok(render(&domain, &prepared.intent.request_id(), &issued.by, fields, document))
    }
}

impl Reveal {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let form = match (self.form.full, self.form.bin_last4) {
            (true, _) => Form::Full,
            (_, true) => Form::BinLast4,
            (false, false) => Form::Masked,
        };
        let call = Call::Reveal { token: self.token, form };
        let prepared = store.prepare(
            client,
            RequestParams::tokens(domain.clone(), &self.purpose, call).note(&note),
            request_id,
        )?;
        let revealed = store.finish(&prepared, client.reveal_card(&prepared.intent).await)?;
        let value = std::str::from_utf8(revealed.number.value.expose())?;
        let mut fields = vec![field("card", value)];
        let mut document = json!({ "form": form.as_str(), "value": value });
        for (line, member, value) in details::shown(&revealed.details) {
            fields.push(line);
            add_member(&mut document, member, value);
        }
        Ok(render(&domain, &prepared.intent.request_id(), &revealed.number.by, fields, document))
    }
}

impl Search {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let number = card_number(&text_on_stdin()?)?;
        let (prepared, card) = store.prepare_salted(client, request_id, |salt| {
            let card = BoundCard::with_random_salt(number, self.subject)?.with_salt(*salt);
            let params = RequestParams::tokens(domain.clone(), "", Call::Search { card: card.commitment() });
            Ok((params.note(&note), card))
        })?;
        let found = store.finish(&prepared, client.search(&prepared.intent, &card).await)?;
        let mut fields: Vec<String> = found.tokens.iter().map(|token| field("token", token)).collect();
        if fields.is_empty() {
            fields.push(field("token", "none"));
        }
        let tokens: Vec<&str> = found.tokens.iter().map(CardToken::as_str).collect();
        Ok(render(&domain, &prepared.intent.request_id(), &found.by, fields, json!({ "tokens": tokens })))
    }
}

impl List {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let (prepared, listing) = store.prepare_salted(client, request_id, |salt| {
            let listing = TokenListing::new(self.subject, self.after, self.limit)?.with_salt(*salt);
            Ok((listing.params(domain.clone()).note(&note), listing))
        })?;
        let page = store.finish(&prepared, client.list_tokens(&prepared.intent, &listing).await)?;
        let mut fields = vec![field("cards", page.cards.len())];
        fields.extend(page.cards.iter().map(|card| format!("\n{}", token_lines(card).join("\n"))));
        fields.extend(page.next.as_ref().map(|next| format!("\nFor more cards, pass --after {next}")));
        let tokens: Vec<Value> = page.cards.iter().map(token_document).collect();
        let document = json!({ "tokens": tokens, "next": page.next.as_ref().map(CardToken::as_str) });
        Ok(render(&domain, &prepared.intent.request_id(), &page.by, fields, document))
    }
}

impl TokenArgs {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let params = RequestParams::tokens(domain.clone(), "", Call::Show { token: self.token }).note(&note);
        let prepared = store.prepare(client, params, request_id)?;
        let card = store.finish(&prepared, client.card(&prepared.intent).await)?;
        Ok(render(&domain, &prepared.intent.request_id(), &card.by, token_lines(&card), token_document(&card)))
    }
}

impl TokenArgs {
    async fn set_suspended(
        self,
        client: &Client,
        store: &IntentStore,
        suspended: bool,
    ) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let token = self.token.clone();
        let call = if suspended { Call::Suspend { token } } else { Call::Resume { token } };
        let prepared =
            store.prepare(client, RequestParams::tokens(domain.clone(), "", call).note(&note), request_id)?;
        let outcome = match suspended {
            true => client.suspend_token(&prepared.intent).await,
            false => client.resume_token(&prepared.intent).await,
        };
        let (state, done_by) = store.finish(&prepared, outcome)?;
        let fields = vec![field("token", &self.token), field("state", &state)];
        let document = json!({ "token": self.token.as_str(), "state": state });
        Ok(render(&domain, &prepared.intent.request_id(), &done_by, fields, document))
    }
}

impl Delete {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Common { domain, request_id, note } = self.common;
        let id = request_id_or_new(client, request_id)?;
        let bound_subject =
            self.subject.map(|subject| BoundCard::of_subject(client.profile(), id, subject)).transpose()?;
        let call = match (&bound_subject, self.token) {
            (Some(bound_subject), _) => Call::DeleteSubject { subject: bound_subject.commitment() },
            (None, Some(token)) => Call::Delete { token },
            (None, None) => return Err(UsageError("pass a card token or --subject".into()).into()),
        };
        let params = RequestParams::tokens(domain.clone(), "", call).note(&note).request_id(id);
        let prepared = store.prepare(client, params, request_id)?;
        let deleted = store.finish(&prepared, client.delete_token(&prepared.intent, bound_subject.as_ref()).await)?;
        let (message, exit) = match (deleted.deleted, &bound_subject) {
            // Report a failure, because a mistyped subject would otherwise look as if all its cards were deleted.
            (0, Some(_)) => ("none: the domain has no card numbers of this subject".into(), Exit::Other),
            (0, None) => ("none: it was already deleted".into(), Exit::Done),
            (1, _) => ("1 card number".into(), Exit::Done),
            (many, _) => (format!("{many} card numbers"), Exit::Done),
        };
        let document = json!({ "deleted": deleted.deleted });
        Ok(render(&domain, &id, &deleted.by, vec![field("deleted", message)], document).exit_with(exit))
    }
}

fn request_id_or_new(client: &Client, given: Option<RequestId>) -> anyhow::Result<RequestId> {
    Ok(match given {
        Some(id) => id,
        None => client.new_request_id()?,
    })
}

fn token_document(card: &CardInfo) -> Value {
    let mut document = json!(card.token);
    add_member(&mut document, "card_expiry", card.card_expiry.map(|date| date.to_string()));
    add_member(&mut document, "has_transaction_id", card.has_transaction_id);
    add_member(&mut document, "revision", card.revision);
    document
}

fn token_lines(card: &CardInfo) -> Vec<String> {
    let t = &card.token;
    let mut fields = vec![field("token", &t.token), field("state", &t.state), field("created", utc(t.made_at))];
    fields.extend(t.brand.as_ref().map(|brand| field("brand", brand)));
    if let (Some(bin), Some(last4)) = (&t.bin, &t.last4) {
        fields.push(field("card", format!("{bin}…{last4}, {} digits", t.digits)));
    }
    fields.extend(card.card_expiry.map(|date| field("expiry", date)));
    fields.extend(card.has_transaction_id.map(|has| field("scheme ID", if has { "stored" } else { "none" })));
    fields.extend(t.brand.as_ref().map(|_| field("revision", card.revision)));
    fields.extend(t.subject.as_ref().map(|subject| field("subject", subject)));
    fields.extend(t.expires_at.map(|at| field("expires", utc(at))));
    fields.extend(t.uses_left.map(|uses| field("uses left", uses)));
    fields
}

fn render(
    domain: &KeyName,
    id: &RequestId,
    done_by: &DoneBy,
    fields: Vec<String>,
    mut document: Value,
) -> CommandOutput {
    let mut lines = vec![format!("PERMITTED by rule {}", done_by.rule), field("request", id), field("domain", domain)];
    lines.extend(fields);
    with_verdict(&mut document, &done_by.rule, id);
    add_member(&mut document, "domain", domain.as_str());
    add_member(&mut document, "home", done_by.home.as_str());
    CommandOutput::success(lines.join("\n"), document)
}

fn add_member(document: &mut Value, name: &str, value: impl Into<Value>) {
    if let Value::Object(members) = document {
        members.insert(name.into(), value.into());
    }
}
