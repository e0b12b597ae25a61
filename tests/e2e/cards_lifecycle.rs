//! Expired and suspended card tokens. Also checks that a search writes as many audit log entries for a hit as for a
//! miss. Tenant isolation is tested in `tenants.rs`.

mod erasure;

use crate::harness::cards::*;
use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::vault::verify_audit_logs;
use crate::signing::export_logs;
use tally_domain::Reason;
use tally_domain::token::CardToken;
use tally_tokenization::DomainChange;
use tally_tokenization::pan::Form;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_or_suspended_token_is_not_revealed_and_search_hits_and_misses_log_alike() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    create_domain(&client, &spec("cards", hybrid())).await.unwrap();
    let mut tokens: Vec<CardToken> = Vec::new();
    for n in 0..3 {
        tokens.push(tokenize(&client, "cards", &nth_card(n)).await.unwrap().token);
    }
    let mut entries = vec![export_logs(&cluster).await[0].entries.len()];
    for n in [1, 1_001, 2, 1_002] {
        assert_eq!(search(&client, "cards", &nth_card(n)).await.unwrap().tokens.len(), usize::from(n < 1_000));
        entries.push(export_logs(&cluster).await[0].entries.len());
    }
    let added: Vec<usize> = entries.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(added[0] > 0 && added.iter().all(|n| *n == added[0]), "{added:?}");

    assert_eq!(set_suspended(&client, "cards", &tokens[1], true).await.unwrap(), "suspended");
    assert_eq!(set_suspended(&client, "cards", &tokens[1], true).await.unwrap(), "suspended");
    assert_eq!(set_suspended(&client, "cards", &tokens[2], true).await.unwrap(), "suspended");
    assert_eq!(set_suspended(&client, "cards", &tokens[2], false).await.unwrap(), "active");
    let nobody = CardToken::parse("tok_nobody").unwrap();
    assert_eq!(reason(set_suspended(&client, "cards", &nobody, true).await), Reason::TokenNotFound);
    // In a suspended domain, a card token can be suspended but not resumed.
    change(&client, "cards", DomainChange::Suspend).await.unwrap();
    assert_eq!(set_suspended(&client, "cards", &tokens[1], true).await.unwrap(), "suspended");
    assert_eq!(reason(set_suspended(&client, "cards", &tokens[1], false).await), Reason::DomainSuspended);
    change(&client, "cards", DomainChange::Resume).await.unwrap();
    cluster.stop(0);
    {
        let c = rusqlite::Connection::open(cluster.nodes[0].dir.join("data/tally.db")).unwrap();
        c.execute("UPDATE token SET expires_at = 1 WHERE token = ?1", [tokens[0].as_str()]).unwrap();
    }
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    for (token, state, why) in
        [(&tokens[0], "expired", Reason::TokenExpired), (&tokens[1], "suspended", Reason::TokenSuspended)]
    {
        assert_eq!(reason(reveal(&client, "cards", token).await), why);
        assert_eq!(reason(reveal_as(&client, "cards", token, Form::Masked, "support").await), why);
        assert_eq!(show(&client, "cards", token).await.unwrap().state, state);
    }
    assert_eq!(reveal(&client, "cards", &tokens[2]).await.unwrap(), nth_card(2));
    assert_eq!(delete(&client, "cards", &tokens[1]).await.unwrap().deleted, 1);
    assert_eq!(delete(&client, "cards", &tokens[1]).await.unwrap().deleted, 0);
    assert_eq!(reason(delete(&client, "cards", &nobody).await), Reason::TokenNotFound);
    assert_eq!(reason(set_suspended(&client, "cards", &tokens[1], false).await), Reason::TokenShredded);
    verify_audit_logs(&cluster).await;
}
