//! The parts of events that need no log. `tests/e2e/events.rs` reads real ones.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs, reason = "tests fail loudly")]

use serde_json::{Value, json};
use tally_domain::UnixMillis;
use tally_events::webhook::Secrets;
use tally_events::{Cursor, Filter, Kind, Position, Since, notice, retry};

/// The vector of the specification's libraries.
#[test]
fn webhooks_are_signed_as_standard_webhooks_says() {
    let secrets = Secrets::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n").unwrap();
    let headers =
        secrets.headers("msg_p5jXN8AQM9LWM0D4loKWxJek", UnixMillis(1_614_265_330_999), br#"{"test": 2432232314}"#);
    assert_eq!(headers[1].1, "1614265330");
    assert_eq!(headers[2].1, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    for weak in ["", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_c2hvcnQ=", "whsec_???"] {
        assert!(Secrets::parse(weak).is_err(), "{weak}");
    }
}

#[test]
fn the_schema_and_the_manual_have_every_type() {
    let schema: Value = include_str!("../../../docs/events.schema.json").parse().unwrap();
    let chosen = schema["allOf"].as_array().unwrap();
    assert_eq!(chosen.len(), Kind::ALL.len());
    for (kind, choice) in Kind::ALL.iter().zip(chosen) {
        assert_eq!(choice["if"]["properties"]["type"]["const"], kind.type_name());
        assert_eq!(choice["then"]["properties"]["data"]["$ref"], format!("#/$defs/{}", kind.word()));
        assert!(schema["$defs"][kind.word()].is_object());
        assert!(include_str!("../../../docs/integrate/events.md").contains(&format!("`{}`", kind.word())), "{kind:?}");
    }
}

#[test]
fn sink_retries_back_off_to_hourly_and_stop_after_five_days() {
    let (since, mut at, mut pauses) = (UnixMillis(7), UnixMillis(7), Vec::new());
    while let Some(next) = retry::next_try(since, at, 0, 0) {
        pauses.push(next.0 - at.0);
        at = next;
    }
    assert!(pauses.is_sorted() && (pauses[0], pauses[pauses.len() - 1]) == (1_000, 3_600_000) && pauses.len() < 200);
    assert_eq!(pauses.iter().sum::<u64>() / 3_600_000, 5 * 24);
    let longest = retry::next_try(since, since, u64::MAX, 8_639_999).unwrap();
    assert_eq!(longest.0 - since.0, 86_400_000 + 8_639_999, "one day plus 10% jitter");
}

#[test]
fn cursors_dates_and_event_type_filters_are_parsed() {
    let node = "node-1".parse().unwrap();
    let position = Position { entry: 42, slot: 1 };
    assert_eq!(position.cursor(&node).parse(), Ok(Since::Cursor(node.clone(), Cursor::plain(position))));
    let hashed = Cursor::hashed(position, tally_domain::Digest([0xab; 32]));
    assert_eq!(hashed.text(&node), "node-1/42.1@abababababab");
    assert_eq!(hashed.text(&node).parse(), Ok(Since::Cursor(node.clone(), hashed)));
    assert_eq!([position, Position::at(42), Position::at(0)].map(Position::last_entry), [Some(42), Some(41), None]);
    assert_eq!("node-1/42".parse(), Ok(Since::Cursor(node, Cursor::plain(Position::at(42)))));
    for (text, ms) in
        [("beginning", 0), ("2000-02-29", 951_782_400_000), ("2024-12-31T23:59:59.0019Z", 1_735_689_599_001)]
    {
        assert_eq!(text.parse(), Ok(Since::Time(UnixMillis(ms))));
    }
    for text in [
        "",
        "42",
        "node-1/",
        "node-1/42.1@",
        "node-1/42.1@abab",
        "beginning@abababababab",
        "2026-02-29",
        "2026-12-01T24:00:00Z",
        "2026-12-01T08:00:00+01:00",
        "1969-12-31",
        "2026-0-0",
    ] {
        assert!(text.parse::<Since>().is_err(), "{text}");
    }
    let of = |pattern: &str| Filter::new(&[pattern.into()], &[]);
    assert_eq!(of("request.signed"), of("tally.request.signed.v1"));
    assert_eq!(
        (of("kek"), of("tally.kek.*")),
        (of("kek.changed"), of("kek.changed")),
        "high-volume types must be named explicitly"
    );
    assert!(of("request.sign").is_err() && of("").is_err());
}

#[test]
fn the_longest_notice_fits_a_section_of_slack() {
    let movement = json!({ "asset": "USDC", "amount": "1", "to": "0x01", "payee": "&".repeat(300) });
    let data =
        json!({ "movements": vec![movement; 100], "movement_count": 10_000, "until": "2026-12-01T08:00:00.000Z" });
    let event = json!({ "type": Kind::PendingApproval.type_name(), "data": data });
    let message = notice::ChatService::Slack.message(&[event], true).body;
    let text = message["blocks"][0]["text"]["text"].as_str().unwrap();
    assert!(
        text.chars().count() <= 3_000 && text.contains("and 9995 more") && text.contains("approves nothing"),
        "{text}"
    );
}

#[test]
fn expiry_reminders_start_more_than_a_week_early_and_repeat_daily_after_expiry() {
    const HOUR_MS: u64 = 3_600_000;
    let bundle = tally_domain::activation::BundleName { version: 7, digest: tally_domain::Digest([7; 32]) };
    let (cluster, node, expiry) = ("prod".parse().unwrap(), "node-1".parse().unwrap(), UnixMillis(720 * HOUR_MS));
    let event_at = |hour: u64| {
        let now = UnixMillis(hour * HOUR_MS);
        let reminder = tally_events::reminder::Reminder::of_expiry(bundle, expiry, now)?;
        Some((
            720 - hour.cast_signed(),
            reminder.event((&cluster, &node), None, now, Cursor::plain(Position::at(hour))),
        ))
    };
    let mut sent: Vec<_> = (0..770).filter_map(event_at).collect();
    sent.dedup_by_key(|(_, event)| event.id.clone());
    assert_eq!(sent.iter().map(|(left, _)| *left).collect::<Vec<_>>(), [192, 120, 72, 48, 24, 1, 0, -24, -48]);
    assert!(sent.iter().all(|(left, event)| (event.kind == Kind::BundleExpired) == (*left <= 0)));
    assert_eq!(sent[0].1.json()["cursor"], "node-1/528.0", "a reader who resumes here must skip no event");
    let selects = |name: &str| Filter::new(&[name.into()], &[]).unwrap().selects(Kind::BundleExpiring);
    assert_eq!(["*", "bundle", "bundle.expiring"].map(selects), [false, false, true]);
}

#[test]
fn fifty_pending_payments_fit_the_rate_and_size_limits_of_teams() {
    let teams = notice::ChatService::Teams;
    assert!(teams.interval().as_secs() * 25 >= 300);
    for (payee, movement_count, cards_max) in [("Paper vendor".to_owned(), 1, 4), ("\u{10348}".repeat(300), 100, 10)] {
        let movement = json!({ "asset": "USDC", "amount": "2500", "to": "0".repeat(42), "payee": payee });
        let event = |n: usize| {
            let data = json!({ "request": format!("{n:032}"), "movements": vec![&movement; movement_count] });
            json!({ "type": Kind::PendingApproval.type_name(), "data": data })
        };
        let (mut events, mut cards) = ((0..50).map(event).collect::<Vec<_>>(), Vec::new());
        while !events.is_empty() {
            let message = teams.message(&events, true);
            events.drain(..message.event_count);
            cards.push(message.body.to_string());
        }
        assert!(cards.len() <= cards_max && cards.iter().all(|card| card.len() < 14_000), "{}", cards.len());
        assert!((0..50).all(|n| cards.concat().matches(&format!("approve {n:032}")).count() == 1));
    }
}
