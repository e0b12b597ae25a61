//! The backups of the cards' home node.

use super::stored::Tokens;
use crate::harness::admins::TestBundle;
use crate::harness::cluster::Cluster;
use crate::harness::custody::backup_dir;
use crate::harness::ports;
use crate::harness::processor::append;
use crate::harness::recorded::replace;
use crate::hsm_backups::restore;
use crate::recorded_clients::RECORDING;
use crate::recorded_clients::site::Site;

pub fn prepare(site: &Site) {
    std::fs::create_dir(site.cluster.file(&backup_dir(0))).unwrap();
    let parts = [1, 2, 3].map(|part| format!("--part node-1.part-{part}")).join(" ");
    site.run(0, &format!("tally-recover keygen --development --node node-1 --out node-1.pem --needed 2 {parts}"));
    site.cluster.enable_backups(0);
}

pub async fn record(site: &Site, tokens: &Tokens) {
    for domain in tokens.keys() {
        // A suspension is answered only when the domain's backup is complete.
        let other = site.run_with_input(0, &format!("tally token create --domain {domain}"), "4111111111111111");
        site.run(0, &format!("tally token suspend {} --domain {domain}", other["token"].as_str().unwrap()));
    }
    site.cluster.wait_for_backups(0, |backups| backups.missing_count == 0).await;
}

/// The recorded home node never starts, so every file that is restored is one that the release has written.
pub async fn restore_on_a_new_machine(cluster: &mut Cluster) {
    // The recorded authority's key is gone, so another one certifies the new machine.
    append(&cluster.file("ca.pem"), &cluster.authority.pem());
    cluster.nodes[0].port = ports::free();
    let address = format!("127.0.0.1:{}", cluster.nodes[0].port);
    replace(&cluster.file("payouts-1/profile.toml"), &RECORDING.address(0).to_string(), &address);
    let others = [1, 2];
    others.into_iter().for_each(|i| cluster.launch(i, &[]));
    for i in others {
        cluster.wait_serving(i).await;
    }

    let recorded = TestBundle::read(&cluster.file("first.bundle"));
    cluster.enrol_machine(0, "signer", &recorded).await;
    cluster.enable_backups(0);
    restore::grant(cluster);
    restore::run(cluster, true);
    cluster.launch(0, &[]);
    cluster.wait_synced(0).await;
}
