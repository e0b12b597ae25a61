//! Checks which crates may depend on each other, and which may use certain libraries. Dev-dependencies are exempt.
//!
//! Crates are named by their short names, such as `domain` for `tally-domain`. A pure crate uses no I/O, clock or
//! system randomness. It reaches the outside only through ports, which are traits that other crates implement.

use std::path::Path;

use cargo_metadata::{Dependency, DependencyKind};

use super::Finding;
use super::purity::PURE;
use super::tree::{Member, short_name};

/// The top-level folders. A crate may depend on the crates of its own folder, and of those before it.
const LAYERS: [&str; 14] = [
    "proto",
    "libs",
    "policy",
    "mpc",
    "hsm-adapter",
    "signer",
    "node",
    "support",
    "clients",
    "tools",
    "apps",
    "softhsm-tests",
    "tests",
    "xtask",
];

/// The highest layer that `tallyd` may link.
const NODE_LAYER: &str = "node";

/// The crates that handle shares, private keys or a node's store, each with the only crates that may depend on it.
const RESTRICTED_CRATES: [(&str, &[&str]); 8] = [
    ("ecdsa", &["mpc"]),
    ("mpc", &["signer", "node", "recover", "sim", "fuzz", "constant-time"]),
    ("signer", &["node", "sim", "fuzz"]),
    ("store", &["store-replica", "node", "fuzz"]),
    ("store-replica", &["node"]),
    ("hsm-adapter", &["node", "recover", "softhsm-tests", "fuzz"]),
    ("key-file", &["recover", "fuzz"]),
    ("node", &["fuzz"]),
];

/// The Rust SDK, whose users depend on its name.
const SDK: &str = "client";

/// The crate of our procedural macros, which runs only during the build.
const MACROS: &str = "text-macros";

/// Each family of libraries (a name, alone or followed by a hyphen), with the only crates that may depend on it.
const RESTRICTED_LIBRARIES: [(&str, &[&str]); 4] = [
    ("cryptoki", &["hsm-adapter", "p11fault", "pkcs11", "softhsm-tests"]),
    ("rusqlite", &["store", "search-index", "auditor", "reconciler", "sender", "log-follower", "risk-provider"]),
    ("tokio-postgres", &["store-replica"]),
    ("tonic", &["proto", "node", "client", "cli", "agent"]),
];

/// Code generators. They are linked into no program, so [`RESTRICTED_LIBRARIES`] does not apply to them.
const BUILD_TOOLS: [&str; 2] = ["tonic-build", "tonic-prost-build"];

/// Libraries that use sockets, files, threads or system randomness. A pure crate must not depend on them.
const IMPURE_LIBRARIES: [&str; 11] = [
    "tokio",
    "tonic",
    "cryptoki",
    "rusqlite",
    "rustls",
    "hyper",
    "futures-executor",
    "async-std",
    "smol",
    "pollster",
    "getrandom",
];

/// The crate that re-exports the executors; its siblings `futures-util` and `futures-channel` have none.
const FUTURES: &str = "futures";

/// The features with which any version of `rand` or `rand_core` uses the operating system's randomness.
const OS_RANDOMNESS: [&str; 5] = ["getrandom", "os_rng", "sys_rng", "thread_rng", "std"];

/// Checks the declared dependencies of every member.
pub fn check(members: &[Member]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for member in members {
        let has_folder_name = member.manifest.parent().is_some_and(|folder| folder.ends_with(&member.short_name));
        if !has_folder_name && member.short_name != SDK {
            let advice = format!("`{}` differs from the name of its folder: rename one of them", member.short_name);
            findings.push(Finding { path: member.manifest.clone(), line: 1, rule: "layers", advice });
        }
        for dependency in member.dependencies.iter().filter(|d| d.kind != DependencyKind::Development) {
            let is_used =
                |other: &&Member| dependency.path.is_some() && other.short_name == short_name(&dependency.name);
            let problem = match members.iter().find(is_used) {
                Some(used) => check_direction(member, used),
                None => check_external(&member.short_name, dependency),
            };
            findings.extend(problem.map(|advice| Finding {
                path: member.manifest.clone(),
                line: declaration_line(&member.manifest_text, dependency),
                rule: "layers",
                advice,
            }));
        }
    }
    findings
}

fn check_direction(user: &Member, used: &Member) -> Option<String> {
    let from = user.short_name.as_str();
    let to = used.short_name.as_str();
    let highest = if from == "node" { Path::new(NODE_LAYER) } else { &user.manifest };
    let reason = match (layer(highest), layer(&used.manifest)) {
        (None, _) | (_, None) => "one of them is in no folder of LAYERS (xtask/src/tidy/layers.rs)",
        (Some(highest), Some(layer)) if layer > highest => "move the code to a lower layer, or pass it as an argument",
        _ if PURE.contains(&from) && !PURE.contains(&to) && to != MACROS => "a pure crate uses only pure crates",
        _ if RESTRICTED_CRATES.iter().any(|(name, users)| *name == to && !users.contains(&from)) => {
            "that crate handles secrets; see RESTRICTED_CRATES (xtask/src/tidy/layers.rs)"
        }
        _ => return None,
    };
    Some(format!("`{from}` may not depend on `{to}`: {reason}"))
}

fn layer(path: &Path) -> Option<usize> {
    LAYERS.iter().position(|folder| path.starts_with(folder))
}

fn check_external(from: &str, dependency: &Dependency) -> Option<String> {
    let name = dependency.name.as_str();
    let confined =
        RESTRICTED_LIBRARIES.iter().find(|(family, _)| is_in_family(name, family) && !BUILD_TOOLS.contains(&name));
    if let Some((family, crates)) = confined
        && !crates.contains(&from)
    {
        return Some(format!(
            "`{name}` belongs to {} only: reach it through a port; `{family}` stays there",
            crates.join(", ")
        ));
    }
    if !PURE.contains(&from) {
        return None;
    }
    if name == FUTURES || IMPURE_LIBRARIES.iter().any(|family| is_in_family(name, family)) {
        return Some(format!("`{name}` performs I/O, but `{from}` is a pure crate: pass the data in as an argument"));
    }
    os_randomness(dependency)
}

fn os_randomness(dependency: &Dependency) -> Option<String> {
    let name = dependency.name.as_str();
    if !["rand", "rand_core"].contains(&name) {
        return None;
    }
    let feature_text = if name == "rand" && dependency.uses_default_features {
        "default features".to_owned()
    } else {
        format!("feature `{}`", dependency.features.iter().find(|f| OS_RANDOMNESS.contains(&f.as_str()))?)
    };
    Some(format!(
        "{feature_text} of `{name}` uses the system's randomness: leave it out and take the generator as an argument"
    ))
}

fn is_in_family(name: &str, family: &str) -> bool {
    name.strip_prefix(family).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

/// The line that declares `dependency` outside dev-dependencies, or 1 if no such line is found.
fn declaration_line(manifest: &str, dependency: &Dependency) -> usize {
    let name = dependency.rename.as_ref().unwrap_or(&dependency.name);
    let mut in_scope = false;
    for (index, line) in manifest.lines().enumerate() {
        let line = line.trim();
        if let Some(section) = line.strip_prefix('[') {
            in_scope = section.contains("dependencies") && !section.contains("dev-dependencies");
            if in_scope && section.contains(&format!("dependencies.{name}]")) {
                return index + 1;
            }
        } else if in_scope && line.strip_prefix(name.as_str()).is_some_and(|rest| rest.starts_with(['.', ' ', '='])) {
            return index + 1;
        }
    }
    1
}
