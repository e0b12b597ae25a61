//! A `tally` command line. The same line is run on a development cluster, and printed for other people in production.

use super::session::Session;
use clap::Parser as _;
use std::fmt;
use std::path::PathBuf;
use tally_client::Exit;
use tally_domain::next_step::shell_quote;

/// The program's name and its arguments. No shell ever reads them.
pub struct Line(Vec<PathBuf>);

impl Line {
    /// Starts a line with these words. Paths and free text go through [`Self::arg`].
    pub fn new(words: &str) -> Self {
        Self(["tally"].into_iter().chain(words.split(' ')).map(PathBuf::from).collect())
    }

    pub fn arg(mut self, value: impl Into<PathBuf>) -> Self {
        self.0.push(value.into());
        self
    }

    pub fn option(self, name: &str, value: impl Into<PathBuf>) -> Self {
        self.arg(name).arg(value)
    }

    /// Runs the command in this process, with the caller's profile, and discards its output.
    pub(super) async fn exit(&self, session: &Session<'_>) -> anyhow::Result<Exit> {
        let command = crate::Args::try_parse_from(&self.0)?.command;
        Ok(Box::pin(crate::run(command, session.profile, session.out)).await?.exit())
    }

    /// As [`Self::exit`], for a command that must succeed.
    pub(super) async fn run(&self, session: &Session<'_>) -> anyhow::Result<()> {
        anyhow::ensure!(self.exit(session).await? == Exit::Done, "this step failed; run it to see why: {self}");
        Ok(())
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|word| shell_quote(word)).collect::<Vec<_>>().join(" "))
    }
}
