//! The manual's link checker and reference generators, on small inputs.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::fs;

use tempfile::TempDir;
use xtask::manual::reference::{MARKER, cli, configuration, errors, events, grpc, metrics, updated_page};
use xtask::manual::{copy_sources, links};

fn folder(files: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

#[track_caller]
fn assert_has_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.lines().any(|one| one == *line), "{line} is not in\n{text}");
    }
}

#[test]
fn missing_files_and_anchors_are_reported() {
    let good = r##"<h1 id="top"><a class="x" href="#top"><a href="docs/b.html#own"><img src="a.png">
        <a href="https://example.com/#x"><code>&lt;a href="example.html" id="text"&gt;</code>"##;
    let bad = r##"<h1 id="own"><a href="../a.html#top"><a href="#top"><a href="../a.html#text">
        <a href="../../outside"><a href="../docs"><img src="a.png">"##;
    let root = folder(&[("site/a.html", good), ("site/a.png", ""), ("site/docs/b.html", bad), ("outside", "")]);
    let expected = [
        "docs/b.html: #top: no such heading",
        "docs/b.html: ../../outside: no such file in the manual",
        "docs/b.html: ../a.html#text: no such heading",
        "docs/b.html: ../docs: no such file in the manual",
        "docs/b.html: a.png: no such file in the manual",
    ];
    assert_eq!(links::broken(&root.path().join("site")).unwrap(), expected);
}

#[test]
fn every_page_must_be_in_the_table_of_contents() {
    let summary = ("docs/SUMMARY.md", "[R](../README.md)\n- [A](x/a.md)");
    let root = folder(&[summary, ("docs/book.toml", ""), ("README.md", ""), ("docs/x/a.md", ""), ("docs/a.md", "")]);
    let book = root.path().join("book");
    let root = root.path();
    assert_eq!(copy_sources(root, &book).unwrap_err().to_string(), "add these pages to docs/SUMMARY.md: docs/a.md");
    fs::remove_file(root.join("docs/a.md")).unwrap();
    copy_sources(root, &book).unwrap();
    assert_eq!(fs::read_to_string(book.join("src/SUMMARY.md")).unwrap(), "[R](README.md)\n- [A](docs/x/a.md)");
    assert!(book.join("src/README.md").is_file() && !book.join("src/docs/a.md").exists());
}

#[test]
fn a_stale_page_keeps_its_introduction() {
    let page = updated_page(&format!("# Title\n{MARKER}\nold\n"), "new").unwrap().unwrap();
    assert_eq!(page, format!("# Title\n{MARKER}\nnew\n"));
    assert_eq!(updated_page(&page, "new").unwrap(), None);
    assert!(updated_page("# No marker\n", "new").is_err());
}

#[test]
fn the_cli_reference_has_nested_commands() {
    let help = |command: &str| match command {
        "t" => Ok("Commands:\n  key   Keys\n        and more\n  help  Help\n\nOptions:\n  -h".to_owned()),
        "t key" => Ok("Commands:\n  show  Shows".to_owned()),
        "t key show" => Ok("Usage: t key show <NAME>".to_owned()),
        other => anyhow::bail!("{other} is not a command"),
    };
    let lines = ["Commands: [t key](#t-key).", "## t key", "### t key show", "Usage: t key show <NAME>"];
    assert_has_lines(&cli::render_with("t", &help).unwrap(), &lines);
}

#[test]
fn the_cli_reference_shows_global_options_once() {
    let help = |command: &str| match command {
        "t" => Ok("Commands:\n  a\n  b\n\nOptions:\n      --json  As JSON\n      --out   A file".to_owned()),
        "t a" => Ok("Options:\n      --json\n          As JSON\n\n      --out\n          A file".to_owned()),
        "t b" => Ok("Usage: t b\n\nOptions:\n      --json  As JSON\n\nA last remark".to_owned()),
        other => anyhow::bail!("{other} is not a command"),
    };
    let text = cli::render_with("t", &help).unwrap();
    assert_eq!(text.matches("As JSON").count(), 1, "{text}");
    assert_has_lines(&text, &["Every command has these options, which are shown only above: `--json`."]);
    assert!(text.contains("## t a\n\n```text\nOptions:\n      --out\n          A file\n```"), "{text}");
    assert!(text.contains("## t b\n\n```text\nUsage: t b\n\nA last remark\n```"), "{text}");
}

#[test]
fn the_grpc_reference_has_comments_streams_and_field_types() {
    let contract = "syntax = \"proto3\"; package tally.v1; service S {\n// Reads <a> |\n// `<b>`.\n\
        rpc Get(M) returns (stream M); } enum E { ZERO = 0; }\n\
        message M { repeated E list = 1; optional uint32 count = 2; oneof one { bytes raw = 3; } }";
    let root = folder(&[("a.proto", contract)]);
    let mut compiler = protox::Compiler::new([root.path()]).unwrap();
    compiler.include_source_info(true).open_file("a.proto").unwrap();
    let lines = [
        "| `Get` | [M](#m) → stream [M](#m) | Reads &lt;a> \\| `<b>`. |",
        "| `list` | 1 | repeated [E](#e) |  |",
        "| `count` | 2 | optional uint32 |  |",
        "| `raw` | 3 | bytes, in oneof `one` |  |",
        "| `ZERO` | 0 |  |",
    ];
    assert_has_lines(&grpc::render(&compiler.descriptor_pool()), &lines);
}

#[test]
fn the_configuration_reference_follows_serde_attributes() {
    let source = "pub struct Config {\n/// The\n/// name.\npub name: String,\n#[serde(skip)]\npub hidden: u8,\n\
        #[serde(default, rename = \"sink\")]\npub sinks: Vec<Sink>,\npub ca: Option<PathBuf>,\n}\n\
        #[serde(default, deny_unknown_fields)]\npub struct Sink {\npub url: String,\n}";
    let text = configuration::render(source).unwrap();
    assert_has_lines(&text, &["| `name` | yes | The name. |", "| `[[sink]]` | no |  |", "| `ca` | no |  |"]);
    assert_has_lines(&text, &["### `[[sink]]`", "| `url` | no |  |"]);
    assert!(!text.contains("hidden"));
}

#[test]
fn the_error_reference_joins_reasons_with_exit_codes() {
    let source = "reasons! {\n/// Comment.\nNo = \"NO\", PermissionDenied, \"No, never.\";\n}";
    let text = errors::render(source, r#"{"NO": ["denied", false]}"#).unwrap();
    assert_has_lines(&text, &["| `NO` | PermissionDenied | 3 | No, never. |"]);
    assert!(errors::render(source, "{}").is_err());
}

#[test]
fn the_metrics_reference_keeps_written_descriptions() {
    let source = "table! {\nA = seconds(\"a\", &[\"x\", \"y\"], \"Help.\");\nB = gauge(\"b\", &[], \"New.\");\n}";
    let text = metrics::render(source, "| `a` | gauge |  | Written. |\n| `gone` | gauge |  | Old. |").unwrap();
    assert_has_lines(&text, &["| `a` | histogram | `x`, `y` | Written. |", "| `b` | gauge |  | New. |"]);
    assert!(!text.contains("gone"));
    assert_eq!(metrics::render(source, &text).unwrap(), text);
}

#[test]
fn the_event_reference_has_inherited_and_nested_fields() {
    let schema = r##"{"$defs": {"key.made": {"$ref": "#/$defs/common", "required": ["a"], "properties":
        {"a": {"type": "object", "description": "Text.", "properties": {"b": {"items": {"enum": [1, 2]}}}}}}}}"##;
    let text = events::render(schema).unwrap();
    assert_has_lines(&text, &["### key.made", "Includes the fields of [common](#common)."]);
    assert_has_lines(&text, &["| `a` | object | yes | Text. |", "| `a.b` | array of `1`, `2` | no |  |"]);
}

#[test]
fn a_declaration_that_cannot_be_read_is_an_error() {
    assert!(metrics::render("", "").is_err());
    assert!(metrics::render("table! {\nA = gauge(\n}", "").is_err());
    assert!(errors::render("reasons! {\nNo = \"NO\",\n}", "{}").is_err());
    assert!(configuration::render("pub struct Config {\npub name:\nString,\n}").is_err());
}
