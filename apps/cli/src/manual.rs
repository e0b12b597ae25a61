//! Shell completions and man pages, generated from the definitions that parse the arguments.

use anyhow::Context as _;
use clap::{Command, CommandFactory as _};
use clap_complete::Shell;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_cli_support::output::CommandOutput;

/// `tally completion SHELL`
#[derive(Debug, clap::Args)]
pub struct Completion {
    /// The shell to print the script for.
    ///
    /// For bash, install it with `tally completion bash > ~/.local/share/bash-completion/completions/tally`.
    shell: Shell,
}

/// `tally man DIR`
#[derive(Debug, clap::Args)]
pub struct Man {
    /// The output directory. It receives `tally.1` and one page for each command.
    dir: PathBuf,
}

impl Completion {
    pub fn run(&self) -> CommandOutput {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut crate::Args::command(), "tally", &mut script);
        let script = String::from_utf8_lossy(&script).into_owned();
        let document = json!({ "shell": self.shell.to_string(), "script": script });
        CommandOutput::success(script, document)
    }
}

impl Man {
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        std::fs::create_dir_all(&self.dir).with_context(|| format!("cannot create {}", self.dir.display()))?;
        let mut command = crate::Args::command();
        command.build();
        let mut pages = Vec::new();
        write_pages(&command, &self.dir, &mut pages)?;
        Ok(CommandOutput::success(
            format!("{} pages in {}", pages.len(), self.dir.display()),
            json!({ "pages": pages }),
        ))
    }
}

fn write_pages(command: &Command, dir: &Path, pages: &mut Vec<String>) -> anyhow::Result<()> {
    let file = format!("{}.1", command.get_display_name().unwrap_or(command.get_name()));
    let path = dir.join(&file);
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).render(&mut page).context("cannot write a manual page")?;
    std::fs::write(&path, page).with_context(|| format!("cannot write {}", path.display()))?;
    pages.push(file);
    let mut commands = command.get_subcommands().filter(|sub| sub.get_name() != "help" && !sub.is_hide_set());
    commands.try_for_each(|sub| write_pages(sub, dir, pages))
}

#[cfg(test)]
mod arguments;

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt::Write as _;
    use tally_client::Exit;
    use tally_domain::Reason;

    #[test]
    fn command_lines_of_every_release_are_still_valid() {
        arguments::hold(crate::Args::command(), "tally.arguments");
    }

    #[test]
    fn aliases_parse_like_the_primary_names() {
        let init = "node init d --cluster c --name n --address 127.0.0.1:1 --module m --serial 1 --pin-file p";
        let doctor = "hsm doctor --module m --pin-file p";
        for (line, name, alias) in [
            (format!("{doctor} --hsm-label t --timeout 9"), "--timeout", "--patience"),
            (format!("{doctor} --hsm-label t"), "--hsm-label", "--token"),
            (format!("{init} --hsm-label t"), "--hsm-label", "--token"),
            (format!("{init} --hsm-label t --hsm-profile f"), "--hsm-profile", "--token-profile"),
            ("domain create cards --lifetime 30d".into(), "--lifetime", "--life"),
            ("sign hot --evm-tx f --risk-provider c".into(), "--risk-provider", "--source"),
            ("risk-provider sign risk --key k --model demo-1 --score 1".into(), "risk-provider", "source"),
            ("node enrolment d --address 127.0.0.1:1".into(), "enrolment", "card"),
            ("client enrolment d".into(), "enrolment", "card"),
        ] {
            let parse = |line: &str| crate::Args::command().no_binary_name(true).try_get_matches_from(line.split(' '));
            assert_eq!(parse(&line).unwrap(), parse(&line.replace(name, alias)).unwrap(), "{line}");
        }
    }

    /// The error reasons whose gRPC codes were wrong in 0.1.0 (`google/rpc/code.proto`). Clients do not retry after
    /// `FAILED_PRECONDITION`, and treat `DATA_LOSS` as corruption.
    const CORRECTED: [&str; 3] =
        ["BUNDLE_MISMATCH FailedPrecondition 5", "STALE_INCARNATION FailedPrecondition 5", "BLOB_TAMPERED DataLoss 1"];

    /// Scripts depend on the exit code, and programs on the reason.
    #[test]
    fn reasons_and_their_exit_codes_are_those_of_every_release() {
        let mut current = String::new();
        for reason in Reason::ALL {
            writeln!(current, "{} {:?} {}", reason.as_str(), reason.class(), Exit::of(*reason).code()).unwrap();
        }
        for (version, released) in arguments::recorded("reasons", &current) {
            let is_removed = |line: &&str| !current.lines().any(|now| now == *line) && !CORRECTED.contains(line);
            let removed: Vec<_> = released.lines().filter(is_removed).collect();
            assert!(
                released.lines().count() > 50 && removed.is_empty(),
                "{version}, see docs/reference/compatibility.md: {removed:#?}"
            );
        }
    }
}
