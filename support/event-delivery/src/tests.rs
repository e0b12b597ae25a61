//! Signatures, retries and notices. `tests/e2e/events.rs` delivers real events.

use crate::webhook::Secrets;
use crate::{notice, retry};
use serde_json::json;
use tally_domain::UnixMillis;
use tally_events::Kind;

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
fn sink_retries_back_off_to_hourly_and_stop_after_five_days() {
    let since = UnixMillis(7);
    let mut at = UnixMillis(7);
    let mut pauses = Vec::new();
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
fn the_longest_notice_fits_a_section_of_slack() {
    let movement = json!({ "asset": "USDC", "amount": "1", "to": "0x01", "payee": "&".repeat(300) });
    let risk = json!({ "provider": "p".repeat(300), "built_in": false, "flagged": true });
    let data = json!({ "movements": vec![movement; 100], "movement_count": 10_000, "risks": vec![risk; 8], "until": "2026-12-01T08:00:00.000Z" });
    let event = json!({ "type": Kind::PendingApproval.type_name(), "data": data });
    let message = notice::ChatService::Slack.message(&[event], true).body;
    let text = message["blocks"][0]["text"]["text"].as_str().unwrap();
    assert!(
        text.chars().count() <= 3_000 && text.contains("and 9995 more") && text.contains("approves nothing"),
        "{text}"
    );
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
        let mut events = (0..50).map(event).collect::<Vec<_>>();
        let mut cards = Vec::new();
        while !events.is_empty() {
            let message = teams.message(&events, true);
            events.drain(..message.event_count);
            cards.push(message.body.to_string());
        }
        assert!(cards.len() <= cards_max && cards.iter().all(|card| card.len() < 14_000), "{}", cards.len());
        assert!((0..50).all(|n| cards.concat().matches(&format!("approve {n:032}")).count() == 1));
    }
}

fn slack_text(kind: Kind, data: &serde_json::Value, include_details: bool) -> String {
    let event = json!({ "type": kind.type_name(), "data": data });
    notice::ChatService::Slack.message(&[event], include_details).body["blocks"][0]["text"]["text"].to_string()
}

#[test]
fn a_chat_shows_only_listed_fields_and_amounts_only_with_details() {
    let data = json!({ "status": 200, "amount": "4.50", "currency": "EUR", "later_field": "secret" });
    let [plain, detailed] = [false, true].map(|details| slack_text(Kind::ForwardAnswered, &data, details));
    assert!(plain.contains("status 200") && !plain.contains("4.50") && !plain.contains("EUR"), "{plain}");
    assert!(detailed.contains("amount 4.50") && !detailed.contains("secret"), "{detailed}");
}

#[test]
fn a_notice_marks_a_flagged_request_and_names_the_console_without_a_link() {
    let risk =
        |verdict, flagged| json!({ "provider": "behaviour", "verdict": verdict, "built_in": true, "flagged": flagged });
    let flagged = slack_text(Kind::PendingApproval, &json!({ "risks": [risk("burst", true)] }), false);
    assert!(flagged.contains("A FLAGGED request") && flagged.contains("far more than usual"), "{flagged}");
    assert!(flagged.contains("console's Approvals screen") && !flagged.contains("http"), "{flagged}");
    assert!(!slack_text(Kind::PendingApproval, &json!({ "risks": [risk("usual", false)] }), false).contains("FLAGGED"));
}
