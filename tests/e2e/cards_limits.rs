//! Exact velocity limits on card reveals, singly and in streams, and streams that need approval.

use crate::harness::approvers::{poll_request, submit_approval, submit_verdict, wait_for_verdicts};
use crate::harness::cards::*;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::vault::verify_audit_logs;
use crate::signing::export_logs;
use tally_audit::event::{Event, EventBody};
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::{Client, ClientError, RequestParams, RequestState, SignedIntent, together};
use tally_domain::Reason;
use tally_domain::approval::Verdict;
use tally_domain::token::CardToken;
use tally_tokenization::Call;
use tally_tokenization::pan::Form;

const LIMITS: &str = r#"
[[limit]]
id = "shown-day"
domain = "cards"
action = "reveal"
count = 5
per = "24h"
by = ["client"]
"#;

/// A rule that requires approval.
const APPROVAL_RULE: &str = r#"
@id("audits") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"reveal", resource)
when { context.token.purpose == "audit" && context.token.rows <= 5000 };
"#;

async fn cluster(limits: Option<&str>) -> Cluster {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits });
    let file = cluster.dir.path().join("policy/policy.cedar");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + APPROVAL_RULE).unwrap();
    for i in 0..3 {
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    cluster
}

fn assert_limit_exceeded<T>(outcome: Result<T, ClientError>) {
    let error = outcome.map(drop).expect_err("the limit is used up");
    let refused = error.refused().unwrap_or_else(|| panic!("not a typed refusal: {error:?}"));
    assert_eq!((refused.reason, refused.metadata["limit"].as_str()), (Reason::VelocityLimit, "shown-day"));
}

fn stream_of(client: &Client, rows_max: u32, purpose: &str) -> SignedIntent {
    let call = Call::RevealMany { rows_max, form: Form::Full };
    client.sign_intent(RequestParams::tokens(key("cards"), purpose, call).valid_for(60 * 60 * 1_000)).unwrap()
}

fn short_stream_of(client: &Client, rows_max: u32) -> SignedIntent {
    let call = Call::RevealMany { rows_max, form: Form::Full };
    client.sign_intent(RequestParams::tokens(key("cards"), "refund", call)).unwrap()
}

/// Opens a stream and reveals these card tokens.
async fn reveal_in_stream(
    client: &Client,
    intent: &SignedIntent,
    tokens: &[CardToken],
) -> Result<Vec<String>, ClientError> {
    let mut stream = client.reveal_many(intent).await?;
    stream.send(tokens.to_vec()).await?;
    let rows = stream.next().await?.unwrap();
    stream.end();
    assert!(stream.next().await?.is_none());
    Ok(rows.into_iter().map(|row| String::from_utf8(row.outcome.unwrap().expose().to_vec()).unwrap()).collect())
}

async fn certificate_count(cluster: &Cluster) -> usize {
    let entries = &export_logs(cluster).await[0].entries;
    entries.iter().filter(|l| matches!(Event::from_entry(l).unwrap().body, EventBody::Certified { .. })).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i4_limit_covers_every_reveal_method_and_a_stream_reserves_its_declared_size() {
    let mut cluster = cluster(Some(LIMITS)).await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    create_domain(&client, &spec("others", hybrid())).await.unwrap();
    let cards: Vec<String> = (0..3).map(nth_card).collect();
    let tokens = tokenize_many(&client, "cards", &cards).await;
    let other = tokenize(&client, "others", CANARY).await.unwrap().token;

    let first = client.sign_intent(reveal_params("cards", &tokens[0], Form::Full, "refund")).unwrap();
    for i in 0..3 {
        // A retry uses no additional budget.
        assert_eq!(text(&client.rotated(i).reveal(&first).await.unwrap()), cards[0]);
    }
    // A request that is rejected before it starts uses no budget.
    assert_eq!(reason(reveal(&client, "cards", &other).await), Reason::TokenNotFound);
    assert_eq!(reveal_as(&client, "cards", &tokens[1], Form::Masked, "support").await.unwrap().len(), 16);
    assert_limit_exceeded(client.reveal_many(&short_stream_of(&client, 4)).await);
    assert_limit_exceeded(client.reveal_many(&short_stream_of(&client, 6)).await);
    let three = short_stream_of(&client, 3);
    assert_eq!(reveal_in_stream(&client, &three, &tokens[..2]).await.unwrap(), cards[..2]);
    assert_limit_exceeded(reveal(&client, "cards", &tokens[2]).await);
    assert_limit_exceeded(reveal_as(&client, "cards", &tokens[2], Form::BinLast4, "support").await);
    assert_eq!(certificate_count(&cluster).await, 3);

    // Each client has its own limit bucket. Other domains and other operations are not limited.
    assert_eq!(reveal(&cluster.client("payouts-2"), "cards", &tokens[2]).await.unwrap(), cards[2]);
    for _ in 0..6 {
        reveal(&client, "others", &other).await.unwrap();
    }
    assert_eq!(search(&client, "cards", &cards[2]).await.unwrap().tokens, [tokens[2].clone()]);
    let mut responses = Vec::new();
    for i in 0..3 {
        responses.push(cluster.at(i).limits().await.unwrap());
    }
    let limit = together(&responses).remove(0);
    let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    assert_eq!(limit.scope, [field("domain", "cards"), field("action", "reveal")]);
    let line = limit.lines.iter().find(|line| line.by == [field("client", "payouts-1")]).unwrap();
    assert_eq!(line.taken.iter().map(|(range, _)| range.units()).sum::<u128>(), 5);

    // Without a quorum, reveals fail but other operations continue.
    cluster.kill(1);
    cluster.kill(2);
    let alone = cluster.at(0);
    assert_eq!(reason(reveal(&alone, "cards", &tokens[2]).await), Reason::VelocityLimit);
    let second = cluster.client_at("payouts-2", 0);
    assert_eq!(reason(reveal(&second, "cards", &tokens[2]).await), Reason::Voters);
    assert_eq!(delete(&alone, "cards", &tokens[2]).await.unwrap().deleted, 1);
    cluster.launch(1, &[]);
    cluster.launch(2, &[]);
    cluster.wait_all_serving().await;
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_stream_needs_two_approvals_and_opens_only_for_its_client() {
    let cluster = cluster(None).await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let cards: Vec<String> = (0..3).map(nth_card).collect();
    let tokens = tokenize_many(&client, "cards", &cards).await;

    let intent = stream_of(&client, 2_000, "audit");
    let id = intent.request_id();
    let refusal = client.reveal_many(&intent).await.map(drop).unwrap_err();
    let refused = refusal.refused().unwrap();
    assert_eq!((refused.reason, &*refused.metadata["missing_1"]), (Reason::ApprovalsRequired, "audits: 2 of treasury"));
    for i in 0..3 {
        let text = wait_for_verdicts(&cluster, i, id, 0).await.summary;
        let requests = "client payouts-1 asks to reveal up to 2000 card numbers of token domain cards\n\
                    for card tokens that the client sends later, shown full, for purpose `audit`";
        assert_eq!(text, requests, "node {i}");
    }
    // A stream that needs no approval still works, but only with a short validity period.
    assert_eq!(reveal_in_stream(&client, &short_stream_of(&client, 3), &tokens).await.unwrap(), cards);
    let long = stream_of(&client, 3, "refund");
    assert_eq!(reason(client.reveal_many(&long).await.map(drop)), Reason::ValidityTooLong);
    assert_eq!(reason(client.reveal_many(&stream_of(&client, 5_001, "audit")).await.map(drop)), Reason::PolicyDenied);

    submit_approval(&cluster.at(1), id, "alice").await.unwrap();
    wait_for_verdicts(&cluster, 0, id, 1).await;
    assert_eq!(reason(client.reveal_many(&intent).await.map(drop)), Reason::ApprovalsRequired);
    assert_eq!(submit_approval(&cluster.at(2), id, "bob").await.unwrap().state, "approved");
    wait_for_verdicts(&cluster, 0, id, 2).await;
    assert_eq!(reveal_in_stream(&client, &intent, &tokens).await.unwrap(), cards);
    // The approved intent opens only one stream, and is then no longer pending at any node.
    assert_eq!(reason(client.reveal_many(&intent).await.map(drop)), Reason::RequestIdConflict);
    for i in 0..3 {
        poll_request(&cluster, i, "it must wait no longer", async |c: Client| {
            c.pending().await.ok()?.is_empty().then_some(())
        })
        .await;
        let state = cluster.at(i).request(id).await.unwrap().state;
        assert!(matches!(state, RequestState::Completed(None)), "{state:?}");
    }

    let rejected = stream_of(&client, 2_000, "audit");
    assert_eq!(reason(client.reveal_many(&rejected).await.map(drop)), Reason::ApprovalsRequired);
    wait_for_verdicts(&cluster, 2, rejected.request_id(), 0).await;
    submit_verdict(&cluster.at(2), rejected.request_id(), "bob", Verdict::Reject).await.unwrap();
    poll_request(&cluster, 0, "it must be rejected", async |_| {
        (reason(client.reveal_many(&rejected).await.map(drop)) == Reason::Rejected).then_some(())
    })
    .await;
    let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
    let approvers = crate::harness::approvers::BundleApprovers(&bundle);
    verify_together(TrustedInputs::from(bundle.roster()).with_rules(&[&approvers]), &export_logs(&cluster).await)
        .unwrap();
}
