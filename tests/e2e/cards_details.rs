//! A card's expiry date, holder name, transaction ID and CVV: storing, updating, rotating and restoring them.

mod lists;

use crate::harness::admins;
use crate::harness::cards::*;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::custody::recovery_share_args;
use crate::harness::processor::{self, DOMAIN, TestProcessor};
use crate::harness::requests::{key, reason};
use crate::harness::vault::{found_in_files, verify_audit_logs};
use crate::harness::wait::wait_until;
use crate::hsm_backups::restore;
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::Stdio;
use tally_client::cards::{CardDetails, CardUpdate};
use tally_client::forward::{Forward, Forwarded};
use tally_client::{Client, ClientError, RequestParams};
use tally_domain::facts::currency::Currency;
use tally_domain::token::{CardAmount, CardToken, Reuse};
use tally_domain::{Reason, RouteName, Subject};
use tally_tokenization::pan::Form;
use tally_tokenization::spec::Reversibility;
use tally_tokenization::{Call, DomainChange, DomainSpec};

const HOLDER: &str = "Zoë Quillfeather";
pub const LINK_ID: &str = "-7R9d3L2-Q9vS6pP1_WzEh";
const SUBJECT: Option<&str> = Some("c-17");

/// The exact reason of a refusal.
pub fn code<T: std::fmt::Debug>(outcome: Result<T, ClientError>) -> String {
    let error = outcome.unwrap_err();
    error.refused().unwrap_or_else(|| panic!("{error:?}")).exact_reason().to_string()
}

/// Charges 12.50 EUR through a route of the test processor.
pub async fn charge(
    client: &Client,
    (domain, route): (&str, &str),
    (token, subject): (&CardToken, Option<&str>),
) -> Result<Forwarded, ClientError> {
    let amount = CardAmount::new(1_250, Currency::parse("EUR").unwrap()).unwrap();
    let forward = Forward::new(key(domain), token.clone(), RouteName::parse(route).unwrap());
    let forward = subject.map(|subject| Subject::parse(subject).unwrap()).into_iter().fold(forward, Forward::subject);
    client.forward(&client.sign_forward(forward.amount(amount).value("reference", "order")).unwrap()).await
}

/// The card in the processor's latest request.
pub fn last_card(processor: &TestProcessor) -> Value {
    serde_json::from_str::<Value>(&processor.received().pop().unwrap().body).unwrap()["card"].take()
}

/// The revision, expiry date, holder name and transaction ID, as a show and a full reveal return them.
async fn stored(client: &Client, domain: &str, token: &CardToken) -> Value {
    let show = RequestParams::tokens(key(domain), "", Call::Show { token: token.clone() });
    let info = client.card(&client.sign_intent(show).unwrap()).await.unwrap();
    let reveal = client.sign_intent(reveal_params(domain, token, Form::Full, "refund")).unwrap();
    let details = client.reveal_card(&reveal).await.unwrap().details;
    assert!(details.cvv.is_none() && details.expiry == info.card_expiry.map(|date| date.to_string()));
    json!([info.revision, details.expiry, details.holder.as_deref(), details.transaction_id.as_deref()])
}

async fn stored_link_id(client: &Client, domain: &str, token: &CardToken) -> String {
    let reveal = client.sign_intent(reveal_params(domain, token, Form::Full, "refund")).unwrap();
    client.reveal_card(&reveal).await.unwrap().details.transaction_link_id.unwrap().to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_3_does_not_store_a_card_without_its_link_id() {
    let cluster = Cluster::prepare(3).with_edition(3).started().await;
    let client = &cluster.at(0);
    let domain = "cards";
    create_domain(client, &spec(domain, hybrid())).await.unwrap();

    let card = nth_card(77);
    let details = || CardDetails::new().transaction_link_id(LINK_ID);
    assert_eq!(reason(tokenize_with(client, domain, (&card, None), details()).await), Reason::BundleEdition);
    let params = RequestParams::tokens(key(domain), "", Call::TokenizeMany { rows_max: 1, import: None });
    let mut stream = client.tokenize_many(&client.sign_intent(params).unwrap()).await.unwrap();
    let sent = stream.send_with_details(vec![(row(&card), details())]).await;
    assert!(matches!(sent, Err(ClientError::Order { field: "transaction_link_id", .. })), "{sent:?}");
    assert_eq!(search(client, domain, &card).await.unwrap().tokens, []);
}

fn ciphertext(cluster: &Cluster, token: &CardToken) -> Vec<u8> {
    let store = rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap();
    store.query_row("SELECT sealed FROM token WHERE token = ?1", [token.as_str()], |row| row.get(0)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn details_are_stored_and_updated_and_a_cvv_is_used_once() {
    let (mut cluster, processor) =
        processor::start(ClusterSpec { signers: 3, witnesses: 0, limits: None }, lists::RULE).await;
    let client = cluster.at(0);
    for spec in [processor::domain_spec(), spec("shared", strict()), spec("one-way", Reversibility::OneWay)] {
        create_domain(&client, &spec).await.unwrap();
    }
    let token = cvv_is_used_once(&client, &processor).await;
    updates_need_the_revision_and_the_subject(&client, &token).await;
    domains_refuse_what_they_cannot_keep(&client).await;
    stream_rows_have_details_but_no_cvv(&client).await;
    command_line_reads_details_from_standard_input(&cluster);
    lists::check(&cluster).await;

    let old = ciphertext(&cluster, &token);
    let revision = update(&client, DOMAIN, (&token, SUBJECT), 2, CardDetails::new().holder("").cvv(b"555")).await;
    assert_eq!(revision.unwrap(), 3);
    wait_until("no file has the old ciphertext", async || found_in_files(&cluster, &old).is_empty()).await;
    for secret in [HOLDER, CANARY, LINK_ID] {
        assert_eq!(found_in_files(&cluster, secret.as_bytes()), [""; 0]);
    }
    cluster.kill(0);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    let client = cluster.at(0);
    assert_eq!(code(charge(&client, (DOMAIN, "pay-cvv"), (&token, SUBJECT)).await), "CVV_MISSING");
    delete(&client, DOMAIN, &token).await.unwrap();
    assert_eq!(reason(update(&client, DOMAIN, (&token, None), 3, expiring("2033-01")).await), Reason::TokenShredded);
    verify_audit_logs(&cluster).await;
}

async fn cvv_is_used_once(client: &Client, processor: &TestProcessor) -> CardToken {
    let details = expiring("2030-04").holder(HOLDER).cvv(b"012");
    let (intent, card) = bind_details(client, DOMAIN, (CANARY, SUBJECT), details);
    let token = client.tokenize(&intent, &card).await.unwrap().token;
    let with_cvv = async || charge(client, (DOMAIN, "pay-cvv"), (&token, SUBJECT)).await;
    let overwrite = async || {
        let known = tokenize_with(client, DOMAIN, (CANARY, SUBJECT), expiring("2040-01").holder("M").cvv(b"666")).await;
        assert!(!known.unwrap().created);
    };
    overwrite().await;
    with_cvv().await.unwrap();
    assert_eq!(last_card(processor), json!({ "number": CANARY, "expiry": "2030-04", "cvc": "012" }));
    overwrite().await;
    assert_eq!(client.tokenize(&intent, &card).await.unwrap().token, token);
    assert_eq!(code(with_cvv().await), "CVV_MISSING");

    let subject = Subject::parse("c-17").ok();
    let cvv = CardUpdate::new(token.clone(), 0, subject, CardDetails::new().cvv(b"3456")).unwrap();
    let intent = client.sign_intent(cvv.params(key(DOMAIN))).unwrap();
    let updated = client.update_card(&intent, &cvv).await.unwrap();
    with_cvv().await.unwrap();
    assert_eq!(last_card(processor)["cvc"], "3456");
    assert_eq!(client.update_card(&intent, &cvv).await.unwrap(), updated);
    assert_eq!(code(with_cvv().await), "CVV_MISSING");
    assert_eq!(stored(client, DOMAIN, &token).await, json!([0, "2030-04", HOLDER, null]));
    token
}

async fn updates_need_the_revision_and_the_subject(client: &Client, token: &CardToken) {
    let set = async |subject, revision, details| update(client, DOMAIN, (token, subject), revision, details).await;
    for subject in [None, Some("c-18")] {
        assert_eq!(code(set(subject, 0, expiring("2040-01")).await), "SUBJECT_MISMATCH");
    }
    for bad in [CardDetails::new(), CardDetails::new().holder(CANARY), CardDetails::new().transaction_id(CANARY)] {
        assert_eq!(code(set(SUBJECT, 0, bad).await), "CARD_DETAILS_INVALID");
    }
    let (one, other) = tokio::join!(set(SUBJECT, 0, expiring("2031-05")), set(SUBJECT, 0, expiring("2031-05")));
    let (won, lost) = if one.is_ok() { (one, other) } else { (other, one) };
    assert_eq!((won.unwrap(), code(lost).as_str()), (1, "CARD_CHANGED"));
    assert_eq!(code(set(SUBJECT, 0, CardDetails::new().cvv(b"666")).await), "CARD_CHANGED");
    assert_eq!(code(charge(client, (DOMAIN, "pay-cvv"), (token, SUBJECT)).await), "CVV_MISSING");
    assert_eq!(set(SUBJECT, 1, CardDetails::new().transaction_id("MCC1")).await.unwrap(), 2);

    // The intent binds the details that are sent with it.
    let bound = |date| CardUpdate::new(token.clone(), 2, Subject::parse("c-17").ok(), expiring(date)).unwrap();
    let intent = client.sign_intent(bound("2032-01").params(key(DOMAIN))).unwrap();
    assert_eq!(reason(client.update_card(&intent, &bound("2040-01")).await), Reason::Malformed);
    let [(intent, _), (_, card)] =
        [1, 2].map(|n| bind_details(client, DOMAIN, (&nth_card(n), None), expiring("01/32")));
    assert_eq!(reason(client.tokenize(&intent, &card).await), Reason::Malformed);

    assert_eq!(stored(client, DOMAIN, token).await, json!([2, "2031-05", HOLDER, "MCC1"]));
    let partial = client.sign_intent(reveal_params(DOMAIN, token, Form::BinLast4, "support")).unwrap();
    assert!(client.reveal_card(&partial).await.unwrap().details.is_empty());
}

async fn domains_refuse_what_they_cannot_keep(client: &Client) {
    let card = nth_card(3);
    for (domain, details) in [("one-way", expiring("2030-04")), ("shared", expiring("2030-04").cvv(b"123"))] {
        assert_eq!(code(tokenize_with(client, domain, (&card, None), details).await), "CARD_DETAILS_INVALID");
        assert_eq!(search(client, domain, &card).await.unwrap().tokens, []);
    }
    let token = tokenize(client, "shared", &card).await.unwrap().token;
    let cvv = update(client, "shared", (&token, None), 0, CardDetails::new().cvv(b"123")).await;
    assert_eq!(code(cvv), "CARD_DETAILS_INVALID");
}

/// A full message of the longest rows, in a strict domain.
async fn stream_rows_have_details_but_no_cvv(client: &Client) {
    let call = Call::TokenizeMany { rows_max: 256, import: None };
    let intent = client.sign_intent(RequestParams::tokens(key("shared"), "", call)).unwrap();
    let mut stream = client.tokenize_many(&intent).await.unwrap();
    let name = "é".repeat(64);
    let id = "I".repeat(64);
    let link_id = "L".repeat(36);
    let longest =
        |n| (row(&nth_card(n)), expiring("2030-04").holder(&name).transaction_id(&id).transaction_link_id(&link_id));
    let rows = (100..355).map(longest).chain([(row(CANARY), CardDetails::new().cvv(b"123"))]);
    stream.send_with_details(rows.collect()).await.unwrap();
    let mut outcomes = stream.next().await.unwrap().unwrap().into_iter().map(|row| row.outcome);
    assert_eq!(outcomes.next_back().unwrap().unwrap_err().reason, Reason::CardInvalid);
    let tokens: Vec<_> = outcomes.map(Result::unwrap).collect();
    assert_eq!(stored(client, "shared", &tokens[254].0).await, json!([0, "2030-04", name, id]));
    assert_eq!(stored_link_id(client, "shared", &tokens[254].0).await, link_id);
}

fn command_line_reads_details_from_standard_input(cluster: &Cluster) {
    let run = |line: &str, input: &str| {
        let mut command = cluster.command_line(&format!("tally token {line} --domain cards --json"));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let done = child.wait_with_output().unwrap();
        assert!(done.status.success(), "{line}: {done:?}");
        serde_json::from_slice::<Value>(&done.stdout).unwrap()
    };
    let card = json!({
        "number": nth_card(4), "expiry": "04/30", "holder": HOLDER, "transaction_link_id": LINK_ID, "cvv": "123",
    });
    let created = run("create --details --subject c-4", &format!("\u{feff}{card:#}\r\n"));
    let token = created["token"].as_str().unwrap();
    assert_eq!(run(&format!("update {token} --subject c-4 --expiry 2031-05"), "")["revision"], 1);
    run(&format!("update {token} --subject c-4 --revision 1 --details"), r#"{"transaction_id": "MCC1"}"#);
    let shown = run(&format!("show {token}"), "");
    assert_eq!(json!([shown["card_expiry"], shown["revision"], shown["holder"]]), json!(["2031-05", 2, null]));
    assert_eq!(shown["has_transaction_id"], true);
    let revealed = run(&format!("reveal {token} --purpose refund --full"), "");
    assert_eq!(json!([revealed["holder"], revealed["transaction_id"]]), json!([HOLDER, "MCC1"]));
    assert_eq!(revealed["transaction_link_id"], LINK_ID);
    let listed = run("list --subject c-4", "");
    for member in ["token", "state", "brand", "last4", "card_expiry", "revision"] {
        assert_eq!(listed["tokens"][0][member], shown[member], "{member}");
    }
    assert!(listed["next"].is_null() && !listed.to_string().contains(&nth_card(4)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn details_survive_rotations_and_a_restore() {
    let mut cluster = Cluster::prepare(3);
    let rules = std::fs::read_to_string(cluster.file("policy/policy.cedar")).unwrap() + processor::FORWARD_RULE;
    std::fs::write(cluster.file("policy/policy.cedar"), rules).unwrap();
    let first = admins::sign_first(&cluster, 30 * admins::DAY_MS);
    cluster.enable_backups(0);
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;

    let client = cluster.at(0);
    let mut cards = Vec::new();
    for (domain, mode) in [("hybrid", hybrid()), ("strict", strict())] {
        create_domain(&client, &DomainSpec { reuse: Reuse::PerSubject, ..spec(domain, mode) }).await.unwrap();
        let details = expiring("2030-04").holder(HOLDER).transaction_link_id(LINK_ID);
        let token = tokenize_with(&client, domain, (CANARY, SUBJECT), details).await.unwrap().token;
        change(&client, domain, DomainChange::Shred).await.unwrap();
        let has_only_new_keys = async || {
            let keys = client.domain(&key(domain)).await.unwrap().keys;
            keys.iter().all(|key| key.state == if key.version == 1 { "destroyed" } else { "current" })
        };
        wait_until("the rotations have finished", has_only_new_keys).await;
        update(&client, domain, (&token, SUBJECT), 0, CardDetails::new().transaction_id("MCC1")).await.unwrap();
        // A suspension is answered only when the domain's backup is complete.
        let other = tokenize(&client, domain, &nth_card(1)).await.unwrap().token;
        set_suspended(&client, domain, &other, true).await.unwrap();
        cards.push((domain, token));
    }

    let next = cluster.enrol_machine(0, "signer", &first).await;
    for (domain, _) in &cards {
        // The machine may have been lost before it removed a replaced file, which the manifest no longer lists.
        let verify = |file| cluster.command_line(&format!("tally backup verify {file} {}", recovery_share_args(0)));
        let files = cluster.backup_files(0, &format!("domain.{domain}.")).into_iter();
        let reports: String =
            files.map(|file| String::from_utf8(verify(file).output().unwrap().stdout).unwrap()).collect();
        assert!(reports.contains("card numbers decrypted and verified: 2"), "{reports}");
    }
    cluster.enable_backups(0);
    restore::grant(&cluster);
    restore::run(&cluster, true);
    cluster.launch(0, &[]);
    cluster.wait_all_serving().await;
    cluster.wait_synced(0).await;
    let client = cluster.client("payouts-1");
    for (domain, token) in &cards {
        assert_eq!(stored(&client, domain, token).await, json!([1, "2030-04", HOLDER, "MCC1"]));
        assert_eq!(stored_link_id(&client, domain, token).await, LINK_ID);
        assert_eq!(search(&client, domain, CANARY).await.unwrap().tokens, std::slice::from_ref(token));
    }
    admins::verify_logs(&cluster, &[&first, &next]).await;
}
