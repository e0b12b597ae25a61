//! The command-line reference: the `--help` text of a program and of each of its commands.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::link;

/// Renders the help of the program `name` in the folder `programs`.
pub fn render(programs: &Path, name: &str) -> anyhow::Result<String> {
    render_with(name, &|command| {
        let program = programs.join(name);
        // Help shows the values of environment variables, which must not reach the page.
        let output = Command::new(&program).args(command.split(' ').skip(1)).arg("--help").env_clear().output();
        let output = output.with_context(|| format!("cannot start {}", program.display()))?;
        ensure!(output.status.success(), "`{command} --help` failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    })
}

/// Renders a command, such as `tally key`, and its subcommands. `fetch_help` returns the help text of a command.
pub fn render_with(command: &str, fetch_help: &dyn Fn(&str) -> anyhow::Result<String>) -> anyhow::Result<String> {
    let help = fetch_help(command)?;
    let lines: Vec<_> = help.trim().lines().map(str::trim_end).collect();
    let mut text = format!("```text\n{}\n```\n\n", lines.join("\n"));
    let listed = lines.iter().skip_while(|line| **line != "Commands:").take_while(|line| !line.is_empty());
    // A line that continues a description is indented further, and gives an empty name.
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let children: Vec<_> =
        names.filter(|name| !["", "help"].contains(name)).map(|name| format!("{command} {name}")).collect();
    if !children.is_empty() {
        text += &format!("Commands: {}.\n\n", children.iter().map(|child| link(child)).collect::<Vec<_>>().join(", "));
    }
    for child in children {
        text += &format!("{} {child}\n\n{}", "#".repeat(child.split(' ').count()), render_with(&child, fetch_help)?);
    }
    Ok(text)
}
