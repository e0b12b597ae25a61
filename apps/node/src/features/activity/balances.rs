//! Keeps each client's latest summary of balances in the data directory, for display.
//!
//! A summary is not in the store or the audit log. Nothing depends on it, and its client sends a new one regularly.

use crate::blocking;
use crate::clock::now;
use crate::net::wire;
use crate::pipeline::Call;
use crate::pipeline::request::tenants::key_tenant;
use crate::pipeline::state::Pipeline;
use parking_lot::Mutex;
use prost::Message as _;
use std::path::{Path, PathBuf};
use tally_domain::balances::Balances;
use tally_domain::dsse::Envelope;
use tally_domain::roster::Roster;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{ClientId, EditionRule, ExactReason, Reason, Refusal, Tenant};
use tally_proto::v1;
use tally_tokenization::plaintext::contains_pan;

/// The subdirectory of the data directory. It has at most one file for each client of the roster.
const DIRECTORY: &str = "balances";

/// Keeps an older summary from overtaking a newer one between the comparison and the write.
static WRITING: Mutex<()> = Mutex::new(());

/// A summary whose signature has been verified under the active bundle.
pub struct SignedBalances {
    pub summary: Balances,
    /// The message that its client signed.
    pub envelope: Envelope,
}

/// Stores a client's summary, unless the node has a later one from that client.
///
/// # Errors
/// `MALFORMED`, `INTENT_SIGNATURE`, `EDITION_TOO_OLD`, `CLOCK_SKEW`, `KEY_NOT_FOUND`, `CARD_IN_TEXT`, `STORAGE`.
pub async fn record(Call { ctx, client, envelope }: Call) -> Result<(), Refusal> {
    let bundle = ctx.bundle();
    if bundle.edition().lacks(EditionRule::ReportedBalances) {
        return Err(Refusal::from(ExactReason::EDITION_TOO_OLD).with("edition", "3"));
    }
    blocking::run(|| {
        Balances::read_unverified(&envelope).ok_or_else(|| Refusal::malformed("balances"))?;
        let summary = Balances::verify(&envelope, bundle.roster()).filter(|summary| summary.client == client);
        let summary = summary.ok_or(Reason::IntentSignature)?;
        check(&ctx, &summary)?;
        let _writing = WRITING.lock();
        let path = path(&ctx, &client);
        if load(&path, bundle.roster()).is_some_and(|stored| stored.summary.at > summary.at) {
            return Ok(());
        }
        store(&ctx, bundle.roster(), &path, &envelope)
            .map_err(|error| Refusal::new(Reason::Storage).with("detail", error.to_string()))
    })
}

fn check(ctx: &Pipeline, summary: &Balances) -> Result<(), Refusal> {
    // A future-dated summary would count as the latest for too long.
    if summary.at > now().plus(CLOCK_TOLERANCE_MS) {
        return Err(Reason::ClockSkew.into());
    }
    for balance in &summary.balances {
        if [balance.key.as_str(), &balance.chain, &balance.asset].iter().any(|text| contains_pan(text.as_bytes())) {
            return Err(Refusal::new(Reason::CardInText).with("field", "balances"));
        }
        if key_tenant(ctx, &balance.key).as_ref() != Some(&summary.tenant) {
            return Err(Refusal::new(Reason::KeyNotFound).with("key", balance.key.as_str()));
        }
    }
    Ok(())
}

/// The latest summary of each client whose tenant is wanted, newest first.
pub fn latest(ctx: &Pipeline, is_wanted: impl Fn(&Tenant) -> bool) -> Vec<SignedBalances> {
    let bundle = ctx.bundle();
    let clients = bundle.roster().clients.iter().filter(|client| is_wanted(&client.tenant));
    let mut all: Vec<_> =
        blocking::run(|| clients.filter_map(|client| load(&path(ctx, &client.id), bundle.roster())).collect());
    all.sort_by_key(|signed| std::cmp::Reverse(signed.summary.at));
    all
}

fn path(ctx: &Pipeline, client: &ClientId) -> PathBuf {
    ctx.config.data_dir.join(DIRECTORY).join(format!("{client}.summary"))
}

/// A damaged file, or one that a replaced intent key has signed, counts as absent.
fn load(path: &Path, roster: &Roster) -> Option<SignedBalances> {
    let envelope = v1::Envelope::decode(std::fs::read(path).ok()?.as_slice()).ok();
    let envelope = wire::envelope_from_proto(envelope).ok()?;
    Some(SignedBalances { summary: Balances::verify(&envelope, roster)?, envelope })
}

/// Replaces the file, and removes those of former clients. There is no fsync, because a lost summary is sent again.
fn store(ctx: &Pipeline, roster: &Roster, file: &Path, envelope: &Envelope) -> std::io::Result<()> {
    let directory = ctx.config.data_dir.join(DIRECTORY);
    std::fs::create_dir_all(&directory)?;
    std::fs::write(directory.join("new"), wire::envelope_to_proto(envelope).encode_to_vec())?;
    std::fs::rename(directory.join("new"), file)?;
    for entry in std::fs::read_dir(&directory)? {
        let other = entry?.path();
        let client = other.file_stem().and_then(|name| ClientId::parse(name.to_str()?).ok());
        if client.is_some_and(|client| roster.client(&client).is_none()) {
            std::fs::remove_file(other)?;
        }
    }
    Ok(())
}
