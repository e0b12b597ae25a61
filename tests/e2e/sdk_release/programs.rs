//! The programs in `tests/compat/VERSION/sdk` run unchanged with today's SDKs and nodes.

#[rustfmt::skip]
#[path = "../../compat/0.3.0/sdk/rust/program.rs"]
mod rust_0_3;
#[rustfmt::skip]
#[path = "../../compat/0.4.0/sdk/rust/program.rs"]
mod rust_0_4;

use crate::harness::cluster::Cluster;
use crate::harness::stock;
use crate::packages::run_script;

#[tokio::test]
async fn rust_program_of_0_3_runs() {
    let cluster = Cluster::start().await;
    rust_0_3::run(&cluster.dir.path().join("payouts-1/profile.toml")).await.unwrap();
}

#[tokio::test]
async fn rust_program_of_0_4_runs() {
    let cluster = Cluster::start().await;
    rust_0_4::run(&cluster.file("payouts-1/profile.toml")).await.unwrap();
}

#[test]
fn python_typescript_and_go_programs_of_every_release_pass_their_scenarios() {
    stock::go_sdk();
    run_script("released_programs.py", |python| {
        python.arg(stock::sdk_packages()).env("NODE_MODULES", stock::typescript_sdk().join("node_modules"))
    });
}
