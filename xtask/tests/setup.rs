//! What the two commands check before they compile, and which programs the fast tier gets.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tempfile::TempDir;
use xtask::declared_path;
use xtask::tiers::Tiers;

/// A machine that has only the programs of the demo's packages and of these. It has no apt-get and no rustup.
struct Machine(TempDir);

impl Machine {
    fn with(packages: &[&str]) -> Self {
        let packages: Vec<_> = packages.iter().map(ToString::to_string).collect();
        Self(declared_path::create(&tally_checkout::root(), &packages).unwrap())
    }

    fn runs(&self, program: &str) -> bool {
        Command::new(program).arg("--version").env("PATH", self.0.path()).output().is_ok_and(|it| it.status.success())
    }

    fn remove(&self, program: &str) {
        fs::remove_file(self.0.path().join(program)).unwrap();
    }

    fn add_script(&self, program: &str, line: &str) {
        let file = self.0.path().join(program);
        assert!(!file.is_symlink(), "this would overwrite the real {program}");
        fs::write(&file, format!("#!/bin/sh\n{line}\n")).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn setup(&self, arguments: &[&str]) -> Result<(), String> {
        let mut script = Command::new(tally_checkout::path("xtask/scripts/setup"));
        let output = script.args(arguments).env("PATH", self.0.path()).output().unwrap();
        if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
    }
}

#[test]
fn an_installed_program_is_found_only_if_its_package_is_declared() {
    assert!(Machine::with(&["jq"]).runs("jq"));

    let undeclared = Machine::with(&[]);
    assert!(!undeclared.runs("jq"));
    assert!(undeclared.runs("cargo") && undeclared.runs("python3"));
}

#[test]
fn the_setup_script_knows_the_system_packages_of_every_tier() {
    let root = tally_checkout::root();
    let tiers = Tiers::read(&root).unwrap();
    let packages: Vec<_> = tiers.groups.values().chain([&tiers.fast]).flat_map(|tier| tier.system.clone()).collect();
    declared_path::create(&root, &packages).unwrap();

    let problem = declared_path::create(&root, &["cvc6".into()]).unwrap_err().to_string();
    assert!(problem.contains("no check for the package cvc6"), "{problem}");
}

#[test]
fn the_demo_names_a_missing_package_and_an_old_or_missing_rust() {
    let machine = Machine::with(&[]);
    machine.remove("clippy-driver");
    assert_eq!(machine.setup(&[]), Ok(()));

    machine.remove("git");
    assert!(machine.setup(&[]).unwrap_err().ends_with("these Debian packages: git\n"));

    machine.remove("rustc");
    assert!(machine.setup(&[]).unwrap_err().contains("Rust is missing"));

    machine.add_script("rustc", "echo rustc 1.63.0");
    assert!(machine.setup(&[]).unwrap_err().contains("Rust 1.63.0 is too old"));
}

#[test]
fn the_gate_names_the_fast_tiers_packages_and_adds_a_missing_component() {
    let tiers = Tiers::read(&tally_checkout::root()).unwrap();
    let machine = Machine::with(&Vec::from_iter(tiers.fast.system.iter().map(String::as_str)));
    machine.add_script("c++", "true");
    assert_eq!(machine.setup(&["gate"]), Ok(()));

    machine.remove("rustfmt");
    assert!(machine.setup(&["gate"]).unwrap_err().contains("rustfmt is missing"));
    machine.add_script("rustup", r#"[ "$*" = "component add rustfmt" ]"#);
    assert_eq!(machine.setup(&["gate"]), Ok(()));

    machine.remove("jq");
    assert!(machine.setup(&["gate"]).unwrap_err().ends_with("these Debian packages: jq\n"));
}
