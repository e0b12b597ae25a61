//! Programs written for a release work with today's SDKs, agent and nodes.

mod agent_api;
#[rustfmt::skip]
#[path = "../compat/sdk/program.rs"]
mod program;
mod programs;

use crate::harness::cluster::Cluster;
use crate::harness::requests::{create_fast, key, message_params, reason, sign};
use tally_client::RequestParams;
use tally_domain::{Action, ExactAction, Purpose, Reason};

#[tokio::test]
async fn a_program_written_against_the_released_sdk_runs() {
    let cluster = Cluster::start().await;
    program::run(&cluster.dir.path().join("payouts-1/profile.toml")).await.unwrap();
}

#[tokio::test]
async fn an_unknown_exact_action_is_refused_although_policy_permits_its_category() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let later =
        |category| RequestParams::exact(ExactAction::new("later", category), key("fast"), Purpose::Message, Vec::new());
    assert_eq!(reason(sign(&client, later(Action::Sign)).await), Reason::Malformed);
    assert_eq!(reason(client.freeze(&client.sign_intent(later(Action::Freeze)).unwrap()).await), Reason::Malformed);
    // A retirement has the same content kind as an exact action.
    assert_eq!(
        reason(client.retire_key(&client.sign_intent(later(Action::RetireKey)).unwrap()).await),
        Reason::Malformed
    );

    sign(&client, message_params("hello")).await.unwrap();
    assert_eq!(client.key_details(&key("fast")).await.unwrap().exact_purpose, "message");
}
