//! Each rule of `cargo xtask tidy` against a small tree that breaks it and one that does not.
#![allow(clippy::unwrap_used, clippy::panic, clippy::string_slice, reason = "tests fail loudly")]

use std::fs;

use tempfile::TempDir;
use xtask::tidy::{Finding, inspect};

const DOCS: &str = "//! Does: nothing. Does not: anything.\n";

/// A workspace on disk, thrown away at the end.
struct Fixture(TempDir);

impl Fixture {
    /// One crate for each folder, with `dependencies` as the rest of the manifest.
    fn new(crates: &[(&str, &str)]) -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        let members: Vec<String> = crates.iter().map(|(name, _)| format!("{name:?}")).collect();
        fixture.file("Cargo.toml", &format!("[workspace]\nresolver = \"3\"\nmembers = [{}]\n", members.join(", ")));
        for (name, rest) in crates {
            let package = format!("tally-{}", name.rsplit('/').next().unwrap());
            let manifest = format!("[package]\nname = \"{package}\"\nedition = \"2024\"\n\n{rest}");
            fixture.file(&format!("{name}/Cargo.toml"), &manifest);
            fixture.file(&format!("{name}/src/lib.rs"), DOCS);
        }
        fixture
    }

    fn file(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn findings(&self) -> Vec<Finding> {
        inspect(self.0.path()).unwrap()
    }

    /// `path:line: [rule]` of each finding.
    fn locations(&self) -> Vec<String> {
        let location = |finding: String| finding[..=finding.find(']').unwrap()].to_owned();
        self.findings().iter().map(|f| location(f.to_string())).collect()
    }
}

/// What `policy/src/rules.rs` with `source` in it breaks.
fn pure_source(source: &str) -> Vec<String> {
    let fixture = Fixture::new(&[("policy", "")]);
    fixture.file("policy/src/rules.rs", source);
    fixture.locations()
}

fn dependency(name: &str, dependencies: &str) -> Vec<String> {
    Fixture::new(&[(name, dependencies), ("domain", "")]).locations()
}

#[test]
fn dependencies_follow_the_layers_purity_and_the_restricted_crates() {
    for (from, to, is_allowed) in [
        ("tools/agent", "libs/domain", true),
        ("tools/agent", "tools/sender", true),
        ("libs/net", "tools/agent", false),
        ("cellar/wine", "libs/domain", false),
        ("libs/domain", "libs/net", false),
        ("apps/node", "node/store", true),
        ("apps/helper", "node/store", false),
        ("apps/helper", "support/search-index", true),
        ("apps/node", "support/search-index", false),
    ] {
        let name = to.rsplit('/').next().unwrap();
        let manifest = format!("[dependencies]\ntally-{name} = {{ path = \"../../{to}\" }}\n");
        let expected = Vec::from_iter((!is_allowed).then(|| format!("{from}/Cargo.toml:6: [layers]")));
        assert_eq!(Fixture::new(&[(from, &manifest), (to, "")]).locations(), expected, "{from} uses {to}");
    }
}

#[test]
fn a_dev_dependency_may_point_anywhere_and_a_build_dependency_may_not() {
    let section = |kind| format!("[{kind}]\ntally-store = {{ path = \"../node/store\" }}\ntokio = \"1\"\n");
    let dev = Fixture::new(&[("signer", &section("dev-dependencies")), ("node/store", "")]);
    assert!(dev.locations().is_empty());
    let build = Fixture::new(&[("signer", &section("build-dependencies")), ("node/store", "")]);
    assert_eq!(build.locations(), ["signer/Cargo.toml:6: [layers]", "signer/Cargo.toml:7: [layers]"]);
}

#[test]
fn a_crate_has_the_name_of_its_folder() {
    let fixture = Fixture::new(&[("libs/net", "")]);
    fixture.file("libs/net/Cargo.toml", "[package]\nname = \"tally-web\"\nedition = \"2024\"\n");
    assert_eq!(fixture.locations(), ["libs/net/Cargo.toml:1: [layers]"]);
}

#[test]
fn pure_crate_cannot_depend_on_an_impure_crate() {
    let impure = ["tokio", "tokio-util", "tonic", "cryptoki", "rusqlite", "rustls", "hyper-util", "getrandom"];
    for name in impure.into_iter().chain(["futures", "futures-executor", "rand"]) {
        let found = dependency("chains", &format!("[dependencies]\n{name} = \"1\"\n"));
        assert_eq!(found, ["chains/Cargo.toml:6: [layers]"], "{name}");
    }
    for name in ["futures-util", "futures-channel", "rand_core", "tracing", "tokens"] {
        let found = dependency("chains", &format!("[dependencies]\n{name} = \"1\"\n"));
        assert!(found.is_empty(), "{name}: {found:?}");
    }
}

#[test]
fn impure_dependency_is_detected_behind_a_rename_a_target_or_a_section() {
    let hidden = [
        ("[dependencies]\nclock = { package = \"tokio\", version = \"1\" }\n", 6),
        ("[target.'cfg(unix)'.dependencies]\ntokio = \"1\"\n", 6),
        ("[dependencies.tokio]\nversion = \"1\"\n", 5),
        ("[dependencies]\ntokio.version = \"1\"\n", 6),
        ("[dependencies]\ntokio = { version = \"1\", optional = true }\n", 6),
    ];
    for (manifest, line) in hidden {
        assert_eq!(dependency("mpc", manifest), [format!("mpc/Cargo.toml:{line}: [layers]")], "{manifest}");
    }
}

#[test]
fn pure_crate_cannot_use_system_randomness() {
    let rand = |features: &str| {
        let line = format!("rand = {{ version = \"0.10\", default-features = false, features = [{features}] }}");
        dependency("mpc", &format!("[dependencies]\n{line}\n")).len()
    };
    assert_eq!([rand(""), rand("\"chacha\""), rand("\"sys_rng\""), rand("\"thread_rng\"")], [0, 0, 1, 1]);
    let old = "[dependencies]\nold = { package = \"rand_core\", version = \"0.6\", features = [\"getrandom\"] }\n";
    assert_eq!(dependency("mpc", old), ["mpc/Cargo.toml:6: [layers]"]);
    assert!(dependency("store", old).is_empty());
}

#[test]
fn some_libraries_are_confined_to_certain_crates() {
    let owned = [("cryptoki", "hsm-adapter"), ("rusqlite", "store"), ("tonic", "node"), ("tonic-health", "node")];
    for (name, owner) in owned {
        let manifest = format!("[dependencies]\n{name} = \"1\"\n");
        assert!(dependency(owner, &manifest).is_empty(), "{name}");
        assert_eq!(dependency("xtask", &manifest), ["xtask/Cargo.toml:6: [layers]"], "{name}");
    }
    assert!(dependency("xtask", "[dependencies]\ntonic-prost-build = \"0.14\"\n").is_empty());
}

#[test]
fn pure_source_cannot_use_impure_apis() {
    let impure = [
        "fn f() { std::fs::read(\"\"); }",
        "use ::std::net;",
        "use std::{collections::BTreeMap, process};",
        "use std::{fs::{self, File}};",
        "use std :: env;",
        "use std::*;",
        "use std as s;",
        "fn f() { std::thread::spawn(|| 1); }",
        "use std::time::SystemTime;",
        "fn f() { let t = Instant::now(); }",
        "use rand_core::OsRng;",
        "use rand::rngs::SysRng;",
        "fn f() { rand::thread_rng(); }",
        "unsafe fn f() {}",
        "macro_rules! m { () => { std::env::var(\"\") } }",
        "#[cfg(not(test))]\nuse std::fs;",
    ];
    for source in impure {
        let line = source.lines().count();
        assert_eq!(pure_source(source), [format!("policy/src/rules.rs:{line}: [purity]")], "{source}");
    }
}

#[test]
fn pure_source_may_mention_impure_apis_without_using_them() {
    let pure = [
        "// std::fs\n/// SystemTime\n/* unsafe */ fn f() {}",
        "const A: &str = \"std::fs\"; const B: &str = r#\"unsafe\"#;",
        "use std::collections::{BTreeMap, BTreeSet}; use std::fmt::{self, env};",
        "fn f(environment: Env, net: u8, unsafe_looking: u8) {}",
        "#![forbid(unsafe_code)]",
        "fn f(now: Instant) -> Instant { now }",
        "#[cfg(test)]\nmod tests { use std::fs; fn f() { unsafe {} } }",
        "#[cfg(test)]\n#[allow(dead_code, reason = \"x\")]\npub(crate) fn f<A, B>(a: A, b: B) { std::fs::read(\"\"); }",
        "#[cfg(all(test, unix))]\nuse std::fs;",
        "struct S { #[cfg(test)] file: std::fs::File, other: u8 }",
    ];
    for source in pure {
        assert_eq!(pure_source(source), [""; 0], "{source}");
    }
}

#[test]
fn checking_resumes_after_a_test_item() {
    let after = ["#[cfg(test)]\nmod tests;", "#[cfg(test)]\nmod tests { fn f() {} }", "#[cfg(test)]\nuse a::b;"];
    for test_item in after {
        let source = format!("{test_item}\nuse std::fs;");
        assert_eq!(pure_source(&source), ["policy/src/rules.rs:3: [purity]"], "{source}");
    }
}

#[test]
fn tests_and_edge_crates_may_use_impure_apis() {
    let fixture = Fixture::new(&[("policy", ""), ("store", "")]);
    for path in ["policy/tests/a.rs", "policy/src/rules/tests.rs", "policy/src/tests/b.rs", "store/src/files.rs"] {
        fixture.file(path, "use std::fs;\n");
    }
    assert!(fixture.locations().is_empty());
}

#[test]
fn packed_bindings_are_refused() {
    assert_eq!(pure_source("\nlet (a, mut b) = (f(1), 2);"), ["policy/src/rules.rs:2: [bindings]"]);
    for allowed in ["let (a, b) = f();", "let (a, b) = (0..2).unzip();", "let (Ok(a), Ok(b)) = (a, b) else { return };"]
    {
        assert_eq!(pure_source(allowed), [""; 0], "{allowed}");
    }
}

#[test]
fn unfinished_code_markers_and_ignored_tests_are_refused() {
    let cases = [
        ("fn f() { todo!() }", 1),
        ("fn f() { unimplemented!(\"x\") }", 1),
        ("#[test]\n#[ignore]\nfn f() {}", 1),
        ("#[ignore = \"slow\"]\nfn f() {}", 1),
        ("#[cfg_attr(unix, ignore)]\nfn f() {}", 1),
        ("// TODO later", 1),
        ("/* a\n * FIXME(me): b */", 1),
        ("// TODO(#): c", 1),
        ("// TODO(#12): said in an issue", 0),
        ("const A: &str = \"TODO todo!()\";", 0),
        ("#[serde(ignore)]\nfn todo() {}", 0),
        ("/// ```\n/// f();\n/// ```\nfn f() {}", 0),
        ("/// ```text\n/// a -> b\n/// ```\nfn f() {}", 0),
    ];
    for (source, findings) in cases {
        let found = pure_source(source);
        assert_eq!(found.len(), findings, "{source}: {found:?}");
        assert!(found.iter().all(|place| place.ends_with("[habits]")));
    }
    assert_eq!(pure_source("/* a\n * FIXME b */"), ["policy/src/rules.rs:2: [habits]"]);
}

#[test]
fn a_module_is_not_called_mod() {
    let fixture = Fixture::new(&[("store", "")]);
    fixture.file("store/src/rows/mod.rs", "");
    assert_eq!(fixture.locations(), ["store/src/rows/mod.rs:1: [habits]"]);
}

#[test]
fn every_crate_root_needs_a_doc_comment() {
    let fixture = Fixture::new(&[("store", "")]);
    for root in ["store/src/lib.rs", "store/src/main.rs", "store/src/bin/tool.rs"] {
        for undocumented in
            ["", "pub fn f() {}\n", "// plain\n", "mod a {\n//! inner\n}\n", "#![allow(x)]\nfn f() {}\n"]
        {
            fixture.file(root, undocumented);
            assert_eq!(fixture.locations(), [format!("{root}:1: [habits]")], "{undocumented}");
        }
        fixture.file(root, &format!("#![forbid(unsafe_code)]\n{DOCS}pub fn f() {{}}\n"));
        assert!(fixture.locations().is_empty());
    }
}

#[test]
fn the_tree_of_this_project_can_be_read() {
    let root = tally_checkout::root();
    let findings = inspect(&root).unwrap();
    assert!(findings.iter().all(|f| root.join(&f.path).is_file() && f.line > 0));
}

#[test]
fn node_module_may_use_only_lower_layers() {
    let node = |path: &str, source: &str| {
        let fixture = Fixture::new(&[("node", "")]);
        fixture.file(&format!("node/src/{path}"), source);
        fixture.locations()
    };
    for allowed in [
        "use crate::pipeline::request::open;\n",
        "use crate::features::{bans, backup::{self, share},};\n",
        "pub(super) fn f() { super::bans::all() }\n",
    ] {
        assert_eq!(node("features/sign.rs", allowed), [""; 0], "{allowed}");
    }
    for upward in [
        "use crate::features::key::create;\n",
        "use crate::features::{bans::{a, b}, key as k};\n",
        "use crate::{clock, node::Node};\n",
        "use crate::features;\n",
        "use super::key;\n",
    ] {
        assert_eq!(node("features/sign.rs", upward), ["node/src/features/sign.rs:1: [folders]"], "{upward}");
    }
    assert_eq!(
        node("pipeline/request/open.rs", "\nuse crate::features::sign::lead;\n"),
        ["node/src/pipeline/request/open.rs:2: [folders]"]
    );
    assert_eq!(node("net/wire.rs", "fn f() { crate::state::now() }\n"), ["node/src/net/wire.rs:1: [folders]"]);
    assert_eq!(node("news.rs", ""), ["node/src/news.rs:1: [folders]"]);
    assert_eq!(node("features/news.rs", ""), ["node/src/features/news.rs:1: [folders]"]);
    assert_eq!(node("state.rs", "fn f() { node.store.commit(step) }\n"), ["node/src/state.rs:1: [door]"]);
    assert_eq!(node("state/disk.rs", "fn f() { node.store.commit(step) }\n"), [""; 0]);
}

#[test]
fn the_store_runs_statements_in_one_place() {
    let fixture = Fixture::new(&[("store", "")]);
    let source = "fn f(c: &Connection) {\n    c.execute(\"DELETE FROM log\", []);\n}\n";
    for allowed in ["store/src/sql.rs", "store/src/migrate.rs", "store/tests/a.rs"] {
        fixture.file(allowed, source);
    }
    assert_eq!(fixture.locations(), [""; 0]);
    fixture.file("store/src/vault/keys.rs", source);
    assert_eq!(fixture.locations(), ["store/src/vault/keys.rs:2: [statements]"]);
}

#[test]
fn a_document_names_only_paths_that_exist() {
    let named = |text: &str| {
        let fixture = Fixture::new(&[("store", ""), ("policy", "")]);
        fixture.file("docs/adr/0009-limits-are-lines.md", "");
        fixture.file("docs/map.md", &format!("# Map\n\n{text}\n"));
        fixture.locations().len()
    };
    let existing =
        ["`store/src/lib.rs`", "`store/src`", "`store/{src/lib.rs,Cargo.toml}`", "`store/*.toml`", "`docs/adr/0009`"];
    let no_path =
        ["store/src/gone.rs", "`m/0/7`", "`/metrics`", "`target/debug/tally`", "`policy/limits.toml`", "`a`/`b`"];
    for text in existing.into_iter().chain(no_path) {
        assert_eq!(named(text), 0, "{text}");
    }
    for text in ["`store/src/gone.rs`", "`policy/gone.rs`", "`store/{src,gone}`", "`store/*.txt`", "`docs/adr/0010`"] {
        assert_eq!(named(text), 1, "{text}");
    }
    let fixture = Fixture::new(&[("store", "")]);
    fixture.file("README.md", "\n`store/gone`\n");
    assert_eq!(fixture.locations(), ["README.md:2: [documents]"]);
}

#[test]
fn code_cites_only_requirements_that_have_a_row() {
    let fixture = Fixture::new(&[("store", "")]);
    fixture.file("docs/internals/requirements.md", "| S-3.4 | One digest. |\n");
    fixture
        .file("store/src/a.rs", "// (S-3.4).\nfn s_3_4_one_digest() {}\n// TLS-1.3, S-G4, \u{a7} S-x.1\nfn s_1() {}\n");
    assert_eq!(fixture.locations(), [""; 0]);
    fixture.file("store/src/a.rs", "/* a\n * S-3.40: b */\nfn s_9_1_nothing() {}\n");
    assert_eq!(fixture.locations(), ["store/src/a.rs:2: [documents]", "store/src/a.rs:3: [documents]"]);
}

#[test]
fn new_public_sdk_type_must_be_extensible() {
    let closed = [
        "pub struct A { pub a: Map<u8, u8>, #[doc(hidden)] pub b: fn(u8) -> u8, }",
        "pub struct B<T>(pub T, pub (u8, u8));",
        "pub struct C;",
        "pub enum D { One }",
        "pub struct OfDomain { pub a: u8 }",
        "pub use v1::{Old, Message};",
    ];
    let allowed = [
        "#[non_exhaustive] #[derive(Debug)] pub enum E { One }",
        "pub struct F { pub a: fn() -> u8, b: u8 }",
        "pub struct G { pub(crate) a: u8 }",
        "pub struct H(u8);",
        "pub(crate) enum I { One }",
        "pub struct Old { pub a: u8 }",
    ];
    let fixture = Fixture::new(&[("client", "")]);
    fixture.file("tests/compat/sdk/types.rs", "use tally_client::{Old};\nuse tally_domain::OfDomain;\n");
    fixture.file("client/src/answer.rs", &[allowed, closed].concat().join("\n"));
    let lines = (1..=closed.len()).map(|line| format!("client/src/answer.rs:{}: [sdk]", allowed.len() + line));
    assert_eq!(fixture.locations(), lines.collect::<Vec<_>>());
}

/// A workspace with the cluster test `cards::stored`, and with these names in the fast tier and in one group.
fn with_tiers(fast: &str, group: &str) -> Fixture {
    let fixture = Fixture::new(&[("policy", "[lib]\ntest = false\ndoctest = false\n")]);
    fixture.file("Cargo.toml", "[workspace]\nresolver = '3'\nmembers = ['policy', 'tests/e2e']\n");
    fixture.file("tests/e2e/Cargo.toml", "[package]\nname = 'tally-e2e'\n[[test]]\nname = 'e2e'\npath = 'main.rs'\n");
    fixture.file("tests/e2e/main.rs", "mod cards;\n");
    fixture.file("tests/e2e/cards.rs", "#[test]\nfn stored() {}\n");
    let tier = |name: &str| format!("{{ about = '', minutes = 1, tests.'tally-e2e::e2e' = [{name:?}] }}");
    fixture.file("tests/groups.toml", &format!("fast = {}\ngroup.one = {}\n", tier(fast), tier(group)));
    fixture
}

#[test]
fn every_test_is_in_exactly_one_tier() {
    assert!(with_tiers("cards::stored", "cards").locations().is_empty());
    assert_eq!(with_tiers("cards", "cards").locations(), ["tests/groups.toml:2: [tests]"]);
    assert_eq!(with_tiers("cards", "cards::renamed").locations(), ["tests/groups.toml:2: [tests]"]);
    let fixture = with_tiers("cards::stored", "cards");
    fixture.file("tests/e2e/cards_new.rs", "#[tokio::test]\nasync fn unlisted() {}\n");
    assert_eq!(fixture.locations(), ["tests/e2e/cards_new.rs:1: [tests]"]);
}

#[test]
fn a_tier_names_only_programs_tests_and_paths_that_exist() {
    let fixture = with_tiers("cards::stored", "cards");
    fixture.file("tests/e2e/keys.rs", "fn created() {}\n");
    for group in [
        r#"tests."tally-e2e::e2e" = ["keys::stored"]"#,
        r#"tests."tally-e2e::e3e" = ["keys"]"#,
        r#"tests = {}, paths = ["policy", "polcy"]"#,
    ] {
        let fast = "fast = { about = '', minutes = 1, tests.'tally-e2e::e2e' = ['cards'] }";
        fixture.file("tests/groups.toml", &format!("{fast}\ngroup.one = {{ about = '', minutes = 1, {group} }}\n"));
        assert_eq!(fixture.locations(), ["tests/groups.toml:2: [tests]"], "{group}");
    }
}

#[test]
fn a_target_is_tested_exactly_if_it_has_tests_and_no_path_is_compiled_in() {
    let fixture = with_tiers("cards::stored", "cards");
    for (source, location) in [
        ("#[test]\nfn hidden() {}", "policy/Cargo.toml:1: [tests]"),
        ("/// ```\n/// f();\n/// ```\nfn f() {}", "policy/Cargo.toml:1: [tests]"),
        ("\nconst ROOT: &str = env!(\"CARGO_MANIFEST_DIR\");", "policy/src/rules.rs:2: [tests]"),
    ] {
        fixture.file("policy/src/rules.rs", source);
        assert_eq!(fixture.locations(), [location], "{source}");
    }
    fixture.file("policy/src/rules.rs", "");
    fixture.file("policy/Cargo.toml", "[package]\nname = 'tally-policy'\n");
    assert_eq!(fixture.locations(), ["policy/Cargo.toml:1: [tests]"]);
}

#[test]
fn the_crates_and_listeners_of_tallyd_must_match_their_list() {
    let fixture = Fixture::new(&[("node", ""), ("libs/store", ""), ("agent", "")]);
    let manifest = "[package]\nname = 'tallyd'\n[dependencies]\ntally-store.path = '../libs/store'\n\
                    [dev-dependencies]\ntally-agent.path = '../agent'\n";
    fixture.file("node/Cargo.toml", manifest);
    let listener = "fn serve() { TcpListener::bind(config.listen); }\n";
    fixture.file("libs/store/src/port.rs", &format!("{listener}#[cfg(test)]\n{listener}"));
    fixture.file("agent/src/port.rs", listener);
    let list = "# A comment.\ncrate tallyd\ncrate tally-store\nlistener libs/store/src/port.rs bind(config.listen)\n";
    fixture.file("apps/node/surface.txt", list);
    assert!(fixture.locations().is_empty());

    fixture.file("libs/store/src/port.rs", &listener.repeat(2));
    fixture.file("apps/node/surface.txt", &list.replace("tally-store", "tally-agent"));
    let findings = fixture.findings();
    let problems: Vec<_> = findings.iter().map(|finding| finding.advice.split_once(':').unwrap().0).collect();
    let expected = [
        "tallyd has no `crate tally-agent`",
        "`listener libs/store/src/port.rs bind(config.listen)` is new in tallyd",
        "`crate tally-store` is new in tallyd",
    ];
    assert_eq!(problems, expected);
}

#[test]
fn editions_are_asked_for_rules_and_only_tests_select_them_by_number() {
    let in_product = |code: &str| pure_source(&format!("fn f() {{ {code} }}"));
    let in_test = |code: &str| pure_source(&format!("#[cfg(test)] fn f() {{ {code} }}"));
    let refused = ["policy/src/rules.rs:1: [editions]"];

    for comparison in [
        "edition >= Edition::Four",
        "edition == tally_domain::Edition::One",
        "Edition::Six < edition",
        "reported != Some(Edition::One.number())",
        "match edition { Edition::One => 1, _ => 2 }",
        "matches!(edition, Edition::One | Edition::Two)",
    ] {
        assert_eq!(in_product(comparison), refused, "{comparison}");
        assert_eq!(in_test(comparison), refused, "{comparison}");
    }
    for selection in ["let first = Edition::Four;", "decode(Edition::Two)", "bundle.edition().number() >= 4"] {
        assert_eq!(in_product(selection), refused, "{selection}");
        assert!(in_test(selection).is_empty(), "{selection}");
    }
    for allowed in ["edition.has(EditionRule::Tron)", "edition < Edition::NEWEST", "match it { _ => Edition::One }"] {
        assert!(in_product(allowed).is_empty(), "{allowed}");
    }
}

#[test]
fn the_users_pages_have_a_budget_of_words_and_the_reference_has_none() {
    let fixture = Fixture::new(&[("policy", "")]);
    for page in ["docs/operate/a.md", "docs/reference/a.md", "docs/internals/a.md", "docs/adr/a.md"] {
        fixture.file(page, &"word ".repeat(xtask::tidy::WORDS_MAX));
    }
    assert!(fixture.locations().is_empty());

    fixture.file("docs/new-folder/b.md", "word");
    assert_eq!(fixture.locations(), ["docs/SUMMARY.md:1: [words]"]);
}
