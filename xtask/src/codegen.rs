//! Generates Rust from `proto/`: the gRPC API with its descriptor set, the signed messages and the audit log entries.
//! It also copies the API's contract into the Go SDK, and compiles the descriptors that reflection serves.
//!
//! The code is committed: a build needs neither protoc nor a build script, and reviewers see every change to the API.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

/// The directory of the `.proto` files, below the root of the workspace.
const PROTO_ROOT: &str = "proto";
/// The package of the gRPC API, as a directory below [`PROTO_ROOT`].
const PACKAGE_DIR: &str = "tally/v1";
/// Where the generated files go, below the root of the workspace.
const GENERATED_DIR: &str = "proto/src/generated";
/// The descriptor set, without source positions: reflection needs none, and a comment must not change it.
const DESCRIPTOR_FILE: &str = "tally.bin";
/// The Go SDK's copies of the descriptor set and of [`SDK_TABLES`]. A Go module cannot embed files outside itself.
const GO_DIR: &str = "clients/go/internal/contract/generated";
/// The tables in `clients/` that the SDKs share: the class of each error reason, and the card brands' ranges.
const SDK_TABLES: [&str; 2] = ["reasons.json", "card-ranges.json"];

/// The root and the package of the agent's service, and where its descriptor set goes.
const AGENT_ROOT: &str = "tools/agent/proto";
const AGENT_PACKAGE_DIR: &str = "tally/agent/v1";
const AGENT_DIR: &str = "tools/agent/src/grpc/generated";
/// Where the descriptor set of the signed messages goes, which a node's reflection adds to that of the API.
const NODE_DIR: &str = "apps/node/src/boot/generated";

/// Messages that carry a secret. They get no `Debug`, so that no log can show one by mistake.
const SECRET_MESSAGES: [&str; 17] = [
    ".tally.v1.SignRequest",
    ".tally.v1.CardDetails",
    ".tally.v1.UpdateCardRequest",
    ".tally.v1.ForwardRequest",
    ".tally.v1.GenerateDataKeyResponse",
    ".tally.v1.WrapRequest",
    ".tally.v1.UnwrapResponse",
    ".tally.v1.TokenizeRequest",
    ".tally.v1.RevealResponse",
    ".tally.v1.SearchRequest",
    ".tally.v1.DeleteTokenRequest",
    ".tally.v1.ListTokensRequest",
    ".tally.v1.CardRow",
    ".tally.v1.BatchTokenizeRequest",
    ".tally.v1.RevealedRow",
    ".tally.v1.BatchRevealResponse",
    ".tally.v1.BatchRevealRequest",
];

/// The schema of signed messages and audit log entries, below the root of the workspace.
const FORMATS_ROOT: &str = "proto/formats";

/// A package of the schema in [`FORMATS_ROOT`].
struct FormatPackage {
    name: &'static str,
    /// Where its code goes. Rust allows a type's methods only in the crate that defines the type.
    directory: &'static str,
    /// The packages that it imports, each with its Rust path.
    imports: &'static [(&'static str, &'static str)],
}

const FORMATS: (&str, &str) = (".tally.formats.v1", "::tally_formats");
const RECORDS: (&str, &str) = (".tally.records.v1", "::tally_domain::records");
const FORMAT_PACKAGES: [FormatPackage; 3] = [
    FormatPackage { name: "tally.formats.v1", directory: "proto/formats/src/generated", imports: &[] },
    FormatPackage { name: "tally.records.v1", directory: "libs/domain/src/generated", imports: &[FORMATS] },
    FormatPackage { name: "tally.audit.v1", directory: "libs/audit/src/generated", imports: &[FORMATS, RECORDS] },
];

/// Contents by file name.
type Files = BTreeMap<String, Vec<u8>>;

/// Writes the generated files that differ, and removes those that are no longer generated.
pub fn write(root: &Path) -> anyhow::Result<()> {
    for (relative, generated) in generate(root)? {
        let directory = root.join(relative);
        fs::create_dir_all(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
        for name in differing_names(&generated, &read_committed_files(&directory)?) {
            let path = directory.join(name);
            match generated.get(name) {
                Some(content) => fs::write(&path, content),
                None => fs::remove_file(&path),
            }
            .with_context(|| format!("cannot change {}", path.display()))?;
            println!("codegen: {relative}/{name}");
        }
    }
    Ok(())
}

/// Fails if [`write`] would change anything.
pub fn check(root: &Path) -> anyhow::Result<()> {
    for (relative, generated) in generate(root)? {
        let committed_files = read_committed_files(&root.join(relative))?;
        let names = differing_names(&generated, &committed_files);
        ensure!(
            names.is_empty(),
            "{relative}: out of date with its sources: {}; run `cargo xtask codegen` and commit the result",
            names.join(", ")
        );
    }
    Ok(())
}

/// Compiles the `.proto` files, with their comments.
pub(crate) fn compile(root: &Path) -> anyhow::Result<protox::Compiler> {
    compile_package(&root.join(PROTO_ROOT), PACKAGE_DIR)
}

fn compile_package(proto_root: &Path, package_dir: &str) -> anyhow::Result<protox::Compiler> {
    let mut compiler = protox::Compiler::new([proto_root])?;
    compiler.include_imports(true).include_source_info(true);
    compiler.open_files(proto_files(&proto_root.join(package_dir))?)?;
    Ok(compiler)
}

/// Returns the files of each generated directory.
fn generate(root: &Path) -> anyhow::Result<Vec<(&'static str, Files)>> {
    let api = generate_api(root)?;
    let go = go_contract(root, &api)?;
    let mut directories = vec![(GENERATED_DIR, api), (GO_DIR, go)];

    // The agent's comments stay, so that `grpcurl describe` shows them.
    let agent = compile_package(&root.join(AGENT_ROOT), AGENT_PACKAGE_DIR)?.encode_file_descriptor_set();
    directories.push((AGENT_DIR, Files::from([("agent.bin".to_owned(), agent)])));
    let mut formats = compile_package(&root.join(FORMATS_ROOT), "tally/formats/v1")?;
    let formats = formats.include_source_info(false).encode_file_descriptor_set();
    directories.push((NODE_DIR, Files::from([("formats.bin".to_owned(), formats)])));

    for package in &FORMAT_PACKAGES {
        directories.push((package.directory, generate_formats(root, package)?));
    }
    Ok(directories)
}

fn go_contract(root: &Path, api: &Files) -> anyhow::Result<Files> {
    let descriptors = api.get(DESCRIPTOR_FILE).context("the API has no descriptor set")?.clone();
    let mut files = Files::from([(DESCRIPTOR_FILE.to_owned(), descriptors)]);
    for name in SDK_TABLES {
        let path = root.join("clients").join(name);
        files.insert(name.to_owned(), fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?);
    }
    Ok(files)
}

fn generate_formats(root: &Path, package: &FormatPackage) -> anyhow::Result<Files> {
    let compiler = compile_package(&root.join(FORMATS_ROOT), &package.name.replace('.', "/"))?;
    let out = tempfile::tempdir()?;
    // The canonical encoding sorts a map's entries by key.
    let mut builder = tonic_prost_build::configure().emit_rerun_if_changed(false).btree_map(".").out_dir(out.path());
    for (name, rust_path) in package.imports {
        builder = builder.extern_path(*name, *rust_path);
    }
    builder.compile_fds(compiler.file_descriptor_set())?;
    let name = format!("{}.rs", package.name);
    // prost omits `Eq` for a message with a list of messages. The schema has no floats, so every message can have it.
    let code = fs::read_to_string(out.path().join(&name))?.replace("PartialEq, ::prost::", "PartialEq, Eq, ::prost::");
    Ok(Files::from([(name, code.into_bytes())]))
}

fn generate_api(root: &Path) -> anyhow::Result<Files> {
    let mut compiler = compile(root)?;
    let out = tempfile::tempdir()?;
    tonic_prost_build::configure()
        .emit_rerun_if_changed(false)
        .skip_debug(SECRET_MESSAGES)
        .out_dir(out.path())
        .compile_fds(compiler.file_descriptor_set())?;
    let mut files = read_dir(out.path())?;

    compiler.include_source_info(false);
    files.insert(DESCRIPTOR_FILE.to_owned(), compiler.encode_file_descriptor_set());
    Ok(files)
}

/// Sorted, so that the output does not depend on the file system.
fn proto_files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files: Vec<PathBuf> = read_dir(directory)?
        .into_keys()
        .filter(|name| Path::new(name).extension().is_some_and(|extension| extension == "proto"))
        .map(|name| directory.join(name))
        .collect();
    files.sort();
    ensure!(!files.is_empty(), "{}: no .proto file", directory.display());
    Ok(files)
}

fn read_committed_files(directory: &Path) -> anyhow::Result<Files> {
    if directory.is_dir() { read_dir(directory) } else { Ok(Files::new()) }
}

fn read_dir(directory: &Path) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for entry in fs::read_dir(directory).with_context(|| format!("cannot read {}", directory.display()))? {
        let path = entry?.path();
        if path.is_file() {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            files.insert(name, fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?);
        }
    }
    Ok(files)
}

/// Returns the names of the files that are missing from either set, or whose contents differ.
fn differing_names<'a>(generated: &'a Files, committed_files: &'a Files) -> Vec<&'a str> {
    let mut names: Vec<&str> = generated.keys().chain(committed_files.keys()).map(String::as_str).collect();
    names.sort_unstable();
    names.dedup();
    names.retain(|name| generated.get(*name) != committed_files.get(*name));
    names
}
