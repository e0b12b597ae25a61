//! `tally dev shop` in Chromium and in random histories: the example shop, the shipped routes and the test processor.

use crate::harness::{programs, released, stock};
use crate::packages::run_script;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Deserializer, Value};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A running `tally dev shop`, which stops its servers on SIGTERM.
struct DevShop(Child);

impl DevShop {
    /// Also returns the JSON document that the command prints when it is ready.
    fn start(dir: &Path, options: &[&str]) -> (Self, String) {
        let mut command = Command::new(programs::path("tally"));
        command.args(["--json", "dev", "shop", "--port", "0", "--dir"]).arg(dir.join("shop")).args(options);
        let mut shop = Self(command.envs(programs::digest_env()).stdout(Stdio::piped()).spawn().unwrap());
        let output = shop.0.stdout.as_mut().unwrap();
        let ready: Value = Deserializer::from_reader(output).into_iter().next().unwrap().unwrap();
        assert!(ready["shop_url"].is_string(), "{ready}");
        (shop, ready.to_string())
    }
}

impl Drop for DevShop {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

#[test]
fn the_example_shop_charges_each_order_once_through_challenges_declines_and_doubts() {
    let dir = tempfile::tempdir().unwrap();
    let tour = dir.path().join("tour.mjs");
    stock::copy(&tally_checkout::path("tests/e2e/cards_shop/tour.mjs"), &tour);
    stock::copy(&tally_checkout::path("tests/e2e/cards_shop/customer.mjs"), &dir.path().join("customer.mjs"));
    let packages = stock::console_packages().join("node_modules");
    std::os::unix::fs::symlink(packages, dir.path().join("node_modules")).unwrap();

    let (shop, ready) = DevShop::start(dir.path(), &[]);
    stock::run_ok(Command::new("node").arg(tour).arg(ready).arg(shop.0.id().to_string()));
}

#[test]
fn every_answer_of_a_processor_ends_its_order_and_no_forged_webhook_does() {
    let script = tally_checkout::path("tests/e2e/cards_shop/answers.mjs");
    // Both together need more cards than a collector accepts from one address.
    for processor in ["stripe", "adyen"] {
        let dir = tempfile::tempdir().unwrap();
        let (_shop, ready) = DevShop::start(dir.path(), &["--no-example"]);
        stock::run_ok(Command::new("node").arg(&script).arg(ready).arg(processor));
    }
}

/// Runs a fixed seed, or those that `TALLY_MERCHANT_SEED` and `TALLY_MERCHANT_SECONDS` select. With
/// `TALLY_MERCHANT_RELEASE` set, it runs the programs of the last release, and must find their known faults.
#[test]
fn random_histories_keep_orders_charges_and_tokens_in_agreement() {
    run_script("merchant.py", |python| {
        if std::env::var_os("TALLY_MERCHANT_RELEASE").is_some() {
            python.env("RELEASED_PROGRAMS", released::program("tally").parent().unwrap());
            python.env_remove(programs::DIGEST_VARIABLE);
        }
        python
    });
}
