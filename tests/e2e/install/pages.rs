//! Runs the `sh` blocks that install a cluster without the package, destroys a node, and runs those that replace it.
//!
//! A block that begins with `# Shown for A. Repeat for B and C.` runs once for each name. The test substitutes paths,
//! addresses, and the values that people read to each other. Unless `TALLY_FULL_PROCEDURES` is set, it saves minutes by
//! using development mode and an Ed25519 key, and by only parsing the arguments of the drills.

use super::Site;
use crate::harness::wait::wait_blocking;
use crate::harness::{ports, programs};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{File, create_dir_all, read_to_string, remove_dir_all};
use std::process::{Command, Stdio};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_node::timings::TEST_TIMINGS;

const PAGE: &str = include_str!("../../../docs/reference/setup-commands.md");
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
const CARD: &str = "4111111111111111";

/// The code blocks of a page that are in this language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    page.split(&format!("```{language}\n")).skip(1).map(|rest| rest.split_once("```").unwrap().0).collect()
}

fn commands(page: &str) -> Vec<String> {
    let mut text = String::new();
    for block in blocks(page, "sh") {
        let Some((names, body)) = block.strip_prefix("# Shown for ").and_then(|rest| rest.split_once(".\n")) else {
            text += block;
            continue;
        };
        let (shown, others) = names.split_once(". Repeat for ").unwrap();
        text.extend([shown].into_iter().chain(others.split(" and ")).map(|name| body.replace(shown, name)));
    }
    text.replace("\\\n", "").lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

/// The part of a command that says what it does, such as `policy sign`, `grant` or `--restore`.
fn action(command: &str) -> String {
    match command.split_whitespace().collect::<Vec<_>>()[..] {
        ["tally", group, name, ..] => format!("{group} {name}"),
        ["tally-recover", name, ..] | ["tallyd", "--config", _, name, ..] => name.into(),
        ["tallyd", "--config", _] => "start".into(),
        _ => String::new(),
    }
}

fn word_after(text: &str, label: &str) -> String {
    text.split_once(label).unwrap().1.split_whitespace().next().unwrap().into()
}

struct Reader {
    site: Site,
    /// Production mode needs the backups on another file system.
    backups: tempfile::TempDir,
    is_full: bool,
    /// The text that replaces each placeholder.
    values: BTreeMap<String, String>,
    /// The actions of the commands that were printed as next steps.
    announced: Vec<String>,
}

impl Reader {
    fn new() -> Self {
        let is_full = std::env::var_os("TALLY_FULL_PROCEDURES").is_some();
        let site = Site { dir: tempfile::tempdir().unwrap(), nodes: Vec::new() };
        let backups = if is_full { tempfile::tempdir_in("/dev/shm") } else { tempfile::tempdir() }.unwrap();
        let mut values = BTreeMap::new();
        for (node, medium) in NODES.into_iter().zip(["a", "b", "c"]) {
            create_dir_all(backups.path().join(node)).unwrap();
            create_dir_all(site.path("media").join(medium)).unwrap();
            values.insert(format!("{node}.example:7101"), format!("127.0.0.1:{}", ports::free()));
            values.insert(format!("{node}.example "), "127.0.0.1 ".into());
        }
        values.insert("/media/".into(), "media/".into());
        values.insert("/usr/lib/vendor/libpkcs11.so".into(), SoftHsmToken::module().unwrap().display().to_string());
        if !is_full {
            let shortcuts = [("ecdsa-secp256k1", "ed25519"), (" keygen", " keygen --development")];
            values.extend(shortcuts.map(|(from, to)| (from.into(), to.into())));
        }
        Self { site, backups, is_full, values, announced: Vec::new() }
    }

    fn shell(&self, line: &str) -> Command {
        let path = format!("{}:{}", tally_checkout::programs().display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(&self.site.dir).stdin(Stdio::null());
        shell.env("PATH", path).env("TALLY_PROFILE", "ops/profile.toml").env(TEST_TIMINGS, "1");
        shell.envs(programs::digest_env());
        shell
    }

    fn expect(&self, line: &str, succeeds: bool) -> String {
        let output = self.shell(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        println!("$ {line}\n{text}");
        assert_eq!(output.status.success(), succeeds, "in {}: {line}", self.site.dir.path().display());
        text
    }

    fn status_until(&self, holds: impl Fn(&[Value]) -> bool) {
        wait_blocking("the nodes have the expected status", || {
            let output = self.shell("tally node status --json").output().unwrap();
            let status: Value = serde_json::from_slice(&output.stdout).unwrap();
            holds(status["nodes"].as_array()?).then_some(())
        });
    }

    /// Runs a command of a page, and notes the next steps that it prints.
    fn follow(&mut self, command: &str) {
        let action = action(command);
        let is_a_beginning = ["keygen", "node init", "client init", "keyfile new"].contains(&action.as_str());
        assert!(is_a_beginning || self.announced.contains(&action), "no command has announced `{command}`");
        let line = self.values.iter().fold(command.to_owned(), |line, (from, to)| line.replace(from, to));
        let line = line.replace("/mnt/backup", self.backups.path().to_str().unwrap());
        let node = NODES.into_iter().find(|node| command.contains(node)).unwrap_or_default();
        let output = match action.as_str() {
            "start" => return drop(self.start(&line, node, "")),
            "policy show" | "recovery prune" => return drop(self.expect(&line, true)),
            "node status" => return self.status_until(|all| all.iter().all(|node| is_synced_with(node, 2))),
            "recovery status" => return self.site.until(line.trim_start_matches("tally "), |_| true),
            "drill" if !self.is_full => {
                self.expect(&format!("{line} --help"), true);
                return self.announced.push("recovery status".into());
            }
            "node join" if line.ends_with("--start") => self.start(&line, node, "tally key create"),
            "keygen" => self.type_paper_copies(&line, node),
            "node init" => self.init(&line, node),
            _ => self.expect(&line, true),
        };
        let (result, steps) = output.split_once("\nNext (").unwrap_or_else(|| panic!("`{line}` prints no next step"));
        self.announced.extend(steps.lines().map(self::action));
        let (placeholder, label) = match action.as_str() {
            "policy sign" => ("DIGEST", "bundle "),
            "--restore-request" => ("REQUEST_ID", "request "),
            "node init" => ("node-3=IDENTITY,TLS_SPKI_SHA256", "--accept-node "),
            "policy enrol" => {
                self.site.edit("policy/policy.cedar", |text| text + blocks(PAGE, "cedar")[0]);
                return self.site.edit("policy/assets.toml", |text| text + blocks(PAGE, "toml")[0]);
            }
            "key create" | "key refresh" | "drill" => return self.wait_for_backups(),
            _ => return,
        };
        self.values.insert(placeholder.into(), word_after(result, label));
    }

    /// Waits until every backup is written, and every old one may be destroyed. People take longer than that.
    fn wait_for_backups(&self) {
        wait_blocking("the backups are complete", || {
            let output = self.shell("tally recovery status").output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            let is_backed_up = |line: &&str| line.contains("hot, epoch") && line.contains(": backed up");
            let is_complete = text.lines().filter(is_backed_up).count() == 3 && !text.contains("must be kept");
            (output.status.success() && is_complete).then_some(())
        });
    }

    /// `script` gives the command a terminal. The public file is written after the recovery shares.
    fn type_paper_copies(&self, line: &str, node: &str) -> String {
        let wait = format!("until [ -e {node}-recovery.pem ] || [ -e failed ]; do sleep 0.1; done");
        let terminal = format!("script -qec '{line} || ! touch failed' /dev/null");
        self.expect(&format!("({wait}; tail -qn1 media/*/{node}.txt) | {terminal}"), true)
    }

    fn init(&self, line: &str, node: &str) -> String {
        SoftHsmToken::create(&self.site.path(&format!("{node}-hsm")), "tally").unwrap();
        let hsm = format!("--pin-file {node}-hsm/pin --env SOFTHSM2_CONF={node}-hsm/softhsm2.conf");
        let line = line.replace("--pin-file pin", &hsm);
        let share = read_to_string(self.site.path(&format!("media/a/{node}.txt"))).unwrap();
        let id = word_after(&share, "# Recovery key ");
        // The name of a key's file has only the first 8 digits of its ID.
        let refused = self.expect(&line.replace("RECOVERY_KEY_ID", &format!("{id:0<64.8}")), false);
        assert!(refused.contains("may have been substituted") && !self.site.path(node).exists());
        let output = self.expect(&line.replace("RECOVERY_KEY_ID", &id), true);
        if !self.is_full {
            self.site.edit(&format!("{node}/node.toml"), |text| format!("mode = \"development\"\n{text}"));
        }
        output
    }

    /// Returns the node's output once it contains `phrase`.
    fn start(&mut self, line: &str, node: &str, phrase: &str) -> String {
        let log = self.site.path(&format!("{node}.log"));
        let child = self.shell(&format!("exec {line}")).stderr(File::create(&log).unwrap()).spawn().unwrap();
        self.site.nodes.push(child);
        wait_blocking(line, || {
            let has_exited = self.site.nodes.last_mut().unwrap().try_wait().unwrap().is_some();
            let text = read_to_string(&log).unwrap();
            assert!(!has_exited, "{line}: {text}");
            text.contains(phrase).then_some(text)
        })
    }
}

/// Whether a node has finished its state sync, and reaches exactly `count` peers.
fn is_synced_with(node: &Value, count: usize) -> bool {
    let peers = node["peers"].as_array().into_iter().flatten();
    node["learning"].is_null() && peers.filter(|peer| peer["reachable"] == true).count() == count
}

#[test]
fn the_pages_own_commands_install_a_cluster_and_replace_a_lost_node() {
    let mut reader = Reader::new();
    let (install, replace) = PAGE.split_once("## Replace a node").unwrap();
    let install = commands(install);
    assert!(PAGE.contains(&format!("takes {} commands", install.len())), "there are {}", install.len());
    install.iter().for_each(|command| reader.follow(command));
    reader.site.until("node status", |_| true);

    let payouts = "tally --profile payouts/profile.toml";
    let public_key = reader.site.tally("key show hot")["public_key"].as_str().unwrap().to_owned();
    reader.site.tally("wrap create vault --home node-3");
    reader.site.tally("domain create cards --home node-3 --mode hybrid");
    let stored = reader.expect(&format!("echo {CARD} | {payouts} --json token create --domain cards"), true);
    let token = serde_json::from_str::<Value>(&stored).unwrap()["token"].as_str().unwrap().to_owned();
    reader.expect(&format!("printf 'a data key' | {payouts} wrap wrap vault --in - --out wrapped"), true);
    // A new KEK is backed up before the response, together with all earlier changes.
    reader.site.tally("wrap create second --home node-3");

    reader.site.nodes[2].kill().unwrap();
    reader.site.nodes[2].wait().unwrap();
    ["node-3", "node-3-hsm"].iter().for_each(|dir| remove_dir_all(reader.site.path(dir)).unwrap());
    std::fs::remove_file(reader.site.path("node-3-recovery.pem")).unwrap();
    reader.status_until(|all| all[..2].iter().all(|node| is_synced_with(node, 1)));
    reader.announced.clear();
    commands(replace).iter().for_each(|command| reader.follow(command));

    reader.site.until("node status", |_| true);
    assert_eq!(reader.site.tally("key show hot")["public_key"], public_key);
    let reveal = format!("{payouts} token reveal {token} --domain cards --purpose refund --full");
    assert!(reader.expect(&reveal, true).contains(CARD));
    reader.expect(&format!("{payouts} wrap unwrap vault --in wrapped --plaintext-out unwrapped"), true);
    assert_eq!(read_to_string(reader.site.path("unwrapped")).unwrap(), "a data key");
}
