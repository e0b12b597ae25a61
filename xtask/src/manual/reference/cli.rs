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

/// Renders a program and its commands. `fetch_help` returns the help text of a command, such as `tally key`.
pub fn render_with(program: &str, fetch_help: &dyn Fn(&str) -> anyhow::Result<String>) -> anyhow::Result<String> {
    let top = Help::fetch(program, fetch_help)?;
    let commands = top.descendants(fetch_help)?;

    let mut global: Vec<_> = top.options.iter().map(|option| without_layout(option)).collect();
    global.retain(|option| commands.iter().all(|help| help.options.iter().any(|own| without_layout(own) == *option)));

    let mut text = top.render(&[]);
    if !commands.is_empty() && !global.is_empty() {
        let names = global.iter().filter_map(|option| option.split(' ').find(|word| word.starts_with("--")));
        let names: Vec<_> = names.map(|name| format!("`{name}`")).collect();
        text += &format!("Every command has these options, which are shown only above: {}.\n\n", names.join(", "));
    }
    for help in &commands {
        let level = help.command.split(' ').count();
        text += &format!("{} {}\n\n{}", "#".repeat(level), help.command, help.render(&global));
    }
    Ok(text)
}

/// The help text of one command, divided at its list of options.
struct Help {
    command: String,
    before_options: String,
    /// The lines of each option, including the empty ones that follow it.
    options: Vec<String>,
    after_options: String,
}

impl Help {
    fn fetch(command: &str, fetch_help: &dyn Fn(&str) -> anyhow::Result<String>) -> anyhow::Result<Self> {
        let text = fetch_help(command)?;
        let mut lines = text.trim().lines().map(str::trim_end).peekable();
        let before: Vec<_> = lines.by_ref().take_while(|line| *line != "Options:").collect();

        let mut options: Vec<String> = Vec::new();
        while let Some(line) = lines.next_if(|line| line.is_empty() || line.starts_with(' ')) {
            // A description can also start with a hyphen, but it is indented further.
            let starts_option = line.starts_with("  -") || line.starts_with("      --");
            match options.last_mut() {
                Some(option) if !starts_option => *option += &format!("{line}\n"),
                _ => options.push(format!("{line}\n")),
            }
        }

        let after: Vec<_> = lines.collect();
        Ok(Self {
            command: command.to_owned(),
            before_options: before.join("\n"),
            options,
            after_options: after.join("\n"),
        })
    }

    /// The whole names of the direct subcommands.
    fn children(&self) -> Vec<String> {
        let lines = self.before_options.lines();
        let listed = lines.skip_while(|line| *line != "Commands:").take_while(|line| !line.is_empty());
        // A line that continues a description is indented further, and gives an empty name.
        let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        names.filter(|name| !["", "help"].contains(name)).map(|name| format!("{} {name}", self.command)).collect()
    }

    /// All commands below this one, each followed by its own subcommands.
    fn descendants(&self, fetch_help: &dyn Fn(&str) -> anyhow::Result<String>) -> anyhow::Result<Vec<Self>> {
        let mut all = Vec::new();
        for child in self.children() {
            let help = Self::fetch(&child, fetch_help)?;
            let below = help.descendants(fetch_help)?;
            all.push(help);
            all.extend(below);
        }
        Ok(all)
    }

    /// The help text without the `omitted` options, followed by links to the subcommands.
    fn render(&self, omitted: &[String]) -> String {
        let kept = self.options.iter().filter(|option| !omitted.contains(&without_layout(option)));
        let mut options: String = kept.map(String::as_str).collect();
        if !options.is_empty() {
            options.insert_str(0, "Options:\n");
        }

        let parts = [&self.before_options, &options, &self.after_options];
        let parts: Vec<_> = parts.into_iter().map(|part| part.trim_end()).filter(|part| !part.is_empty()).collect();
        let mut text = format!("```text\n{}\n```\n\n", parts.join("\n\n"));

        let links: Vec<_> = self.children().iter().map(|child| link(child)).collect();
        if !links.is_empty() {
            text += &format!("Commands: {}.\n\n", links.join(", "));
        }
        text
    }
}

/// An option's text in a form that is the same in clap's short and long layouts.
fn without_layout(option: &str) -> String {
    option.replace("(see a summary with '-h')", "").split_whitespace().collect::<Vec<_>>().join(" ")
}
