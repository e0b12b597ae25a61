//! Cluster events are delivered consistently to a webhook, NATS, Slack, Teams and the CLI.

mod chats;
mod connections;
mod faults;
mod histories;
mod outgoing;

use crate::freezes::{freeze, unfreeze};
use crate::harness::admins::{self, ALICE, BOB, RESTRICTIVE};
use crate::harness::approvers::{
    submit_approval, submit_pending, submit_verdict, wait_for_signature, wait_for_verdicts,
};
use crate::harness::cards::{self, CANARY};
use crate::harness::certs::write_secret;
use crate::harness::cluster::{Cluster, ClusterSpec, VENDOR};
use crate::harness::requests::*;
use crate::harness::sinks::{self, Nats, Receiver, SECRET, from_the_beginning};
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::{ports, programs, stock, vault};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use tally_client::{Client, EventQuery, RequestParams};
use tally_domain::approval::Verdict;
use tally_domain::{Purpose, Reason, RequestId, Scheme, Scope};

const LIMITS: &str = "[[limit]]\nid = \"hot-day\"\nkey = \"hot\"\nasset = \"USDC\"\nmax = \"1_000\"\nper = \"24h\"\n";

/// Free text supplied by a client.
const NOTE: &str = "invoice-of-<!channel>";
const MESSAGE: &str = "a message that may be a credential";

/// The name of a payee, which admins write.
const PAYEE: &str = "<https://example.com|Paper & Ink>";

const USDC_UNIT: u128 = 1_000_000;

fn pay(name: &str, nonce: u64, whole: u128) -> RequestParams {
    RequestParams::sign_evm(key(name), "eip155:1", usdc(1, nonce, whole * USDC_UNIT)).note(NOTE)
}

fn chat(cluster: &Cluster, receiver: &Receiver, i: usize, kind: &str, more: &str) -> String {
    write_secret(&cluster.nodes[i].dir.join(kind), format!("\u{feff}{}?sig=1\r\n", receiver.url(kind)).as_bytes());
    format!(
        "[[sink]]\nname = \"{kind}\"\nkind = \"{kind}\"\nurl_file = \"{kind}\"\nca = \"../ca.pem\"\nallow = [\"127.0.0.1\"]\n\
         tenants = [\"acme\"]\n{more}\n"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_receives_the_events_of_a_payment_signed_and_in_order() {
    let cluster = Cluster::prepare(3);
    let receiver = Receiver::start(Some(&cluster.authority.issue("spiffe://test/receiver"))).await;
    sinks::configure(&cluster, 0, &receiver.webhook("all", "since = \"beginning\"\nevents = [\"*\"]"));
    let cluster = cluster.started().await;
    create_hot(&cluster.at(0)).await;
    let id = RequestId([1; 16]);
    sign(&cluster.at(0), pay("hot", 0, 850).request_id(id)).await.unwrap();

    let types: Vec<_> = timeline(&cluster, 0, id).await.iter().map(|event| event["type"].clone()).collect();
    assert_eq!(types, ["tally.request.asked.v1", "tally.request.permitted.v1", "tally.request.signed.v1"]);
    let emitted = sinks::read(&cluster, 0, from_the_beginning(&["*"])).await;
    assert_eq!(receiver.receive_until("all", emitted.last().unwrap()).await[..emitted.len()], emitted);
    assert!(receiver.deliveries("all").iter().all(|one| one.verifies(SECRET) && !one.body.contains(NOTE)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_reach_every_sink_in_order_and_without_secrets() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(LIMITS) });
    std::fs::write(cluster.dir.path().join("policy/lists/vendors.txt"), format!("{VENDOR} = {PAYEE}\n")).unwrap();
    cluster.set_client_tenant("stranger", "other", "[]");
    let first = admins::sign_first(&cluster, tally_policy::VALIDITY_MAX_MS);
    let receiver = Receiver::start(Some(&cluster.authority.issue("spiffe://test/receiver"))).await;
    let nats = Nats::start(&cluster).await;
    nats.make_stream().await;
    let all = "since = \"beginning\"\nevents = [\"*\", \"kek.used\", \"domain.used\"]";
    let at_first = [
        receiver.webhook("all", all),
        nats.sink(all),
        receiver.webhook("other", "tenants = [\"other\"]"),
        chat(&cluster, &receiver, 0, "slack", "details = true\nonly_asked_here = true"),
    ];
    sinks::configure(&cluster, 0, &at_first.concat());
    let at_second = [
        chat(&cluster, &receiver, 1, "teams", "interval = \"1s\""),
        chat(&cluster, &receiver, 1, "slack", "only_asked_here = true"),
    ];
    sinks::configure(&cluster, 1, &at_second.concat());
    (0..3).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;

    let (approved, hash) = trigger_request_events(&cluster, &receiver).await;
    let token = trigger_other_events(&cluster, &first).await;
    let emitted = sinks::read(&cluster, 0, from_the_beginning(&["*", "kek.used", "domain.used"])).await;
    let last = emitted.last().unwrap();
    // A replay has the same bytes, although most events were first sent under a different bundle.
    assert_eq!(receiver.receive_until("all", last).await[..emitted.len()], emitted);
    assert!(
        receiver
            .deliveries("all")
            .iter()
            .all(|one| one.verifies(SECRET) && one.header("webhook-id") == one.json()["id"])
    );
    let (subjects, bodies): (Vec<_>, Vec<_>) = nats.receive_until(last).await.into_iter().unzip();
    assert_eq!(bodies, emitted);
    assert!(
        ["acme.request.signed.v1", "_.bundle.activated.v1"]
            .iter()
            .all(|end| subjects.contains(&format!("tally.events.{end}")))
    );
    let kinds = "request.asked request.permitted request.waiting request.approved request.rejected request.cancelled \
         request.expired request.refused request.signed limit.nearly_used limit.reached freeze.set freeze.lifted \
         bundle.proposed bundle.activated key.created kek.changed kek.used domain.changed domain.used node.started";
    sinks::assert_emitted(&cluster, 0, &kinds.split(' ').collect::<Vec<_>>()).await;
    for secret in [CANARY, &token, NOTE, MESSAGE, &hex::encode(MESSAGE), "app=ledger"] {
        assert!(emitted.iter().all(|event| !event.contains(secret)), "{secret}");
    }
    let others = receiver.receive_until("other", last).await;
    assert!(others.iter().all(|event| !event.contains("acme") && !event.contains("\"hot\"")), "{others:?}");

    every_node_emits_the_payment_timeline(&cluster, approved, &hash).await;
    replay_skips_prompts_for_finished_requests(&cluster, &receiver).await;
    cli_reads_from_any_cursor(&cluster, &emitted).await;
    example_receiver_accepts_a_replay(&cluster, &emitted).await;
}

/// Returns the ID of the approved request and its transaction hash.
async fn trigger_request_events(cluster: &Cluster, receiver: &Receiver) -> (RequestId, String) {
    let client = cluster.at(0);
    create_hot(&client).await;
    create_fast(&client).await;
    create(&client, "cold", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    let sign = async |params| client.sign(&client.sign_intent(params).unwrap()).await;
    let expires = submit_pending(&client, pay("cold", 9, 2_000).valid_for(8_000)).await.request_id();
    sign(pay("hot", 0, 850)).await.unwrap();
    assert_eq!(reason(sign(pay("hot", 1, 200)).await), Reason::VelocityLimit);
    assert_eq!(reason(sign(pay("hot", 1, 5_000)).await), Reason::PolicyDenied);
    sign(RequestParams::sign_message(key("fast"), MESSAGE.into())).await.unwrap();

    let large = submit_pending(&client, pay("cold", 0, 2_500)).await;
    let id = large.request_id();
    chats_notify_approvers_without_links(cluster, receiver, id).await;
    submit_approval(&client, id, "alice").await.unwrap();
    assert_eq!(reason(client.sign(&large).await), Reason::ApprovalsRequired);
    submit_approval(&client, id, "dora").await.unwrap();
    let hash = tally_chains::evm_transaction_hash(&wait_for_signature(cluster, 0, id).await.signed_payload);
    assert_eq!(reason(sign(pay("cold", 0, 2_501).request_id(id)).await), Reason::RequestIdConflict);

    let rejected = submit_pending(&client, pay("cold", 1, 2_600)).await.request_id();
    wait_for_verdicts(cluster, 0, rejected, 0).await;
    submit_verdict(&client, rejected, "bob", Verdict::Reject).await.unwrap();
    client.cancel_request(submit_pending(&client, pay("cold", 2, 2_700)).await.request_id()).await.unwrap();
    let has_expired = async || {
        timeline(cluster, 0, expires).await.into_iter().find(|event| event["type"] == "tally.request.expired.v1")
    };
    assert_eq!(wait_for("a request expires", has_expired).await["data"]["movements"][0]["amount"], "2000");
    (id, hash)
}

/// Triggers the remaining event types, and returns a card token.
async fn trigger_other_events(cluster: &Cluster, first: &admins::TestBundle) -> String {
    let client: &Client = &cluster.at(0);
    vault::create_kek(client, "vault", 0).await.unwrap();
    vault::wrap(client, "vault", MESSAGE.as_bytes()).await.unwrap();
    cards::create_domain(client, &cards::spec("cards", cards::hybrid())).await.unwrap();
    let token = cards::tokenize(client, "cards", CANARY).await.unwrap().token;
    assert_eq!(cards::reveal(client, "cards", &token).await.unwrap(), CANARY);
    cards::change(client, "cards", tally_tokenization::DomainChange::Suspend).await.unwrap();
    let scope = Scope::Key(key("hot"));
    unfreeze(client, &scope, &[&freeze(client, &scope).await.unwrap()]).await.unwrap();
    let restrictive = first.next(2, RESTRICTIVE, &[ALICE, BOB]);
    admins::propose(client, &restrictive).await.unwrap();
    admins::wait_active(cluster, 0, &restrictive).await;
    token.as_str().to_owned()
}

async fn timeline(cluster: &Cluster, i: usize, id: RequestId) -> Vec<Value> {
    let all = sinks::read(cluster, i, from_the_beginning(&["request"])).await;
    all.iter()
        .map(|event| event.parse::<Value>().unwrap())
        .filter(|event| event["subject"] == format!("acme/{id}"))
        .collect()
}

async fn every_node_emits_the_payment_timeline(cluster: &Cluster, id: RequestId, hash: &str) {
    let own = timeline(cluster, 0, id).await;
    let types: Vec<_> = own.iter().map(|event| event["type"].as_str().unwrap().split('.').nth(2).unwrap()).collect();
    assert_eq!(types, ["asked", "waiting", "approved", "approved", "permitted", "signed"]);
    assert_eq!(own[1]["data"]["needs"], json!([[{ "rule": "payouts-large", "groups": { "treasury": 1, "risk": 1 } }]]));
    for i in 0..3 {
        wait_for_signature(cluster, i, id).await;
        let signed = timeline(cluster, i, id).await.pop().unwrap();
        let data = &signed["data"];
        assert_eq!((&signed["occurrence"], &data["transaction_id"]), (&own[5]["occurrence"], &json!(hash)));
        assert_eq!(data["origin"], if i == 0 { "client" } else { "peer" });
        let paid = &data["movements"][0];
        assert_eq!(
            [&paid["amount"], &paid["units"], &paid["asset"], &paid["to"]],
            ["2500", "2500000000", "USDC", VENDOR]
        );
        // Every node reports the signature, whether or not it was one of the two signers.
        let message = sinks::read(cluster, i, from_the_beginning(&["request.signed"])).await;
        assert!(message.iter().any(|event| event.contains("\"content\":\"message\"")), "node {i}");
    }
    let limits = sinks::read(cluster, 0, from_the_beginning(&["limit"])).await;
    let limits: Vec<Value> = limits.iter().map(|event| event.parse().unwrap()).collect();
    assert_eq!(
        (&limits[0]["type"], &limits[0]["data"]["used_percent"]),
        (&json!("tally.limit.nearly_used.v1"), &json!(85))
    );
    assert!(
        limits[1]["type"] == "tally.limit.reached.v1" && limits[1]["data"]["room_at"].is_string() && limits.len() == 2
    );
}

async fn chats_notify_approvers_without_links(cluster: &Cluster, receiver: &Receiver, id: RequestId) {
    let command = format!("tally approve {id} --key");
    let of = async |chat| {
        wait_for(&format!("{chat} has the message"), async || {
            receiver.deliveries(chat).into_iter().find(|one| one.body.contains(&command))
        })
        .await
    };
    let slack = of("slack").await.json();
    let teams = of("teams").await.json();
    // Node 2 has sent the request to Teams, so it is in the log that its Slack sink reads.
    wait_until("the Slack sink of node 2 has read the whole log", async || {
        cluster.at(1).node().await.unwrap().sinks.iter().any(|sink| sink.name == "slack" && sink.behind_leaves == 0)
    })
    .await;
    assert_eq!(
        receiver.deliveries("slack").iter().filter(|one| one.body.contains(&command)).count(),
        1,
        "of two nodes one tells"
    );
    let section = &slack["blocks"][0]["text"];
    assert_eq!([&slack["text"], &section["type"]], ["A payment needs your approval", "plain_text"]);
    let text = section["text"].as_str().unwrap();
    assert!(text.contains("2500 USDC") && text.contains("1 of treasury and 1 of risk"), "{text}");
    assert!(text.contains("(&lt;https://example.com|Paper &amp; Ink&gt;)"), "{text}");
    let card = &teams["attachments"][0];
    assert_eq!(
        [&card["contentType"], &card["content"]["type"]],
        ["application/vnd.microsoft.card.adaptive", "AdaptiveCard"]
    );
    let all = teams.to_string();
    assert!(!all.contains("2500 USDC") && !all.contains("http") && !all.contains("Action"), "{all}");
    let times: Vec<_> = receiver.deliveries("slack").iter().map(|one| one.at).collect();
    // The rate limit is a lower bound on the gaps, which a slow machine cannot break.
    assert!(times.len() >= 2);
    assert!(times.windows(2).all(|pair| (pair[1] - pair[0]).as_millis() >= 1_000), "Slack takes one a second");
}

async fn replay_skips_prompts_for_finished_requests(cluster: &Cluster, receiver: &Receiver) {
    let before = receiver.deliveries("teams").len();
    let config = std::fs::read_to_string(cluster.nodes[1].dir.join("node.toml")).unwrap();
    let again = "kind = \"teams\"\nsince = 2026-01-01\nevents = [\"request.waiting\", \"freeze\"]";
    std::fs::write(cluster.nodes[1].dir.join("node.toml"), config.replace("kind = \"teams\"", again)).unwrap();
    cluster.sighup(1);
    let card = receiver.wait_for_count("teams", before + 1).await.remove(before).body;
    let has_both = card.split_once("freeze.set hot").is_some_and(|(_, rest)| rest.contains("freeze.lifted hot"));
    assert!(has_both && !card.contains("tally approve"), "{card}");
}

fn tally(cluster: &Cluster, client: &str, args: &str) -> Command {
    let mut command = Command::new(programs::path("tally"));
    command
        .arg("events")
        .args(args.split(' '))
        .env("TALLY_PROFILE", cluster.dir.path().join(client).join("profile.toml"));
    command
}

async fn cli_reads_from_any_cursor(cluster: &Cluster, emitted: &[String]) {
    let lines = |args: &str| {
        let output = tally(cluster, "payouts-1", args).output().unwrap();
        assert!(output.status.success(), "{}", stock::output_text(&output));
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let every = "--type * --type kek.used --type domain.used";
    // Resume after `asked`, which shares its audit log entry with the verdict.
    let at = emitted.iter().position(|event| event.contains("tally.request.asked.v1")).unwrap();
    let cursor = emitted[at].parse::<Value>().unwrap()["cursor"].as_str().unwrap().to_owned();
    let resumed = lines(&format!("--json --since {cursor} --count 9 {every}"));
    assert_eq!(Vec::from_iter(resumed.iter().map(|event| sinks::with_plain_cursor(event))), emitted[at + 1..at + 10]);
    assert!(lines("--node node-2 --type freeze")[0].contains(" freeze.set hot; "));
    let mut follower = tally(cluster, "payouts-1", "--json --follow --since 1h --type freeze.set --count 2");
    let mut follower = follower.stdout(Stdio::piped()).spawn().unwrap();
    let mut printed = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert!(printed.next().unwrap().unwrap().contains("\"scope\":\"key\""));
    freeze(&cluster.at(2), &Scope::All).await.unwrap();
    assert!(printed.next().unwrap().unwrap().contains("\"scope\":\"all\"") && follower.wait().unwrap().success());
    for (client, args, code) in [
        ("reader", "--json", 3),
        ("payouts-1", "--type signed", 2),
        ("payouts-1", "--tenant acmee", 1),
        ("payouts-1", "--since yesterday", 2),
    ] {
        assert_eq!(tally(cluster, client, args).output().unwrap().status.code(), Some(code), "{args}");
    }
    for since in ["node-2/0", "node-1/999999"] {
        let query = EventQuery { since: since.into(), ..EventQuery::default() };
        assert_eq!(
            reason(cluster.at(0).read_events(query, |_| std::ops::ControlFlow::Break(())).await),
            Reason::ParameterRange
        );
    }
}

/// The example verifies webhook signatures with the specification's Python library.
async fn example_receiver_accepts_a_replay(cluster: &Cluster, emitted: &[String]) {
    let port = ports::free();
    let printed = cluster.dir.path().join("received");
    let mut example = tokio::process::Command::new(stock::events());
    example.arg(tally_checkout::path("clients/examples/events/receiver.py"));
    example.args(["--port", &port.to_string(), "--secret-file"]).arg(cluster.nodes[0].dir.join("secret"));
    let _example = example.stdout(std::fs::File::create(&printed).unwrap()).kill_on_drop(true).spawn().unwrap();
    wait_until("the example listens", async || tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_ok()).await;
    let sink = format!(
        "[[sink]]\nname = \"example\"\nkind = \"webhook\"\nurl = \"http://localhost:{port}\"\nallow = [\"127.0.0.1\", \"::1\"]\n\
         secret_file = \"secret\"\ntenants = [\"acme\"]\nevents = [\"bundle\"]\nsince = \"2026-01-01\"\n"
    );
    sinks::configure(cluster, 0, &sink);
    cluster.sighup(0);
    let bundles = emitted.iter().filter(|event| event.contains("\"tally.bundle.")).map(|event| event.parse().unwrap());
    let bundles: Vec<Value> = bundles.collect();
    let received = || {
        std::fs::read_to_string(&printed).unwrap().lines().filter_map(|line| line.parse().ok()).collect::<Vec<Value>>()
    };
    assert!(!bundles.is_empty());
    wait_until("the example prints the events", async || received() == bundles).await;
}
