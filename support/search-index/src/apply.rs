//! Applies one event to the index.

use crate::amount::sortable;
use crate::error::ActivityError;
use crate::event::IndexEvent;
use crate::particulars::{Flow, Particulars, amount, asset, movements};
use crate::schema::REQUEST_TABLES;
use crate::state::{State, Transition};
use crate::totals::{self, Events, Sign};
use crate::{class, coverage, forwards, ledger, retention};
use rusqlite::types::Null;
use rusqlite::{Connection, OptionalExtension as _, params};
use std::collections::BTreeMap;
use tally_domain::facts::Amount;
use tally_domain::{ActionKind, Edition, Reason};
use tally_events::{Kind, RequestDetails};
use tally_policy::{Payout, lookalike_key};

/// Maximum length of a request summary shown in a list.
const SUMMARY_MAX_CHARS: usize = 300;

pub(crate) fn apply(
    c: &Connection,
    event: &IndexEvent,
    first_stored: u64,
    details: impl FnOnce() -> Result<RequestDetails, ActivityError>,
) -> Result<(), ActivityError> {
    let family = event.kind.word().split('.').next().unwrap_or_default();
    let seq = match family {
        "request" | "limit" | "forward" | "export" => match find_or_insert_request(c, event, first_stored, details)? {
            Some(seq) => update_state(c, seq, event).map(|()| Some(seq))?,
            None => return Ok(()),
        },
        "node" => return coverage::record(c, event),
        _ => None,
    };
    if matches!(event.kind, Kind::KekChanged | Kind::DomainChanged) {
        let mut update = c.prepare_cached("UPDATE detail SET subject = ?3 WHERE id = ?1 AND tenant = ?2")?;
        update.execute(["request", "tenant", "change"].map(|field| event.text(field)))?;
    }
    let (actor, detail) = event.actor_and_detail();
    let entry = event.entry.cast_signed();
    let time = event.time.0.cast_signed();
    let kind = stored_kind(c, event)?;
    let mut insert = c.prepare_cached("INSERT INTO event VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")?;
    if let Some(seq) = seq {
        let inserted = Events::One(insert.insert(params![entry, time, kind, seq, Null, Null, actor, detail])?);
        totals::count_events(c, inserted, Sign::Plus)?;
        if matches!(event.kind, Kind::Signed | Kind::Reported) {
            ledger::update(c, seq)?;
        }
    }
    if event.kind == Kind::Signed {
        for outcome in retention::take_outcomes(c, event)? {
            apply_outcome(c, &outcome, first_stored)?;
        }
    }
    if matches!(event.kind, Kind::Frozen | Kind::Unfrozen | Kind::BundleVetoed) {
        let mut update = c.prepare_cached("UPDATE requester SET leaf = ?2 WHERE intent = ?1 AND leaf IS NULL")?;
        update.execute(params![event.text("intent"), entry])?;
    }
    // Reports list the events without a request, which retention keeps. An export of cards belongs on that list too.
    if seq.is_none() || family == "export" {
        let [tenant, key] = ["tenant", "key"].map(|field| Some(event.text(field)).filter(|name| !name.is_empty()));
        insert.execute(params![entry, time, kind, Null, tenant, key, actor, detail])?;
    }
    Ok(())
}

/// Applies an outcome whose request the index has, so that no details are needed.
fn apply_outcome(c: &Connection, outcome: &IndexEvent, first_stored: u64) -> Result<(), ActivityError> {
    apply(c, outcome, first_stored, || Ok(RequestDetails::default()))
}

/// The event's type. A refresh and a repair also give a key new shares, and only their request tells them apart.
fn stored_kind(c: &Connection, event: &IndexEvent) -> rusqlite::Result<&'static str> {
    if event.kind != Kind::KeyReshared {
        return Ok(event.kind.word());
    }
    let mut find = c.prepare_cached("SELECT action FROM detail WHERE id = ?1 AND tenant = ?2")?;
    let action = find.query_one([event.text("request"), event.text("tenant")], |row| row.get::<_, String>(0));
    Ok(match action.optional()?.as_deref() {
        Some("refresh_key") => "key.refreshed",
        Some("repair_key") => "key.repaired",
        _ => event.kind.word(),
    })
}

/// Returns the request's sequence number, inserting the request if it is new. Returns `None` if the event names no
/// request, or if its request ID belongs to a different intent.
fn find_or_insert_request(
    c: &Connection,
    event: &IndexEvent,
    first_stored: u64,
    details: impl FnOnce() -> Result<RequestDetails, ActivityError>,
) -> Result<Option<i64>, ActivityError> {
    let [tenant, id, intent] = ["tenant", "request", "intent"].map(|field| event.text(field));
    let mut find = c.prepare_cached("SELECT seq, intent, reason FROM detail WHERE id = ?1 AND tenant = ?2")?;
    let existing: Option<(i64, String, String)> = find.query_one([id, tenant], |row| row.try_into()).optional()?;
    match existing {
        _ if tenant.is_empty() => return Ok(None),
        Some((seq, existing, _)) if existing == intent => return Ok(Some(seq)),
        // This is the only error that leaves a request ID free for reuse.
        Some((seq, _, reason)) if reason == Reason::ValidityTooLong.as_str() => {
            totals::count_events(c, Events::OfRequest(seq), Sign::Minus)?;
            for table in REQUEST_TABLES {
                c.execute(&format!("DELETE FROM {table} WHERE seq = ?1"), [seq])?;
            }
        }
        // Pruning lags behind the node, which may have let the tombstone expire already.
        Some((seq, ..)) if seq.cast_unsigned() < first_stored.min(event.entry) && can_expire(c, seq)? => {
            retention::delete_request(c, seq)?;
        }
        Some(_) => return Ok(None),
        // Retention has deleted the request, or it is in a gap.
        None if event.kind == Kind::Reported => return retention::keep_outcome(c, event).map(|()| None),
        None => {}
    }
    let seq = event.entry.cast_signed();
    insert_request(c, seq, event, &details()?).map(|()| Some(seq))
}

fn can_expire(c: &Connection, seq: i64) -> rusqlite::Result<bool> {
    let action: String = c.query_one("SELECT action FROM detail WHERE seq = ?1", [seq], |row| row.get(0))?;
    Ok(ActionKind::parse(&action).is_some_and(|action| action.tombstone_can_expire(Edition::NEWEST)))
}

fn insert_request(c: &Connection, seq: i64, event: &IndexEvent, details: &RequestDetails) -> Result<(), ActivityError> {
    let RequestDetails { note, summary, payouts, side_effects, .. } = details;
    let [tenant, key, id, intent, client, action] =
        ["tenant", "key", "request", "intent", "client", "action"].map(|field| event.text(field));
    let particulars = Particulars::new(event, details)?;
    let mut amounts = Vec::from_iter(sortable(event.text("amount")));
    let mut counts = BTreeMap::<Flow, u32>::new();
    for (flow, payout) in movements(details) {
        let place = counts.entry(flow).or_default();
        let sortable = insert_movement(c, seq, flow, *place, payout)?;
        amounts.extend(sortable.filter(|_| flow != Flow::Uncounted));
        *place += 1;
    }

    let listed = || movements(details).filter(|(flow, _)| *flow != Flow::Uncounted).map(|(_, payout)| payout);
    let currency = Some(event.text("currency")).filter(|code| !code.is_empty());
    let assets = listed().filter_map(|payout| payout.asset.as_deref()).chain(currency).collect();
    let payees = listed().map(|payout| format!("{} {}\n", payout.to, payout.payee.as_deref().unwrap_or_default()));
    c.prepare_cached("INSERT INTO request VALUES (?1, ?2, ?3, ?4, ?5, ?6, '', ?7, ?8, ?9, ?10, NULL)")?.execute(
        params![
            seq,
            class::of_new_request(c, [tenant, key], &particulars, &assets)?,
            event.time.0.cast_signed(),
            tenant,
            key,
            State::Submitted.as_str(),
            amounts.iter().min(),
            amounts.iter().max(),
            note.to_lowercase(),
            payees.collect::<String>().to_lowercase(),
        ],
    )?;
    let sql = "INSERT INTO detail
                   (seq, tenant, id, intent, client, action, note, summary, payments, particulars, subject, exclusion)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)";
    c.prepare_cached(sql)?.execute(params![
        seq,
        tenant,
        id,
        intent,
        client,
        action,
        note,
        summary.chars().take(SUMMARY_MAX_CHARS).collect::<String>(),
        payouts.len().cast_signed(),
        serde_json::json!(particulars).to_string(),
        [event.text("route"), event.text("recipient")].concat(),
        side_effects.exclusion,
    ])?;

    if matches!(ActionKind::parse(action), Some(ActionKind::Freeze | ActionKind::Unfreeze | ActionKind::VetoPolicy)) {
        let who = details.person.as_ref().map_or_else(|| client.to_owned(), |person| format!("{person} ({client})"));
        let mut insert = c.prepare_cached("INSERT OR IGNORE INTO requester VALUES (?1, ?2, ?3, ?4, NULL)")?;
        insert.execute([intent, tenant, key, &who])?;
    }
    Ok(())
}

/// Returns the movement's amount in sortable form. An unlimited allowance has no amount.
fn insert_movement(
    c: &Connection,
    seq: i64,
    flow: Flow,
    place: u32,
    payout: &Payout,
) -> rusqlite::Result<Option<String>> {
    let amount = if flow == Flow::Allowance && payout.units == Amount::MAX { String::new() } else { amount(payout) };
    let sortable = sortable(&amount);
    c.prepare_cached("INSERT INTO payment VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)")?.execute(params![
        seq,
        flow.as_str(),
        place,
        asset(payout),
        amount,
        sortable.as_deref().unwrap_or_default(),
        payout.to,
        payout.payee.as_deref().unwrap_or_default(),
        lookalike_key(&payout.to).unwrap_or_default(),
    ])?;
    Ok(sortable)
}

fn update_state(c: &Connection, seq: i64, event: &IndexEvent) -> Result<(), ActivityError> {
    let Some(transition) = Transition::from_event(event) else { return Ok(()) };
    forwards::record(c, seq, event)?;
    let sql = "SELECT state, groups, reported FROM request JOIN detail USING (seq) WHERE seq = ?1";
    let (old_state, mut groups, reported): (State, String, String) =
        c.prepare_cached(sql)?.query_one([seq], |row| row.try_into())?;
    if transition.state.finality() < old_state.finality() || transition.reported_at < reported.as_str() {
        return Ok(());
    }
    for group in &transition.groups {
        if !groups.contains(&format!(",{group},")) {
            groups.extend([",", group, ","]);
            totals::count_events(c, Events::OfRequest(seq), Sign::Minus)?;
            class::set_groups(c, seq, &groups)?;
            totals::count_events(c, Events::OfRequest(seq), Sign::Plus)?;
        }
    }
    c.prepare_cached("UPDATE request SET state = ?2 WHERE seq = ?1")?
        .execute(params![seq, transition.state.as_str()])?;
    // A transaction ID that the node computed from the signed transaction overrides any that a client reports.
    let sql = "UPDATE detail SET rule = iif(?2 = '', rule, ?2), reason = ?3, reported = ?5, condition = ?6,
               reported_by = ?7, transaction_id = coalesce(
                   (SELECT detail FROM event WHERE seq = ?1 AND kind = 'request.signed' AND detail NOT IN ('', 'null')),
                   nullif(?4, ''), transaction_id)
               WHERE seq = ?1";
    c.prepare_cached(sql)?.execute(params![
        seq,
        transition.rule,
        transition.reason,
        transition.transaction_id,
        transition.reported_at,
        event.text("condition"),
        if event.kind == Kind::Reported { event.text("by") } else { "" },
    ])?;
    Ok(())
}
