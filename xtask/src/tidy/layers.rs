//! Checks which crates may depend on each other, and which may use certain libraries. Dev-dependencies are exempt.
//!
//! Crates are named by their short names, such as `domain` for `tally-domain`. A pure crate uses no I/O, clock or
//! system randomness. It reaches the outside only through ports, which are traits that other crates implement.

use cargo_metadata::{Dependency, DependencyKind};

use super::Finding;
use super::purity::PURE;
use super::tree::{Member, short_name};

/// Each crate, with the crates that it may depend on. ARCHITECTURE.md has the same table.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("formats", &[]),
    ("ports", &["domain"]),
    ("text-macros", &[]),
    ("domain", &["formats", "text-macros"]),
    ("routes", &["domain"]),
    ("openpgp", &["domain"]),
    ("sandbox", &[]),
    ("outbound", &["domain", "routes", "sandbox"]),
    ("collect", &["client", "domain", "tokenization"]),
    ("policy", &["formats", "domain", "routes"]),
    ("policy-tools", &["domain", "policy"]),
    ("chains", &["domain"]),
    ("chain-tools", &["chains", "domain"]),
    ("key-file", &["domain", "chains"]),
    ("ecdsa", &["domain"]),
    ("mpc", &["domain", "ecdsa"]),
    ("audit", &["formats", "domain"]),
    ("audit-verify", &["audit", "domain"]),
    ("tokenization", &["formats", "domain"]),
    ("backup-format", &["formats", "domain"]),
    ("events", &["ports", "domain", "policy", "audit", "tokenization"]),
    ("event-delivery", &["domain", "events"]),
    ("signer", &["ports", "domain", "policy", "chains", "mpc", "audit", "tokenization"]),
    ("ceremony", &["domain", "policy", "chains", "audit"]),
    ("proto", &[]),
    ("hsm-adapter", &["ports", "domain"]),
    ("store", &["ports", "domain"]),
    ("store-replica", &["ports", "domain", "store"]),
    ("backup-dir", &["domain", "backup-format"]),
    ("archive", &["domain", "audit", "backup-format"]),
    ("archive-tools", &["archive", "audit", "domain", "backup-format"]),
    ("archive-s3", &["domain", "archive"]),
    ("net", &[]),
    ("search-index", &["domain", "policy", "events"]),
    (
        "recover",
        &[
            "ports",
            "domain",
            "chains",
            "key-file",
            "mpc",
            "tokenization",
            "backup-format",
            "backup-dir",
            "archive",
            "hsm-adapter",
            "archive-tools",
        ],
    ),
    (
        "node",
        &[
            "ports",
            "domain",
            "policy",
            "chains",
            "mpc",
            "audit",
            "tokenization",
            "events",
            "signer",
            "proto",
            "hsm-adapter",
            "store",
            "store-replica",
            "backup-format",
            "backup-dir",
            "archive",
            "net",
            "routes",
            "openpgp",
            "outbound",
            "sandbox",
            "channel",
        ],
    ),
    ("channel", &["domain", "events", "proto"]),
    (
        "helper",
        &[
            "search-index",
            "archive",
            "archive-s3",
            "audit",
            "audit-verify",
            "chains",
            "channel",
            "domain",
            "event-delivery",
            "events",
            "net",
            "outbound",
            "policy",
            "policy-tools",
            "proto",
        ],
    ),
    ("client", &["proto", "domain", "tokenization"]),
    ("auditor", &["domain", "policy", "audit", "audit-verify"]),
    (
        "cli-support",
        &[
            "ceremony",
            "client",
            "domain",
            "policy",
            "chains",
            "audit",
            "auditor",
            "archive",
            "tokenization",
            "archive-tools",
            "audit-verify",
            "policy-tools",
        ],
    ),
    ("chain-rpc", &["domain"]),
    ("settlement", &["domain", "chains"]),
    (
        "reconciler",
        &[
            "cli-support",
            "client",
            "domain",
            "policy",
            "chains",
            "audit",
            "settlement",
            "chain-rpc",
            "tokenization",
            "audit-verify",
        ],
    ),
    ("sender", &["cli-support", "client", "domain", "policy", "chains", "chain-rpc"]),
    ("agent", &["cli-support", "client", "domain", "chains", "tokenization", "sender", "chain-tools"]),
    ("card-import", &["cli-support", "client", "domain", "tokenization"]),
    (
        "devtools",
        &[
            "cli-support",
            "ceremony",
            "client",
            "domain",
            "policy",
            "chains",
            "audit",
            "events",
            "event-delivery",
            "tokenization",
            "backup-format",
            "audit-verify",
            "chain-tools",
            "policy-tools",
        ],
    ),
    (
        "cli",
        &[
            "ports",
            "cli-support",
            "agent",
            "reconciler",
            "sender",
            "card-import",
            "ceremony",
            "devtools",
            "client",
            "audit",
            "domain",
            "policy",
            "proto",
            "chains",
            "tokenization",
            "events",
            "event-delivery",
            "backup-format",
            "backup-dir",
            "chain-tools",
            "policy-tools",
        ],
    ),
    ("sim", &["ports", "domain", "policy", "chains", "mpc", "audit", "signer", "audit-verify", "policy-tools"]),
    ("p11fault", &[]),
    ("pkcs11", &[]),
    ("softhsm-tests", &["ports", "domain", "hsm-adapter", "p11fault"]),
    (
        "fuzz",
        &[
            "ports",
            "domain",
            "policy",
            "chains",
            "chain-rpc",
            "mpc",
            "audit",
            "tokenization",
            "events",
            "signer",
            "backup-format",
            "store",
            "archive",
            "archive-s3",
            "routes",
            "outbound",
            "key-file",
            "ceremony",
            "settlement",
            "sim",
            "agent",
            "proto",
            "client",
            "hsm-adapter",
            "node",
            "checkout",
            "channel",
            "audit-verify",
            "chain-tools",
            "policy-tools",
        ],
    ),
    ("constant-time", &["domain", "mpc", "checkout"]),
    ("checkout", &[]),
    ("e2e", &[]),
    ("xtask", &["checkout"]),
];

/// Each family of libraries (a name, alone or followed by a hyphen), with the only crates that may depend on it.
const RESTRICTED_LIBRARIES: [(&str, &[&str]); 4] = [
    ("cryptoki", &["hsm-adapter", "p11fault", "pkcs11", "softhsm-tests"]),
    ("rusqlite", &["store", "search-index", "auditor", "reconciler", "sender"]),
    ("tokio-postgres", &["store-replica"]),
    ("tonic", &["proto", "node", "client", "cli"]),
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
        let allowed = ALLOWED_DEPENDENCIES
            .iter()
            .find(|(short_name, _)| *short_name == member.short_name)
            .map(|(_, allowed)| *allowed);
        if allowed.is_none() {
            findings.push(Finding {
                path: member.manifest.clone(),
                line: 1,
                rule: "layers",
                advice: format!(
                    "`{}` has no dependency rule: add a row to ALLOWED_DEPENDENCIES (xtask/src/tidy/layers.rs)",
                    member.short_name
                ),
            });
        }
        for dependency in member.dependencies.iter().filter(|d| d.kind != DependencyKind::Development) {
            let is_workspace_crate = dependency.path.is_some();
            let problem = match allowed {
                Some(allowed) if is_workspace_crate => check_direction(&member.short_name, &dependency.name, allowed),
                _ => check_external(&member.short_name, dependency),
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

fn check_direction(from: &str, to: &str, allowed: &[&str]) -> Option<String> {
    let to = short_name(to);
    (!allowed.contains(&to)).then(|| {
        format!(
            "`{from}` may not depend on `{to}`: move the code to a crate that both may use, or pass it in as an \
             argument"
        )
    })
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
