//! `tally domain`: manages token domains and the lifecycle of their keys.
//!
//! A domain has three kinds of versioned key. The data key encrypts card numbers, and the KEK wraps the data key. The
//! index key computes the fingerprint (an HMAC of the card number) by which a card is looked up. Shredding rotates
//! these keys and destroys their old versions, so that the HSM cannot decrypt deleted cards in old copies of the
//! database.

use crate::intents::{IntentStore, RequestArgs};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::rotation::wait_for_rotations;
use tally_client::{Client, DomainInfo, RequestParams};
use tally_domain::time::parse_duration;
use tally_domain::token::{Brand, Reuse, TokenDomain};
use tally_domain::{DomainName, KeyName, NodeName, RequestId};
use tally_tokenization::spec::{BadSpec, Mode, Reversibility};
use tally_tokenization::{DomainChange, DomainSpec, Format, RotatedKey};

/// `tally domain ...`
#[derive(Debug, clap::Subcommand)]
pub enum Domain {
    /// Create a token domain in the HSM of one node. Its settings cannot be changed later.
    Create(Create),
    /// List all token domains.
    List,
    /// Show a token domain with its keys and key rotations.
    Show {
        /// The name of the token domain.
        name: KeyName,
    },
    /// Rotate a key of a token domain, moving all data to the new version. Card tokens do not change.
    Rotate(Rotate),
    /// Pause a key rotation.
    Pause(RotationArgs),
    /// Continue a paused key rotation.
    Continue(RotationArgs),
    /// Destroy an old key version that no data depends on any more.
    Retire(Retire),
    /// Suspend a token domain, so that it issues no tokens and reveals no card numbers until it is resumed.
    Suspend(DomainArgs),
    /// Resume a suspended token domain, so that it issues tokens and reveals card numbers again.
    Resume(DomainArgs),
    /// Destroy all keys of a token domain immediately and permanently. Requires --yes.
    Delete(Delete),
}

/// `tally domain create`
#[derive(Debug, clap::Args)]
pub struct Create {
    /// The name of the new token domain. It must differ from the name of every key.
    name: DomainName,
    /// The home node, whose HSM holds the domain's keys. Defaults to the first responding node with a full HSM.
    #[arg(long, value_name = "NODE")]
    home: Option<NodeName>,
    /// The format of card tokens.
    ///
    /// The formats are opaque, uuid, num19, bin6-last4-alnum, bin6-last4-luhn-invalid and bin8-last4-alnum.
    #[arg(long, default_value = "opaque", value_parser = format)]
    format: Format,
    /// The token that a card gets when it is tokenized again: random, per-domain or per-subject.
    ///
    /// `random` issues a new token each time.
    ///
    /// `per-domain` returns the card's existing token, regardless of the cardholder. The domain stores no subjects.
    ///
    /// `per-subject` returns the card's existing token for the same subject (the cardholder's identifier).
    #[arg(long, default_value = "per-domain", value_parser = reuse)]
    reuse: Reuse,
    /// The way in which card numbers are protected.
    ///
    /// `hybrid` encrypts them in the node, which keeps the data key in locked memory for a few minutes at a time.
    ///
    /// `strict` does all encryption in the HSM.
    ///
    /// `one-way` stores only a fingerprint (a keyed hash of the card number), so card numbers cannot be revealed.
    #[arg(long, default_value = "hybrid", value_parser = ["hybrid", "strict", "one-way"])]
    mode: String,
    /// The number of times that each token may be revealed. Requires `--reuse random`.
    #[arg(long, value_name = "N")]
    uses: Option<NonZeroU32>,
    /// The lifetime of a token, such as 15m, 24h or 30d. By default, tokens do not expire.
    #[arg(long = "lifetime", alias = "life", value_name = "DURATION", value_parser = parse_lifetime)]
    life: Option<NonZeroU32>,
    /// Accept only cards of this brand, such as visa. May be repeated.
    #[arg(long = "brand", value_parser = brand, value_name = "BRAND")]
    brands: Vec<Brand>,
    #[command(flatten)]
    request: RequestArgs,
}

/// The arguments of every command that changes a token domain.
#[derive(Debug, clap::Args)]
pub struct DomainArgs {
    /// The name of the token domain.
    name: KeyName,
    #[command(flatten)]
    request: RequestArgs,
}

/// The arguments for pausing or continuing a key rotation.
#[derive(Debug, clap::Args)]
pub struct RotationArgs {
    #[command(flatten)]
    of: DomainArgs,
    /// The key that is being rotated: kek, data or index.
    #[arg(long, value_parser = parse_rotated_key)]
    key: RotatedKey,
}

/// `tally domain rotate`
#[derive(Debug, clap::Args)]
pub struct Rotate {
    #[command(flatten)]
    of: DomainArgs,
    /// The key to rotate: kek, data or index.
    ///
    /// The data key encrypts card numbers, and the KEK wraps the data key. The index key computes the fingerprints by
    /// which cards are looked up.
    #[arg(long, value_parser = parse_rotated_key, required_unless_present = "shred", conflicts_with = "shred")]
    key: Option<RotatedKey>,
    /// Rotate all keys, destroy their old versions, and wait for completion.
    ///
    /// Afterwards, the HSM cannot decrypt deleted cards in old copies of the database or its backups. The node's
    /// recovery key, if it has one, still can.
    #[arg(long)]
    shred: bool,
    /// Wait until the rotation is complete.
    #[arg(long)]
    wait: bool,
}

/// `tally domain retire`
#[derive(Debug, clap::Args)]
pub struct Retire {
    #[command(flatten)]
    of: DomainArgs,
    /// The key whose version is destroyed: kek, data or index.
    #[arg(long, value_parser = parse_rotated_key)]
    key: RotatedKey,
    /// The number of the version to destroy.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    version: u32,
}

/// `tally domain delete`
#[derive(Debug, clap::Args)]
pub struct Delete {
    #[command(flatten)]
    of: DomainArgs,
    /// Confirm the deletion. The domain's card numbers can no longer be revealed afterwards.
    #[arg(long)]
    yes: bool,
}

impl Domain {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let client = profile.client()?;
        let store = IntentStore::for_profile(profile.path()?);
        match self {
            Self::Create(create) => create.run(&client, &store).await,
            Self::List => Ok(list(&list_from_home_nodes(&client).await?)),
            Self::Show { name } => Ok(render(&client.domain(&name).await?)),
            Self::Rotate(rotate) => rotate.run(&client, &store).await,
            Self::Pause(args) => apply_change(&client, &store, args.of, DomainChange::Pause(args.key)).await,
            Self::Continue(args) => apply_change(&client, &store, args.of, DomainChange::Continue(args.key)).await,
            Self::Retire(args) => {
                apply_change(&client, &store, args.of, DomainChange::Retire(args.key, args.version)).await
            }
            Self::Suspend(args) => apply_change(&client, &store, args, DomainChange::Suspend).await,
            Self::Resume(args) => apply_change(&client, &store, args, DomainChange::Resume).await,
            Self::Delete(delete) if delete.yes => apply_change(&client, &store, delete.of, DomainChange::Delete).await,
            Self::Delete(delete) => {
                let message =
                    format!("this permanently deletes all card numbers in {}; confirm with --yes", delete.of.name);
                Err(UsageError(message).into())
            }
        }
    }
}

impl Create {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let home = match self.home {
            Some(home) => home,
            None => client.default_home().await?,
        };
        let storage = match (self.mode.as_str(), self.uses) {
            ("one-way", None) => Reversibility::OneWay,
            ("one-way", Some(_)) => {
                return Err(UsageError("a one-way domain cannot reveal card numbers: omit --uses".into()).into());
            }
            ("strict", uses) => Reversibility::Reversible { mode: Mode::Strict, uses },
            (_, uses) => Reversibility::Reversible { mode: Mode::Hybrid, uses },
        };
        let spec = DomainSpec {
            domain: TokenDomain { tenant: client.profile().tenant.clone(), name: self.name },
            home,
            format: self.format,
            reuse: self.reuse,
            keeping: storage,
            life_s: self.life,
            brands: self.brands.into_iter().collect::<BTreeSet<_>>(),
        };
        // Refuse an invalid specification before calling a node.
        let checked_spec = spec.check().map_err(|error| UsageError(error.to_string()))?;
        let params = RequestParams::create_domain(checked_spec.spec())?;
        let submitted = self.request.prepare(client, store, params)?;
        let (domain, rule) = store.finish(&submitted, client.create_domain(&submitted.intent).await)?;
        let mut text = format!("PERMITTED by rule {rule}\n{}", domain_text(&domain));
        let mut document = json!(domain);
        if let Some(too_small) = checked_spec.too_small() {
            let too_short_note =
                format!("card numbers of fewer than {} digits: {too_small}", checked_spec.digits_min());
            text.push_str(&format!("\n{}", field("not accepted", too_short_note)));
        }
        if let Value::Object(members) = &mut document {
            members.insert("card_digits_min".into(), checked_spec.digits_min().into());
        }
        with_verdict(&mut document, &rule, &submitted.intent.request_id());
        Ok(CommandOutput::success(text, document))
    }
}

impl Rotate {
    async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let name = self.of.name.clone();
        let change = match self.key {
            Some(key) => DomainChange::Rotate(key),
            None => DomainChange::Shred,
        };
        let submitted = apply_change(client, store, self.of, change).await?;
        if !self.wait && !self.shred {
            return Ok(submitted);
        }
        Ok(render(&wait_for_rotations(client, &name, self.shred).await?))
    }
}

async fn apply_change(
    client: &Client,
    store: &IntentStore,
    args: DomainArgs,
    change: DomainChange,
) -> anyhow::Result<CommandOutput> {
    let params = RequestParams::change_domain(args.name.clone(), change);
    let submitted = args.request.prepare(client, store, params)?;
    let result = store.finish(&submitted, client.change_domain(&submitted.intent).await)?;
    let lines = [
        format!("PERMITTED by rule {}", result.rule),
        field("request", submitted.intent.request_id()),
        field("domain", &args.name),
        field("change", change),
    ];
    let mut document =
        json!({ "domain": args.name.as_str(), "change": change.to_string(), "home": result.home.as_str() });
    with_verdict(&mut document, &result.rule, &submitted.intent.request_id());
    Ok(CommandOutput::success(lines.join("\n"), document))
}

/// Lists all domains as their home nodes report them. If a home node does not respond, the queried node's view is used.
async fn list_from_home_nodes(client: &Client) -> anyhow::Result<Vec<DomainInfo>> {
    let mut all = client.domains().await?;
    for domain in all.iter_mut().filter(|domain| domain.format.is_empty()) {
        if let Ok(details) = client.domain(&domain.name).await {
            *domain = details;
        }
    }
    Ok(all)
}

fn render(domain: &DomainInfo) -> CommandOutput {
    CommandOutput::success(domain_text(domain), json!(domain))
}

fn list(domains: &[DomainInfo]) -> CommandOutput {
    let line = |d: &DomainInfo| {
        let name = d.name.as_str();
        let state = &d.state;
        let mode = &d.mode;
        format!("{name:<24} {state:<12} {mode:<8} {:<24} {}", d.format, d.home)
    };
    let lines: Vec<String> = domains.iter().map(line).collect();
    let text = if lines.is_empty() { "no token domains".into() } else { lines.join("\n") };
    CommandOutput::success(text, json!({ "domains": domains }))
}

fn domain_text(d: &DomainInfo) -> String {
    let mut lines = vec![field("domain", &d.name), field("state", &d.state), field("home", &d.home)];
    if !d.format.is_empty() {
        lines.push(field("tokens", format!("format {}, reuse {}, mode {}", d.format, d.reuse, d.mode)));
    }
    lines.extend(d.uses.map(|uses| field("uses", uses)));
    lines.extend(d.life_s.map(|life| field("token lifetime", format!("{life} s"))));
    if !d.brands.is_empty() {
        lines.push(field("brands", d.brands.join(", ")));
    }
    for key in &d.keys {
        let unit = if key.key == "data" { "card token(s)" } else { "data key(s)" };
        let count = if key.key == "index" { String::new() } else { format!(", protects {} {unit}", key.dependents) };
        let name = format!("{} key {}", key.key, key.version);
        lines.push(field(&name, format!("{}{count}, created {}", key.state, utc(key.made_at))));
    }
    for rotation in &d.rotations {
        let shred = if rotation.shred { ", then shreds" } else { "" };
        let message = format!("to {} key {}, {} done{shred}", rotation.key, rotation.to_version, rotation.done);
        lines.push(field(&format!("{} rotation", rotation.state), message));
    }
    if d.doomed_keys > 0 {
        lines.push(field("to be destroyed", format!("{} keys", d.doomed_keys)));
    }
    lines.join("\n")
}

/// Adds the verdict, the permitting rule and the request ID to a JSON document.
pub fn with_verdict(document: &mut Value, rule: &str, request: &RequestId) {
    if let Value::Object(members) = document {
        members.insert("verdict".into(), "permitted".into());
        members.insert("rule".into(), rule.into());
        members.insert("request_id".into(), request.to_string().into());
    }
}

fn format(word: &str) -> Result<Format, String> {
    Format::parse(word).map_err(|error| error.to_string())
}

fn reuse(word: &str) -> Result<Reuse, String> {
    Reuse::parse(word).ok_or_else(|| "expected random, per-domain or per-subject".into())
}

fn brand(word: &str) -> Result<Brand, String> {
    Brand::parse(word).ok_or_else(|| {
        format!("expected one of {}", Brand::ALL.iter().map(|b| b.as_str()).collect::<Vec<_>>().join(", "))
    })
}

fn parse_rotated_key(word: &str) -> Result<RotatedKey, String> {
    RotatedKey::parse(word).ok_or_else(|| "expected kek, data or index".into())
}

fn parse_lifetime(text: &str) -> Result<NonZeroU32, String> {
    let seconds = parse_duration(text).ok_or("expected a duration such as 30d")?;
    NonZeroU32::new(seconds)
        .ok_or_else(|| format!("{}; omit --lifetime for card tokens that never expire", BadSpec::Life))
}
