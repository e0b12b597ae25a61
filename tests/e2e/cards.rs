//! Card tokenization: every call in every mode through any node, idempotent retries, and no card number in any file.

use crate::harness::cards::*;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::vault::{found_in_files, home, verify_audit_logs};
use crate::signing::export_logs;
use tally_audit::event::{Event, EventBody};
use tally_client::{Client, RequestParams};
use tally_domain::Reason;
use tally_domain::token::{CardToken, Reuse};
use tally_tokenization::pan::Form;
use tally_tokenization::spec::Reversibility;
use tally_tokenization::{Call, DomainChange, DomainSpec, Format};

async fn reveal_all_forms(client: &Client, domain: &str, token: &CardToken) -> [String; 3] {
    [
        reveal(client, domain, token).await.unwrap(),
        reveal_as(client, domain, token, Form::Masked, "support").await.unwrap(),
        reveal_as(client, domain, token, Form::BinLast4, "support").await.unwrap(),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn card_is_stored_found_revealed_and_deleted_via_any_node_and_its_pan_is_in_no_file() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    for (name, storage_mode) in [("fast-cards", hybrid()), ("safe-cards", strict())] {
        let created = create_domain(&client.rotated(1), &spec(name, storage_mode)).await.unwrap();
        assert_eq!((created.home, created.state.as_str(), created.keys.len()), (home(0), "active", 3));
        let spaced = "4000 0566-5566 5556";
        let given = tokenize(&client.rotated(2), name, spaced).await.unwrap();
        assert!(given.created && given.token.as_str().starts_with("tok_"));
        assert_eq!((given.by.rule.as_str(), &given.by.home), ("cards", &home(0)));
        let again = tokenize(&client, name, CANARY).await.unwrap();
        assert_eq!((&again.token, again.created), (&given.token, false));
        assert_eq!(search(&client, name, CANARY).await.unwrap().tokens, std::slice::from_ref(&given.token));
        assert_eq!(search(&client, name, "4111111111111111").await.unwrap().tokens, []);
        let displayed = [CANARY, "************5556", "40000566****5556"];
        assert_eq!(reveal_all_forms(&client, name, &given.token).await, displayed);
        let info = show(&client, name, &given.token).await.unwrap();
        assert_eq!((info.state.as_str(), info.brand.as_deref(), info.digits), ("active", Some("visa"), 16));
        assert_eq!((info.bin.as_deref(), info.last4.as_deref()), (Some("40000566"), Some("5556")));

        for i in 0..3 {
            cluster.kill(i);
            cluster.launch(i, &[]);
        }
        cluster.wait_all_serving().await;
        assert_eq!(reveal_all_forms(&client, name, &given.token).await, displayed);
        assert_eq!(tokenize(&client, name, CANARY).await.unwrap().token, given.token);

        assert_eq!(delete(&client, name, &given.token).await.unwrap().deleted, 1);
        assert_eq!(reason(reveal(&client, name, &given.token).await), Reason::TokenShredded);
        let gone = show(&client, name, &given.token).await.unwrap();
        assert_eq!((gone.state.as_str(), gone.bin, gone.last4), ("shredded", None, None));
        assert_eq!(search(&client, name, CANARY).await.unwrap().tokens, []);
        let recreated = tokenize(&client, name, CANARY).await.unwrap();
        assert!(recreated.created && recreated.token != given.token);
    }
    // Token domains are isolated from each other.
    let token = tokenize(&client, "fast-cards", CANARY).await.unwrap().token;
    assert_eq!(reason(reveal(&client, "safe-cards", &token).await), Reason::TokenNotFound);
    let reports = verify_audit_logs(&cluster).await;
    assert!(reports[0].tokens > 20 && reports[1].tokens == 0, "{:?}", reports[0].tokens);
    for i in 0..3 {
        cluster.stop(i);
    }
    for secret in [CANARY, "4000 0566-5566 5556", "4111111111111111"] {
        assert_eq!(found_in_files(&cluster, secret.as_bytes()), Vec::<String>::new());
    }
    // Positive control: the file search does find a stored value.
    assert!(!found_in_files(&cluster, token.as_str().as_bytes()).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_intent_gives_the_same_token_and_counts_as_one_use() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let counted =
        Reversibility::Reversible { mode: tally_tokenization::spec::Mode::Hybrid, uses: std::num::NonZeroU32::new(2) };
    let single = DomainSpec { reuse: Reuse::Random, ..spec("single", counted) };
    create_domain(&client, &single).await.unwrap();
    let (id, card) = bind_card(&client, CANARY, Some("customer-7"));
    let params = RequestParams::tokens(key("single"), "", Call::Tokenize { card: card.commitment() }).request_id(id);
    let intent = client.sign_intent(params).unwrap();
    let given = client.tokenize(&intent, &card).await.unwrap();
    for i in 0..3 {
        assert_eq!(client.rotated(i).tokenize(&intent, &card).await.unwrap(), given);
    }
    assert!(tokenize(&client, "single", CANARY).await.unwrap().token != given.token, "a random domain");
    // The request ID is permanently bound to this intent.
    let other = RequestParams::tokens(key("single"), "x", Call::Tokenize { card: card.commitment() }).request_id(id);
    assert_eq!(reason(client.tokenize(&client.sign_intent(other).unwrap(), &card).await), Reason::RequestIdConflict);

    let intent = client.sign_intent(reveal_params("single", &given.token, Form::Full, "refund")).unwrap();
    for _ in 0..3 {
        assert_eq!(text(&client.reveal(&intent).await.unwrap()), CANARY);
    }
    assert_eq!(show(&client, "single", &given.token).await.unwrap().uses_left, Some(1));
    let last = client.sign_intent(reveal_params("single", &given.token, Form::Masked, "refund")).unwrap();
    client.reveal(&last).await.unwrap();
    assert_eq!(reason(reveal(&client, "single", &given.token).await), Reason::TokenUsedUp);
    // Only a retry of a successful intent can reveal the card again.
    assert_eq!(text(&client.reveal(&last).await.unwrap()), "************5556");
    assert_eq!(show(&client, "single", &given.token).await.unwrap().state, "used-up");
    assert_eq!(show(&client, "single", &given.token).await.unwrap().subject.as_deref(), Some("customer-7"));
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_that_exhausts_a_card_token_logs_the_refused_rows() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let once =
        Reversibility::Reversible { mode: tally_tokenization::spec::Mode::Hybrid, uses: std::num::NonZeroU32::new(1) };
    create_domain(&client, &DomainSpec { reuse: Reuse::Random, ..spec("single", once) }).await.unwrap();
    let token = tokenize(&client, "single", CANARY).await.unwrap().token;
    let call = Call::RevealMany { rows_max: 10, form: Form::Full };
    let intent = client.sign_intent(RequestParams::tokens(key("single"), "refund", call)).unwrap();
    let mut stream = client.reveal_many(&intent).await.unwrap();
    // The first row consumes the card token's only use, so the last row fails.
    stream.send(vec![token.clone(), CardToken::parse("tok_unknown").unwrap(), token]).await.unwrap();
    let responded = stream.next().await.unwrap().unwrap();
    let reasons: Vec<_> = responded.iter().map(|row| row.outcome.as_ref().err().map(|r| r.reason)).collect();
    assert_eq!(reasons, [None, Some(Reason::TokenNotFound), Some(Reason::TokenUsedUp)]);
    stream.end();
    assert!(stream.next().await.unwrap().is_none());

    let log = export_logs(&cluster).await.remove(0);
    let revealed = log.entries.iter().filter_map(|entry| match Event::from_entry(entry).unwrap().body {
        EventBody::TokensUsed(used) if !used.form.is_empty() => Some((used.rows, used.refused_rows)),
        _ => None,
    });
    assert_eq!(revealed.fold((0, 0), |(rows, refused), used| (rows + used.0, refused + used.1)), (3, 2));
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_tokenize_and_reveal_many_cards_and_identify_a_bad_row() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    for (name, storage_mode) in [("fast-cards", hybrid()), ("safe-cards", strict())] {
        create_domain(&client, &spec(name, storage_mode)).await.unwrap();
        let cards: Vec<String> = (0..600).map(nth_card).collect();
        let tokens = tokenize_many(&client, name, &cards).await;
        assert_eq!(tokens.iter().collect::<std::collections::BTreeSet<_>>().len(), 600);
        // Resend cards in another order, with one duplicate and three invalid rows in the message.
        let call = Call::TokenizeMany { rows_max: 10, import: None };
        let intent = client.sign_intent(RequestParams::tokens(key(name), "", call)).unwrap();
        let mut stream = client.tokenize_many(&intent).await.unwrap();
        let mixed = [&cards[5], &cards[3], "4111111111111112", &nth_card(9_999), &nth_card(9_999), "no card", ""];
        stream.send(mixed.iter().map(|card| row(card)).collect()).await.unwrap();
        let rows = stream.next().await.unwrap().unwrap();
        assert_eq!(rows.iter().map(|row| row.index).collect::<Vec<_>>(), (0..7).collect::<Vec<_>>());
        let given = |at: usize| rows[at].outcome.clone().unwrap();
        assert_eq!((given(0), given(1)), ((tokens[5].clone(), false), (tokens[3].clone(), false)));
        assert_eq!((given(3).0, given(3).1, given(4).1), (given(4).0, true, false));
        for (at, word) in [(2, "check digit"), (5, "digits only"), (6, "12 to 19")] {
            let refused = rows[at].outcome.clone().unwrap_err();
            assert_eq!(refused.reason, Reason::CardInvalid);
            assert!(refused.detail.contains(word), "{}", refused.detail);
        }
        // Send more rows than the stream's intent allows.
        stream.send((0..4).map(|n| row(&nth_card(n))).collect()).await.unwrap();
        assert_eq!(reason(stream.next().await.map(drop)), Reason::BatchRows);
        // An intent opens one stream.
        assert_eq!(reason(client.tokenize_many(&intent).await.map(drop)), Reason::RequestIdConflict);

        let call = Call::RevealMany { rows_max: 1_000, form: Form::Full };
        let mut stream = client
            .reveal_many(&client.sign_intent(RequestParams::tokens(key(name), "refund", call)).unwrap())
            .await
            .unwrap();
        delete(&client, name, &tokens[1]).await.unwrap();
        let mut displayed = Vec::new();
        for chunk in tokens.chunks(150) {
            stream.send(chunk.to_vec()).await.unwrap();
            displayed.extend(stream.next().await.unwrap().unwrap());
        }
        stream.send(vec![CardToken::parse("tok_unknown").unwrap()]).await.unwrap();
        let unknown = stream.next().await.unwrap().unwrap().remove(0);
        assert_eq!((unknown.index, unknown.outcome.err().unwrap().reason), (600, Reason::TokenNotFound));
        stream.end();
        assert!(stream.next().await.unwrap().is_none());
        assert_eq!(displayed.len(), cards.len());
        for (row, card) in displayed.iter().zip(&cards) {
            match &row.outcome {
                Ok(value) => assert_eq!(value.expose(), card.as_bytes()),
                Err(refused) => assert_eq!((row.index, refused.reason), (1, Reason::TokenShredded)),
            }
        }
        assert_eq!(displayed.iter().filter(|row| row.outcome.is_err()).count(), 1);
        // More than a rule allows in one stream.
        let call = Call::RevealMany { rows_max: 1_001, form: Form::Full };
        let too_many =
            client.reveal_many(&client.sign_intent(RequestParams::tokens(key(name), "refund", call)).unwrap()).await;
        assert_eq!(reason(too_many.map(drop)), Reason::PolicyDenied);
    }
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_cards_of_a_subject_are_deleted_and_those_of_others_stay() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let per_subject = DomainSpec { reuse: Reuse::PerSubject, format: Format::Uuid, ..spec("cards", hybrid()) };
    create_domain(&client, &per_subject).await.unwrap();
    let mut of_one = Vec::new();
    for n in 0..3 {
        of_one.push(tokenize_for_subject(&client, "cards", &nth_card(n), Some("one")).await.unwrap().token);
    }
    let of_two = tokenize_for_subject(&client, "cards", &nth_card(0), Some("two")).await.unwrap().token;
    assert!(!of_one.contains(&of_two), "each subject has tokens of its own");
    assert_eq!(delete_subject(&client, "cards", "one").await.unwrap().deleted, 3);
    assert_eq!(delete_subject(&client, "cards", "one").await.unwrap().deleted, 0);
    for token in &of_one {
        assert_eq!(reason(reveal(&client, "cards", token).await), Reason::TokenShredded);
    }
    assert_eq!(reveal(&client, "cards", &of_two).await.unwrap(), nth_card(0));
    assert_eq!(change(&client, "cards", DomainChange::Suspend).await.unwrap().rule, "domains");
    assert_eq!(reason(reveal(&client, "cards", &of_two).await), Reason::DomainSuspended);
    assert_eq!(reason(tokenize(&client, "cards", CANARY).await), Reason::DomainSuspended);
    assert_eq!(delete_subject(&client, "cards", "two").await.unwrap().deleted, 1);
    change(&client, "cards", DomainChange::Resume).await.unwrap();
    tokenize(&client, "cards", CANARY).await.unwrap();
    verify_audit_logs(&cluster).await;
}
