//! The agent, the Debian package and the SDKs, built from the current code and used as users do (`clients/test`).

use crate::harness::{programs, stock};
use std::process::Command;

/// Set by `cargo xtask long tools`.
const LONG_RUN: &str = "TALLY_LONG_RUN";

/// Runs a script of `clients/test`.
pub fn run_script(name: &str, configure: impl FnOnce(&mut Command) -> &mut Command) {
    run_script_in("clients/test", name, configure);
}

/// Runs a script in a folder of the checkout. Its first arguments are the programs' directory and an empty folder.
pub fn run_script_in(scripts: &str, name: &str, configure: impl FnOnce(&mut Command) -> &mut Command) {
    let folder = tempfile::tempdir().unwrap();
    let mut python = Command::new(stock::for_packages());
    python.arg("-B").arg(tally_checkout::path(scripts).join(name));
    python.arg(tally_checkout::programs()).arg(folder.path());
    python.env_remove("TALLY_PROFILE").env("TALLY_CACHE", stock::cache::directory()).envs(programs::digest_env());
    let output = configure(&mut python).output().unwrap();
    println!("{}", stock::output_text(&output));
    assert!(output.status.success(), "{name} failed");
}

#[test]
fn agent_serves_refuses_and_repeats_the_calls_of_its_json_api() {
    run_script("agent_api.py", |python| python);
}

#[test]
fn agent_gives_grpc_the_results_and_guards_of_its_json_api() {
    run_script("agent_grpc.py", |python| python);
}

#[test]
fn versions_of_a_key_are_rotated_and_frozen_together() {
    run_script("agent_versions.py", |python| python);
}

#[test]
fn standard_tools_use_the_agent_and_the_module_of_the_debian_package() {
    run_script("packages.py", |python| {
        if std::env::var_os(LONG_RUN).is_some() {
            python.env("SCHEMATHESIS", stock::schemathesis());
            python.env("ANVIL", stock::anvil()).env("BATCH_PACKAGES", stock::batch_contracts());
        }
        python.env("NODE_MODULES", stock::typescript_sdk().join("node_modules"))
    });
}

#[test]
fn grpcurl_and_stock_stubs_call_the_agent() {
    run_script("agent_stubs.py", |python| {
        python.env("GRPC_TOOLS", stock::grpc_tools()).env("PROTOC_PYTHON", stock::python());
        python.env("GO_EXAMPLE", stock::grpc_go()).env("JAVA_EXAMPLE", stock::grpc_java())
    });
}

#[test]
fn vault_and_the_agent_give_vaults_clients_the_same_answers() {
    run_script("vault_comparison.py", |python| {
        python.env("VAULT", stock::vault()).env("VAULT_CLIENTS", stock::vault_clients())
    });
}

mod every_sdk {
    use crate::harness::stock;
    use std::path::PathBuf;

    fn check(language: &str, variables: &[(&str, PathBuf)]) {
        super::run_script("sdks.py", |python| {
            python.arg(stock::sdk_packages()).arg(language).env("ANVIL", stock::anvil()).envs(variables.to_vec())
        });
    }

    #[test]
    fn python_installs_outside_the_checkout_and_passes_the_scenarios() {
        check("python", &[("PIP", stock::pip())]);
    }

    #[test]
    fn typescript_installs_outside_the_checkout_and_passes_the_scenarios() {
        check("typescript", &[("NODE_MODULES", stock::typescript_sdk().join("node_modules"))]);
    }

    #[test]
    fn go_installs_outside_the_checkout_and_passes_the_scenarios() {
        stock::go_sdk();
        check("go", &[]);
    }
}

#[test]
fn kubernetes_example_and_package_scripts_are_valid() {
    stock::run_ok(Command::new(stock::kubernetes()).arg(tally_checkout::path("tests/e2e/packages/deploy.py")));
}
