//! A node whose HSM hangs. Work that does not need the HSM continues, other work fails with a reason, and the node
//! recovers afterwards.

use crate::harness::cluster::Cluster;
use crate::harness::requests::*;
use crate::harness::states::wait_sessions_idle;
use crate::harness::wait::wait_until;
use std::path::{Path, PathBuf};
use tally_client::RequestParams;
use tally_domain::{KeySpec, Purpose, Reason, Scheme, Threshold};

/// Injects faults into one node's HSM through the `p11fault` module.
pub struct Faults(PathBuf);

impl Faults {
    /// Inserts the fault module between node `i` and its HSM. The node must not be running yet.
    pub fn install(cluster: &Cluster, i: usize) -> Self {
        let node = &cluster.nodes[i];
        let module = std::env::current_exe().unwrap().with_file_name(p11fault::FILE_NAME);
        assert!(module.exists(), "{} is missing: run `cargo build -p tally-p11fault`", module.display());
        let config = node.dir.join("node.toml");
        let text = std::fs::read_to_string(&config).unwrap();
        let real = node.hsm.module.display().to_string();
        let faulting = module.display().to_string();
        assert!(text.contains(&real));
        std::fs::write(&config, text.replacen(&real, &faulting, 1)).unwrap();
        let faults = Self(node.dir.join("faults"));
        faults.set_rules("");
        faults
    }

    pub fn env(&self) -> &str {
        self.0.to_str().unwrap()
    }

    /// The file in which the module logs the names of the calls that it interfered with.
    pub fn log(&self) -> PathBuf {
        self.0.with_extension("log")
    }

    pub fn set_rules(&self, rules: &str) {
        let next: &Path = &self.0.with_extension("next");
        std::fs::write(next, rules).unwrap();
        std::fs::rename(next, &self.0).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_hung_hsm_still_signs_with_already_decrypted_shares() {
    let mut cluster = Cluster::prepare(3);
    cluster.production_timings();
    let faults = Faults::install(&cluster, 1);
    let module = cluster.nodes[1].hsm.module.display().to_string();
    for i in 0..3 {
        let env = [("P11FAULT_MODULE", module.as_str()), ("P11FAULT_FILE", faults.env())];
        cluster.launch(i, if i == 1 { &env } else { &[] });
    }
    cluster.wait_all_serving().await;
    let fast = create_fast(&cluster.client("payouts-1")).await;
    let node = cluster.at(1);
    sign(&node, message_params("opens the share")).await.unwrap();
    assert_eq!(node.node().await.unwrap().hsm.error, None);

    faults.set_rules("* hang");
    // Signing does not wait for the HSM, and hung calls do not occupy threads that other work needs.
    for n in 0..5 {
        let text = format!("while the token hangs, {n}");
        let reported = sign(&node, message_params(&text)).await.unwrap();
        verify_ed25519(&fast, text.as_bytes(), &reported.signature);
    }
    let hsm = node.node().await.unwrap().hsm;
    assert!(hsm.error.as_ref().is_some_and(|e| e.contains("did not respond") || e.contains("is down")), "{hsm:?}");
    // A new share cannot be encrypted.
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    let create = node.seal(RequestParams::create_key(key("new"), spec)).unwrap();
    assert_eq!(reason(node.create_key(&create).await), Reason::Hsm);
    let reported = sign(&cluster.at(0), message_params("the others")).await.unwrap();
    verify_ed25519(&fast, b"the others", &reported.signature);

    faults.set_rules("");
    wait_until("the token answers again", async || {
        let hsm = node.node().await.unwrap().hsm;
        hsm.error.is_none() && hsm.hung == 0
    })
    .await;
    wait_sessions_idle(&cluster, 0..3).await;
    node.create_key(&create).await.unwrap();
}
