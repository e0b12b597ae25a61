//! The process of a node's PKCS#11 module is killed, stopped or crashes. Shares that are already decrypted keep
//! signing. Other operations fail with a reason until the process is replaced. No process outlives its node.

mod debug_build;

use crate::harness::cluster::{Cluster, expect_start_failure, tallyd};
use crate::harness::programs;
use crate::harness::requests::*;
use crate::harness::wait::{wait_for, wait_until};
use crate::hsm_faults::Faults;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::cell::Cell;
use std::path::Path;
use std::process::Command;
use tally_client::{Client, HsmInfo, RequestParams};
use tally_domain::{Digest, HsmScheme, Purpose, Reason};

async fn hsm(node: &Client) -> HsmInfo {
    node.node().await.unwrap().hsm
}

fn process(hsm: &HsmInfo) -> Pid {
    Pid::from_raw(i32::try_from(hsm.process.unwrap()).unwrap()).unwrap()
}

/// Waits until the node's HSM works, after at least `restarts` restarts of its process.
async fn wait_for_hsm_restart(node: &Client, restarts: u32) -> HsmInfo {
    let works = async || Some(hsm(node).await).filter(|hsm| hsm.error.is_none() && hsm.restarts >= restarts);
    wait_for(&format!("the token works after {restarts} restarts of its process"), works).await
}

fn jwt(text: &str) -> RequestParams {
    RequestParams::sign_message(key("jwt"), text.as_bytes().to_vec())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_keeps_running_when_its_hsm_process_is_killed_or_stopped() {
    let cluster = Cluster::start().await;
    let client = cluster.client("payouts-1");
    let fast = create_fast(&client).await;
    let public = create_hsm(&client, "jwt", &in_hsm_of(1, HsmScheme::EcdsaP256, Purpose::Message)).await.unwrap();
    let node = cluster.at(1);
    sign(&node, message_params("opens the share")).await.unwrap();
    let first = hsm(&node).await;
    assert_eq!((first.isolation.as_str(), first.restarts), ("process", 0));

    let signatures = Cell::new(0);
    let is_done = Cell::new(false);
    let load = async {
        while !is_done.get() {
            match sign(&node, jwt("under load")).await {
                Ok(_) => signatures.set(signatures.get() + 1),
                refused => {
                    assert_eq!(reason(refused), Reason::Hsm);
                    wait_for_hsm_restart(&node, 0).await;
                }
            }
        }
    };
    let faults = async {
        for (round, signal) in (1..).zip([Signal::KILL, Signal::STOP, Signal::KILL]) {
            let before = signatures.get();
            wait_until("the token signs under load", async || signatures.get() >= before + 10).await;
            kill_process(process(&hsm(&node).await), signal).unwrap();
            // Threshold signing does not wait for the HSM, and no share is lost.
            let text = format!("without a token, {round}");
            verify_ed25519(&fast, text.as_bytes(), &sign(&node, message_params(&text)).await.unwrap().signature);
            wait_for_hsm_restart(&node, round).await;
            let signed = sign(&node, jwt(&format!("after {round}"))).await.unwrap();
            public.verify(&Digest::of(format!("after {round}").as_bytes()).0, &signed.signature).unwrap();
        }
        is_done.set(true);
    };
    tokio::join!(load, faults);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn module_crash_does_not_crash_the_node() {
    let mut cluster = Cluster::prepare(3);
    let faults = Faults::install(&cluster, 1);
    let module = cluster.nodes[1].hsm.module.display().to_string();
    for i in 0..3 {
        let env = [("P11FAULT_MODULE", module.as_str()), ("P11FAULT_FILE", faults.env())];
        cluster.launch(i, if i == 1 { &env } else { &[] });
    }
    cluster.wait_all_serving().await;
    let fast = create_fast(&cluster.client("payouts-1")).await;
    let node = cluster.at(1);
    let home = in_hsm_of(1, HsmScheme::EcdsaP256, Purpose::Message);
    let public = create_hsm(&cluster.client("payouts-1"), "jwt", &home).await.unwrap();
    sign(&node, message_params("opens the share")).await.unwrap();

    faults.set_rules("C_Sign crash");
    assert_eq!(reason(sign(&node, jwt("crash")).await), Reason::Hsm);
    for n in 0..3 {
        let text = format!("while the module crashes, {n}");
        verify_ed25519(&fast, text.as_bytes(), &sign(&node, message_params(&text)).await.unwrap().signature);
    }
    let down = hsm(&node).await;
    assert!(down.error.is_some_and(|e| e.contains("SIGABRT") || e.contains("process")) && down.breaker != "closed");

    faults.set_rules("");
    wait_for_hsm_restart(&node, 1).await;
    let signed = sign(&node, jwt("again")).await.unwrap();
    public.verify(&Digest::of(b"again").0, &signed.signature).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_process_outlives_its_node() {
    let mut cluster = Cluster::start().await;
    let mut processes = Vec::new();
    for i in 0..3 {
        processes.push(process(&hsm(&cluster.at(i)).await));
    }
    // A hung process must not outlive its node either.
    kill_process(processes[1], Signal::STOP).unwrap();
    cluster.kill(0);
    cluster.kill(1);
    cluster.stop(2);
    let have_ended = async || processes.iter().all(|process| test_kill_process(*process).is_err());
    wait_until(&format!("{processes:?} have ended"), have_ended).await;
}

#[test]
fn missing_module_host_program_is_reported_with_its_expected_path() {
    let cluster = Cluster::prepare(1);
    let config = cluster.nodes[0].dir.join("node.toml");
    let dir = tempfile::tempdir_in(tally_checkout::scratch()).unwrap();
    let alone = dir.path().join("tallyd");
    std::fs::hard_link(programs::path("tallyd"), &alone).unwrap();
    let run = |program: &Path| {
        let mut command = Command::new(program);
        command.arg("--config").arg(&config);
        command
    };
    let output_text = expect_start_failure(run(&alone));
    assert!(
        output_text.contains(dir.path().join("hsmd").to_str().unwrap()) && output_text.contains("isolation"),
        "{output_text}"
    );
    assert_eq!(output_text.trim().lines().count(), 1, "{output_text}");
}

#[test]
fn a_capability_file_is_read_strictly() {
    let cluster = Cluster::prepare(1);
    let config = cluster.nodes[0].dir.join("node.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text.replace("[hsm]\n", "[hsm]\nprofile = \"token.toml\"\n")).unwrap();
    let file = cluster.nodes[0].dir.join("token.toml");
    let refused = || expect_start_failure(tallyd(&config));
    let reported = refused();
    assert!(reported.contains("token.toml") && reported.contains("cannot read"), "{reported}");
    let good = include_str!("../../hsm-adapter/profiles/softhsm-2.6.toml");
    for (bad, phrase) in [
        (format!("{good}\nspeed = 9\n"), "speed"),
        (good.replace("gcm_iv = \"caller\"", "gcm_iv = \"nobody\""), "gcm_iv"),
        (good.replace("restart = true", ""), "restart"),
    ] {
        assert_ne!(bad, good);
        std::fs::write(&file, bad).unwrap();
        let reported = refused();
        assert!(reported.contains(phrase) && reported.contains("token.toml"), "{reported}");
    }
    std::fs::write(&file, good.replace("softhsm-2.6", "ours")).unwrap();
    let output = tallyd(&config).arg("--init").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
