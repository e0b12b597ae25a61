//! Backlogs and rejected messages in Slack, Teams and NATS.

use super::faults::{fault, send_failing_requests, start, wait_for_sink};
use super::{chat, tally};
use crate::harness::cluster::Cluster;
use crate::harness::sinks::{self, Nats, Receiver, ScriptedResponse};
use crate::harness::stock;
use serde_json::Value;

const REPLAY: &str = "since = \"beginning\"\nevents = [\"request.refused\"]\n";

fn refused_requests(events: &[String]) -> Vec<String> {
    let refusals = events.iter().filter(|event| event.contains("tally.request.refused.v1"));
    refusals.map(|event| event.parse::<Value>().unwrap()["subject"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_is_combined_into_paced_teams_cards_and_split_into_nats_batches() {
    let mut cluster = Cluster::prepare(3);
    let receiver = Receiver::start(None).await;
    let nats = Nats::start(&cluster).await;
    nats.make_stream().await;
    start(&mut cluster, 0).await;
    // One page of the log then has more events than NATS may leave unacknowledged.
    let emitted = send_failing_requests(&cluster, 140).await;
    let teams = chat(&cluster, &receiver, 0, "teams", &format!("{REPLAY}interval = \"2s\""));
    sinks::configure(&cluster, 0, &(teams + &nats.sink(&REPLAY.replace(".refused", ""))));
    cluster.sighup(0);

    let (_, stored): (Vec<_>, Vec<_>) = nats.receive_until(emitted.last().unwrap()).await.into_iter().unzip();
    assert_eq!(stored, emitted);
    let cards = receiver.wait_for_count("teams", 2).await;
    for (card, requests) in cards.iter().zip(refused_requests(&emitted).chunks(20)) {
        assert!(requests.iter().all(|request| card.body.contains(request)), "{}", card.body);
    }
    // The interval is a lower bound on the gap, which a slow machine cannot break.
    assert!((cards[1].at - cards[0].at).as_secs() >= 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_notice_gets_a_substitute_and_a_broken_channel_loses_nothing() {
    let mut cluster = Cluster::prepare(3);
    let receiver = Receiver::start(None).await;
    start(&mut cluster, 0).await;
    let requests = refused_requests(&send_failing_requests(&cluster, 3).await);
    let reject_second = ScriptedResponse::Reject { text: requests[1].clone(), reason: "invalid_blocks" };
    ["teams", "ledger"].into_iter().for_each(|name| receiver.set_response(name, reject_second.clone()));
    receiver.set_response("slack", ScriptedResponse::Reject { text: String::new(), reason: "user_not_found" });
    let chats =
        ["slack", "teams"].map(|kind| chat(&cluster, &receiver, 0, kind, &format!("{REPLAY}interval = \"1s\"")));
    sinks::configure(&cluster, 0, &(chats.concat() + &receiver.webhook("ledger", REPLAY)));
    cluster.sighup(0);

    assert_eq!(fault(&cluster, "slack").await, "the endpoint returned 400 Bad Request (user_not_found)");
    // Repair the channel while no post is under way, so that the messages that follow are known exactly.
    cluster.stop(0);
    let rejected_posts = receiver.deliveries("slack").len();
    receiver.set_response("slack", reject_second);
    start(&mut cluster, 0).await;
    for (name, skipped) in [("slack", rejected_posts), ("teams", 0)] {
        wait_for_sink(&cluster, name, |sink| sink.failing.is_none() && sink.behind_leaves == 0).await;
        let bodies = receiver.deliveries(name).into_iter().skip(skipped).map(|post| post.body);
        let mut posted: Vec<_> = bodies.filter(|body| !body.contains(&requests[1])).collect();
        // A stop repeats the post that it interrupts.
        posted.dedup();
        let [.., first, substitute, third] = &posted[..] else { panic!("{posted:?}") };
        assert!(first.contains(&requests[0]) && third.contains(&requests[2]), "{posted:?}");
        let arguments = substitute.split_once("tally events ").unwrap().1.split('"').next().unwrap();
        let output = stock::output_text(&tally(&cluster, "payouts-1", arguments).output().unwrap());
        assert!(output.contains(&requests[1]), "{output}");
    }
    let log = cluster.log_of(0);
    assert!(log.lines().any(|line| line.contains("a substitute was posted") && line.contains("invalid_blocks")));

    let ledger = fault(&cluster, "ledger").await;
    assert!(ledger.contains("400 Bad Request (invalid_blocks)"), "{ledger}");
    let has_third = || receiver.deliveries("ledger").iter().any(|post| post.body.contains(&requests[2]));
    assert!(!has_third(), "a webhook skips no event by itself");
    let skip = REPLAY.replace("since = \"beginning\"", ledger.split('`').nth(1).unwrap());
    assert!(skip.contains('@'), "the advice has a hashed cursor: {skip}");
    sinks::configure(&cluster, 0, &receiver.webhook("ledger", &skip));
    cluster.sighup(0);
    wait_for_sink(&cluster, "ledger", |sink| sink.behind_leaves == 0).await;
    assert!(has_third());
}
