//! The console in a real browser (`apps/console/test`), and its compiled page.

use crate::harness::{programs, stock};
use std::process::Command;
use tally_node::timings::TEST_TIMINGS;

/// Maximum total size of the console's files, compressed.
const CONSOLE_MAX_BYTES: usize = 200_000;

fn run_ok(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", stock::output_text(&output));
    output.stdout
}

/// Runs a script of `apps/console/test`, which starts its own cluster.
fn run_script(name: &str, configure: impl FnOnce(&mut Command) -> &mut Command) {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Command::new("node");
    node.arg(stock::console().join("test").join(name)).arg(programs::path("tally")).arg(folder.path());
    run_ok(configure(node.env(TEST_TIMINGS, "1").envs(programs::digest_env())));
}

#[test]
fn console_build_matches_its_source_and_is_small() {
    let tools = stock::console();
    let page = tally_checkout::path("apps/console/page");
    let mut bytes = 0;
    for file in std::fs::read_dir(page).unwrap().map(|entry| entry.unwrap().path()) {
        bytes += run_ok(Command::new("gzip").arg("--stdout").arg(&file)).len();
        if file.extension().is_some_and(|ending| ending == "js" || ending == "css") {
            let compiled = std::fs::read(tools.join("page").join(file.file_name().unwrap())).unwrap();
            assert!(
                compiled == std::fs::read(&file).unwrap(),
                "{} is old; in apps/console/: npm ci && npm run build",
                file.display()
            );
        }
    }
    assert!(bytes <= CONSOLE_MAX_BYTES, "{bytes}");
}

#[test]
fn console_users_enrol_approve_search_and_change_rules_in_chromium() {
    run_script("tour.mjs", |node| node);
}

#[test]
fn users_of_two_tenants_work_on_every_screen_in_chromium() {
    let repository = tally_checkout::root();
    run_script("tasks.mjs", |node| node.env("ANVIL", stock::anvil()).env("TALLY_REPOSITORY", repository));
}

#[test]
fn console_reads_and_translates_every_line_of_an_approval_text() {
    let repository = tally_checkout::root();
    run_ok(Command::new("node").arg(stock::console().join("test/approval-texts.mjs")).arg(repository));
}

#[test]
fn console_translates_every_coded_message() {
    let repository = tally_checkout::root();
    run_ok(Command::new("node").arg(stock::console().join("test/coded-texts.mjs")).arg(repository));
}

#[test]
fn admins_split_drafts_and_add_a_large_deny_list_in_chromium_and_with_the_cli() {
    run_script("split.mjs", |node| node);
}

#[test]
fn admins_renew_the_policy_in_chromium() {
    run_script("renewal.mjs", |node| node);
}

#[test]
fn witnesses_sign_a_ceremony_with_passkeys_in_chromium() {
    run_script("ceremony.mjs", |node| node);
}
