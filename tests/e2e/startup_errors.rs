//! Starting with something wrong: one clear sentence, a non-zero exit, no retry storm.

use crate::harness::cluster::{Cluster, expect_start_failure, tallyd};
use std::path::Path;

/// Runs a node that must fail to start, and returns its error message.
fn startup_error(config: &Path) -> String {
    expect_start_failure(tallyd(config))
}

/// A copy of node 1's configuration with one change.
fn edited_config(cluster: &Cluster, name: &str, from: &str, to: &str) -> std::path::PathBuf {
    let text = std::fs::read_to_string(cluster.nodes[0].dir.join("node.toml")).unwrap();
    assert!(text.contains(from), "{from}");
    let path = cluster.nodes[0].dir.join(format!("{name}.toml"));
    std::fs::write(&path, text.replace(from, to)).unwrap();
    path
}

#[test]
fn a_node_that_cannot_start_says_why_in_one_sentence() {
    let cluster = Cluster::prepare(2);
    let node = &cluster.nodes[0];
    let pin = node.hsm.pin_file.display().to_string();

    let wrong_pin = node.dir.join("wrong-pin");
    crate::harness::certs::write_secret(&wrong_pin, b"000000\n");
    let config = edited_config(&cluster, "pin", &pin, &wrong_pin.display().to_string());
    let reported = startup_error(&config);
    assert_eq!(reported.matches("check the PIN file").count(), 1, "{reported}");

    let open_pin = node.dir.join("open-pin");
    std::fs::write(&open_pin, "000000\n").unwrap();
    let config = edited_config(&cluster, "open", &pin, &open_pin.display().to_string());
    assert!(startup_error(&config).contains("open-pin"));

    let module = node.hsm.module.display().to_string();
    let config = edited_config(&cluster, "module", &module, "/nonexistent/module.so");
    assert!(startup_error(&config).contains("/nonexistent/module.so"));
    let config = edited_config(&cluster, "token", &node.hsm.serial, "ffffffffffffffff");
    assert!(startup_error(&config).contains("ffffffffffffffff"));
    let config = edited_config(&cluster, "field", "[log]", "surprise = 1\n[log]");
    assert!(startup_error(&config).contains("surprise"));
    let config = edited_config(&cluster, "level", "level = \"info\"", "level = \"loud\"");
    assert!(startup_error(&config).contains("`loud`"));
    let other = cluster.nodes[1].dir.join("node");
    let foreign = std::fs::read_to_string(node.dir.join("node.toml")).unwrap();
    let foreign = foreign.replace("\"node.pem\"", &format!("\"{}.pem\"", other.display()));
    let foreign = foreign.replace("\"node.key\"", &format!("\"{}.key\"", other.display()));
    std::fs::write(node.dir.join("foreign.toml"), foreign).unwrap();
    assert!(startup_error(&node.dir.join("foreign.toml")).contains("not the one that the roster names"));
    let open_key = node.dir.join("open.key");
    std::fs::write(&open_key, &node.tls.key).unwrap();
    let config = edited_config(&cluster, "key", "\"node.key\"", "\"open.key\"");
    assert!(startup_error(&config).contains("chmod 0400"));
    let config = edited_config(&cluster, "name", "name = \"node-1\"", "name = \"node-9\"");
    assert!(startup_error(&config).contains("has no node `node-9`"));
    let other = cluster.nodes[1].name.clone();
    let config = edited_config(&cluster, "other", "name = \"node-1\"", &format!("name = \"{other}\""));
    assert!(startup_error(&config).contains("not the one that the roster names"));
}

#[test]
fn s_4_5_duplicate_pin_sources_and_pin_logging_modules_are_refused() {
    let cluster = Cluster::prepare(2);
    let node = &cluster.nodes[0];
    let config = edited_config(&cluster, "two-pins", "env = ", "pin_fd = 9\nenv = ");
    assert!(startup_error(&config).contains("exactly one of `pin_file`, `pin_fd` and `pin_credential`"));
    let pin = format!("pin_file = \"{}\"", node.hsm.pin_file.display());
    let config = edited_config(&cluster, "no-pin", &pin, "");
    assert!(startup_error(&config).contains("[hsm] needs exactly one"));
    let config = edited_config(&cluster, "no-descriptor", &pin, "pin_fd = 999");
    assert!(startup_error(&config).contains("descriptor 999 cannot be read"));
    let config = edited_config(&cluster, "no-credential", &pin, "pin_credential = \"pin\"");
    assert!(startup_error(&config).contains("CREDENTIALS_DIRECTORY is not set"));
    let spy = node.dir.join("pkcs11-spy.so");
    std::fs::copy(&node.hsm.module, &spy).unwrap();
    let config = edited_config(&cluster, "spy", &node.hsm.module.display().to_string(), &spy.display().to_string());
    let production = std::fs::read_to_string(&config).unwrap().replace("\"development\"", "\"production\"");
    std::fs::write(&config, production).unwrap();
    assert!(init_error(&config).contains("refused in production mode"));
}

#[test]
fn two_hsms_are_paired_when_a_node_is_initialised() {
    let cluster = Cluster::prepare(2);
    let node = &cluster.nodes[0];
    let other = tally_hsm_adapter::testing::SoftHsmToken::create(node.hsm.pin_file.parent().unwrap(), "other").unwrap();
    let standby = |serial: &str| {
        format!(
            "[hsm.standby]\nmodule = \"{}\"\ntoken_label = \"other\"\ntoken_serial = \"{serial}\"\npin_file = \"{}\"\n[log]",
            other.module.display(),
            other.pin_file.display()
        )
    };
    let config = edited_config(&cluster, "pair", "[log]", &standby(&other.serial));
    let init = |config: &Path| {
        let output = tallyd(config).arg("--init").output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    // The node keeps its identity when it gets a second HSM.
    let (done, alone) = init(&node.dir.join("node.toml"));
    assert!(done);
    for _ in 0..2 {
        assert_eq!(init(&config), (true, alone.clone()));
    }
    let config = edited_config(&cluster, "lost", "[log]", &standby("ffffffffffffffff"));
    assert!(init_error(&config).contains("ffffffffffffffff"));
}

fn init_error(config: &Path) -> String {
    let mut command = tallyd(config);
    command.arg("--init");
    expect_start_failure(command)
}

#[test]
fn a_bundle_with_an_error_is_shown_with_file_and_line() {
    let cluster = Cluster::prepare(2);
    let policy = cluster.dir.path().join("policy/policy.cedar");
    let text =
        std::fs::read_to_string(&policy).unwrap() + "\npermit (principal, action, resource) when { context.tx };\n";
    std::fs::write(&policy, text).unwrap();
    let reported = startup_error(&cluster.nodes[0].dir.join("node.toml"));
    assert!(reported.contains("policy.cedar:"), "{reported}");
}
