//! Runs the tutorials of `docs/start` in order on one development cluster, and compares the output with the pages.
//!
//! In a `console` block, `$ ` starts a command and the lines below it are its output. Within a line, `...` matches any
//! text. A line of only `...` matches any number of lines.

mod exchange;
mod risk;
mod services;
mod shop;

use crate::harness::programs;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

const PAGES: [&str; 4] = [
    include_str!("../../docs/start/first-signature.md"),
    include_str!("../../docs/start/first-policy.md"),
    include_str!("tutorials/exchange_samples.txt"),
    include_str!("../../docs/start/first-card-token.md"),
];
const WILDCARD: &str = "...";

/// The commands that run until they are stopped.
const SERVERS: [&str; 5] =
    ["tally dev up ", "tally dev receiver", "tally dev shop", "tally agent ", "python3 own_shop.py "];

/// The commands of a page, each with its expected output.
fn steps(page: &str) -> Vec<(&str, Vec<&str>)> {
    let blocks = page.split("```console\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let mut steps = Vec::new();
    for line in blocks.flat_map(str::lines) {
        match line.strip_prefix("$ ") {
            Some(command) => steps.push((command, Vec::new())),
            None => steps.last_mut().unwrap().1.push(line),
        }
    }
    assert!(!steps.is_empty(), "a tutorial has no commands");
    steps
}

fn line_matches(expected: &str, actual: &str) -> bool {
    let Some((start, rest)) = expected.split_once(WILDCARD) else { return expected == actual };
    let Some(tail) = actual.strip_prefix(start) else { return false };
    (0..=tail.len()).filter_map(|skipped| tail.get(skipped..)).any(|tail| line_matches(rest, tail))
}

fn output_matches(expected: &[&str], actual: &[&str]) -> bool {
    match expected {
        [] => actual.is_empty(),
        [first, rest @ ..] if first.trim() == WILDCARD => {
            (0..=actual.len()).any(|skipped| output_matches(rest, &actual[skipped..]))
        }
        [first, rest @ ..] => {
            actual.first().is_some_and(|line| line_matches(first, line)) && output_matches(rest, &actual[1..])
        }
    }
}

/// The reader's working directory, and the commands that run in their other terminals.
struct Terminal {
    dir: tempfile::TempDir,
    servers: Vec<Child>,
}

impl Terminal {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        File::create(dir.path().join("variables")).unwrap();
        Self { dir, servers: Vec::new() }
    }

    /// Each command has its own shell. The file `variables` carries variables from one shell to the next.
    /// The command runs in `$SUBDIRECTORY`, if that is set.
    fn shell(&self, command: &str) -> Command {
        let programs = tally_checkout::programs();
        let mut shell = Command::new("sh");
        // The inherited environment may hold secrets, so it stays out of the file.
        let load = "top=$PWD; inherited=$(export -p); set -a; . ./variables; cd $top/$SUBDIRECTORY";
        let save = r#"export -p | grep -vxF "$inherited" > "$top/variables""#;
        shell.arg("-c").arg(format!("exec 2>&1; {load}\n{command}\n{save}"));
        shell
            .env_remove("TALLY_PROFILE")
            .env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
        shell.envs(programs::digest_env());
        // The test timings keep a busy machine from looking like a failed node.
        shell.env("TALLY_TEST_TIMINGS", "1").current_dir(&self.dir).stdin(Stdio::null());
        shell
    }

    fn run(&self, command: &str) -> String {
        String::from_utf8(self.shell(command).output().unwrap().stdout).unwrap()
    }

    /// Returns the first lines that a server prints. It prints them when it is ready.
    fn start(&mut self, command: &str, lines: usize) -> String {
        self.servers.push(self.shell(&format!("exec {command}")).stdout(Stdio::piped()).spawn().unwrap());
        let output = BufReader::new(self.servers.last_mut().unwrap().stdout.as_mut().unwrap());
        output.lines().take(lines).map(|line| line.unwrap() + "\n").collect()
    }

    fn stop_all(&mut self) {
        while let Some(mut server) = self.servers.pop() {
            // On SIGTERM, `tally dev up` stops its nodes. `Child::kill` sends SIGKILL.
            self.run(&format!("kill {}", server.id()));
            let _ = server.wait();
        }
    }

    fn follow(&mut self, page: &str) {
        for (command, expected) in steps(page) {
            self.step(command, &expected);
        }
    }

    /// Runs one command of a page, and returns its output.
    fn step(&mut self, command: &str, expected: &[&str]) -> String {
        let is_server = SERVERS.iter().any(|server| command.starts_with(server));
        let output = if is_server { self.start(command, expected.len()) } else { self.run(command) };
        assert!(
            output_matches(expected, &output.lines().map(str::trim_end).collect::<Vec<_>>()),
            "in {}:\n$ {command}\n{output}\nThe tutorial shows:\n{}",
            self.dir.path().display(),
            expected.join("\n")
        );
        output
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // A failed test keeps the nodes' logs.
        self.dir.disable_cleanup(std::thread::panicking());
        self.stop_all();
    }
}

#[test]
fn the_tutorials_print_what_their_pages_show() {
    let mut terminal = Terminal::new();
    PAGES.into_iter().for_each(|page| terminal.follow(page));
}

#[test]
fn the_readme_prints_what_it_shows() {
    Terminal::new().follow(include_str!("../../README.md"));
}

#[test]
fn only_the_masked_parts_of_the_output_may_differ() {
    let expected = ["id ... ok", "  ...", "end"];
    assert!(output_matches(&expected, &["id 7 ok", "end"]));
    assert!(output_matches(&expected, &["id 7 ok", "a", "b", "end"]));
    for wrong in [&["id 7 failed", "end"][..], &["id 7 ok"], &["id 7 ok", "end", "error"], &[]] {
        assert!(!output_matches(&expected, wrong), "{wrong:?}");
    }
}
