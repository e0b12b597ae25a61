//! Writes the complete report as one JSON document. The long lists are streamed, with one element on each line.

use super::requests::{self, Line, Standing};
use super::{Report, differences, unwatched};
use crate::state::{self, StoredFinding};
use crate::watcher::ChainStatus;
use crate::{acceptances, freeze, logs};
use rusqlite::Connection;
use serde_json::{Value, json};
use std::fmt::Display;
use std::io::Write;
use tally_cli_support::clock::now;
use tally_domain::UnixMillis;
use tally_domain::balances::Balance;

/// Writes the elements of an array.
struct List<'a> {
    out: &'a mut dyn Write,
    separator: &'static str,
}

impl List<'_> {
    fn push(&mut self, element: impl Display) -> anyhow::Result<()> {
        Ok(write!(self.out, "{}\n    {element}", std::mem::replace(&mut self.separator, ","))?)
    }
}

/// Writes a member whose value is an array. Another member must follow it.
fn list<T>(
    out: &mut dyn Write,
    name: &str,
    fill: impl FnOnce(&mut List<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    write!(out, "  \"{name}\": [")?;
    let result = fill(&mut List { out, separator: "" })?;
    writeln!(out, "],")?;
    Ok(result)
}

pub(super) fn write(report: &Report, db: &Connection, out: &mut dyn Write) -> anyhow::Result<()> {
    let time = now();
    let doubts: Vec<_> = report.doubts().iter().map(|d| json!({ "subject": d.subject, "detail": d.detail })).collect();
    writeln!(out, "{{")?;
    for (name, value) in [
        ("verdict", json!(report.verdict(db)?)),
        ("time", json!(time.to_string())),
        ("cluster", json!(report.cluster)),
        ("dry_run", json!(report.is_dry_run)),
        ("doubts", json!(doubts)),
        ("unwatched", json!(unwatched::list(report, db)?)),
        ("accepted_assets", json!(acceptances::assets(db)?)),
        ("warnings", json!(report.warnings)),
        ("chains", report.chains.iter().map(chain).collect()),
        ("accounts", json!(report.accounts)),
        ("logs", json!(report.view.positions)),
    ] {
        writeln!(out, "  \"{name}\": {value},")?;
    }
    let holdings = || report.chains.iter().filter_map(|chain| chain.holdings.as_deref());
    list(out, "balances", |list| holdings().flat_map(|h| &h.totals).try_for_each(|total| list.push(balance(total))))?;
    list(out, "address_balances", |list| holdings().try_for_each(|h| h.each_address(|line| list.push(line))))?;
    list(out, "differences", |list| differences::each(db, |difference| list.push(json!(difference))))?;
    list(out, "findings", |list| {
        let mut query = db.prepare("SELECT * FROM findings ORDER BY rowid")?;
        query.query_and_then([], state::read_finding)?.try_for_each(|stored| list.push(finding(db, stored?)?))
    })?;
    let counts = list(out, "requests", |list| requests::each(report, db, |line| list.push(request(db, line, time)?)))?;
    Ok(writeln!(out, "  \"counts\": {}\n}}", json!(counts))?)
}

fn chain(ChainStatus { id, coverage, .. }: &ChainStatus) -> Value {
    let keys = coverage.keys.iter().map(|key| {
        let planned = coverage.plan.keys.iter().filter(|planned| planned.name == key.key);
        let paths: Vec<_> = planned.flat_map(|planned| &planned.paths).map(ToString::to_string).collect();
        json!({
            "key": key.key, "starting_block": key.starting_block, "paths": paths,
            "configured_addresses": key.configured_addresses, "logged_addresses": key.logged_addresses,
        })
    });
    let waits = coverage.waiting_deposits.iter();
    let waits = waits.map(|(wait, count)| json!({ "reason": wait.code(), "detail": wait.advice(), "count": count }));
    let (last_block, hash) = coverage.last_block.clone().unzip();
    json!({
        "id": id, "endpoints": coverage.endpoints, "last_block": last_block, "last_block_hash": hash,
        "final_block": coverage.final_block, "keys": keys.collect::<Value>(),
        "waiting_deposits": waits.collect::<Value>(),
    })
}

fn balance(Balance { key, chain, asset, amount, block, block_time, addresses }: &Balance) -> Value {
    json!({
        "key": key, "chain": chain, "asset": asset, "amount": amount, "block": block,
        "block_time": block_time.to_string(), "addresses": addresses,
    })
}

fn finding(
    db: &Connection,
    StoredFinding { id, finding, found_at, action, accepted }: StoredFinding,
) -> anyhow::Result<Value> {
    let accepted = accepted.map(|(at, note)| json!({ "at": at.to_string(), "note": note }));
    Ok(json!({
        "id": id, "kind": finding.kind.as_str(), "keys": finding.keys, "chain": finding.chain,
        "transaction": finding.transaction, "detail": finding.detail, "found_at": found_at.to_string(),
        "action": action, "freezes": freeze::records(db, &id)?, "accepted": accepted,
    }))
}

fn request(db: &Connection, line: Line, now: UnixMillis) -> anyhow::Result<Value> {
    let is_open = matches!(line.standing, Standing::Outstanding | Standing::Unknown);
    Ok(json!({
        "request_id": line.id, "tenant": line.tenant, "key": line.key, "chain": line.chain, "kind": line.kind,
        "note": logs::request(db, line.row)?.intent.note, "signed_at": line.signed_at.to_string(),
        "status": line.standing, "transaction": line.transaction, "block": line.block, "detail": line.detail,
        "may_move_value": line.may_move_value(),
        "accepted": acceptances::of_request(db, line.row, line.transaction.as_deref().unwrap_or_default())?,
        "age_seconds": is_open.then(|| now.minus(line.signed_at.0).0 / 1_000),
    }))
}
