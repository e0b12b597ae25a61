//! The parts of events that need no log. `tests/e2e/events.rs` reads real ones.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests fail loudly")]

use serde_json::Value;
use tally_domain::UnixMillis;
use tally_events::{Cursor, Filter, Kind, Position, Since};

#[test]
fn the_schema_and_the_manual_have_every_type() {
    let schema: Value = include_str!("../../../docs/events.schema.json").parse().unwrap();
    let is_of_a_node = |choice: &&Value| !choice.to_string().contains("tally.deposit.");
    let chosen: Vec<_> = schema["allOf"].as_array().unwrap().iter().filter(is_of_a_node).collect();
    assert_eq!(chosen.len(), Kind::ALL.len());
    for (kind, choice) in Kind::ALL.iter().zip(chosen) {
        assert_eq!(choice["if"]["properties"]["type"]["const"], kind.type_name());
        assert_eq!(choice["then"]["properties"]["data"]["$ref"], format!("#/$defs/{}", kind.word()));
        assert!(schema["$defs"][kind.word()].is_object());
        assert!(include_str!("../../../docs/integrate/events.md").contains(&format!("`{}`", kind.word())), "{kind:?}");
    }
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
fn expiry_reminders_start_more_than_a_week_early_and_repeat_daily_after_expiry() {
    const HOUR_MS: u64 = 3_600_000;
    let bundle = tally_domain::activation::BundleName { version: 7, digest: tally_domain::Digest([7; 32]) };
    let cluster = "prod".parse().unwrap();
    let node = "node-1".parse().unwrap();
    let expiry = UnixMillis(720 * HOUR_MS);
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
fn a_truncated_page_continues_at_its_first_omitted_event() {
    let bundle = tally_domain::activation::BundleName { version: 7, digest: tally_domain::Digest([7; 32]) };
    let source = (&"prod".parse().unwrap(), &"node-1".parse().unwrap());
    let reminder = tally_events::reminder::Reminder::of_void_renewal(bundle, UnixMillis(0));
    let event = |slot| reminder.event(source, None, UnixMillis(0), Cursor::plain(Position { entry: 5, slot }));
    let mut page = tally_events::Page { events: vec![event(0), event(3)], next: Position::at(6) };
    page.truncate(event(0).body.len() + 1);
    assert_eq!((page.events.len(), page.next), (2, Position::at(6)));
    page.truncate(1);
    assert_eq!((page.events.len(), page.next), (1, event(3).position));
}
