//! Nodes of 0.4.0 refuse the rejection of a request that the policy denies.

use super::restart_with;
use crate::approvals::rejecting::{forbid_messages, pending_everywhere, reject, wait_refused};
use crate::harness::approvers::create_board;
use crate::harness::{programs, released};
use tally_domain::Reason;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reject_advises_cancelling_while_older_nodes_could_still_sign() {
    let (cluster, first) = released::prepare();
    let mut cluster = cluster.started().await;
    let client = cluster.client("payouts-1");
    create_board(&client).await;
    let id = pending_everywhere(&cluster).await;
    forbid_messages(&cluster, &first).await;
    let cancel = format!("tally request cancel {id}");
    assert!(reject(&cluster, 3, id, "bob").to_string().contains(&cancel));

    restart_with(&mut cluster, 2, programs::path("tallyd")).await;
    let text = cluster.run_text(5, &format!("tally reject {id} --key bob.key --yes"));
    let older = client.endpoints().take(2).collect::<Vec<_>>().join(", ");
    assert!(text.contains("NOT FINAL") && text.contains(&older) && text.contains(&cancel), "{text}");

    // One older node cannot sign alone, and gets the rejection from its peers after its update.
    restart_with(&mut cluster, 1, programs::path("tallyd")).await;
    assert_eq!(reject(&cluster, 0, id, "bob")["not_taken_by"].as_array().unwrap().len(), 1);
    restart_with(&mut cluster, 0, programs::path("tallyd")).await;
    wait_refused(&cluster, id, Reason::Rejected).await;
}
