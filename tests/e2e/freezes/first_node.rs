//! `tally freeze` does not depend on the first node of its profile.

use crate::harness::cluster::Cluster;
use crate::harness::requests::create_fast;

/// Restarts the first node with its own version of a policy file. The running nodes do not read the file again.
async fn restart_first_with(cluster: &mut Cluster, file: &str, change: impl FnOnce(&str) -> String) {
    let path = cluster.file(file);
    let original = std::fs::read_to_string(&path).unwrap();
    cluster.stop(0);
    std::fs::write(&path, change(&original)).unwrap();
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    std::fs::write(&path, original).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn freeze_succeeds_although_the_first_node_refuses_it_or_cannot_reach_its_peers() {
    let mut cluster = Cluster::start().await;
    create_fast(&cluster.at(0)).await;

    let forbid = r#"@id("outdated") forbid (principal, action == Action::"freeze", resource);"#;
    restart_first_with(&mut cluster, "policy/policy.cedar", |rules| format!("{rules}\n{forbid}\n")).await;
    let text = cluster.run_text(0, "tally freeze");
    assert!(text.contains("FROZEN") && !text.contains("by node-1,"), "{text}");

    // With their addresses swapped, neither peer has the certificate that the first node expects.
    let [second, third] = [1, 2].map(|i| format!(":{}\"", cluster.nodes[i].port));
    let swap = |roster: &str| roster.replace(&second, "SWAP").replace(&third, &second).replace("SWAP", &third);
    restart_first_with(&mut cluster, "policy/roster.toml", swap).await;
    cluster.run_text(0, "tally freeze --key fast");
    for i in 0..3 {
        let freezes = cluster.at(i).freezes().await.unwrap();
        assert!(freezes.iter().any(|freeze| freeze.scope.key().is_some()), "node {i}");
    }
}
