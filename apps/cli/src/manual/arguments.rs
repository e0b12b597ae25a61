//! Lists the command line properties that scripts rely on, and compares them with each release in `tests/compat/`.
//!
//! Each line has three tab-separated fields: command, argument (empty for the command itself) and property. `tallyd`
//! runs the same test on its own arguments. `TALLY_RECORD=1` writes the lines for the newest release.

use clap::{Arg, ArgAction, Command};
use std::collections::BTreeSet;

type Lines = BTreeSet<String>;

/// The recorded releases, oldest first.
const VERSIONS: &str = include_str!("../../../../tests/compat/versions");

/// Constraints on an invocation. Adding one can break valid invocations, but removing one cannot.
const REQUIRED: &str = "is needed";
const CONFLICTS_WITH: &str = "not with ";

fn lines(command: &Command, path: &str, into: &mut Lines) {
    into.insert(format!("{path}\t\tis there"));
    into.extend(command.get_all_aliases().map(|alias| format!("{path}\t\tis also {alias}")));
    for argument in command.get_arguments().filter(|a| !is_builtin(a)) {
        let not_with = command
            .get_arg_conflicts_with(argument)
            .into_iter()
            .map(|other| format!("{CONFLICTS_WITH}{}", name(other)));
        let facts = facts(argument).into_iter().chain(not_with);
        into.extend(facts.map(|fact| format!("{path}\t{}\t{fact}", name(argument))));
    }
    let groups = command.get_groups().filter(|group| group.is_required_set());
    into.extend(groups.map(|group| format!("{path}\tone of {}\t{REQUIRED}", group.get_id())));
    let commands = command.get_subcommands().filter(|sub| sub.get_name() != "help");
    commands.for_each(|sub| lines(sub, &format!("{path} {}", sub.get_name()), into));
}

/// Returns whether clap added the argument. A command's own `--version N` does not count.
fn is_builtin(argument: &Arg) -> bool {
    matches!(argument.get_action(), ArgAction::Help | ArgAction::HelpLong | ArgAction::HelpShort | ArgAction::Version)
}

fn name(argument: &Arg) -> String {
    let place = argument.get_index().map(|index| format!("<{index}>"));
    argument.get_long().map(|long| format!("--{long}")).or(place).unwrap_or_else(|| argument.get_id().to_string())
}

fn facts(argument: &Arg) -> Vec<String> {
    let values = argument.get_num_args().map_or_else(String::new, |n| n.to_string());
    let mut facts = vec![format!("{:?} of {values} values", argument.get_action())];
    facts.extend(argument.get_short().map(|short| format!("is also -{short}")));
    facts.extend(argument.get_all_aliases().into_iter().flatten().map(|alias| format!("is also --{alias}")));
    facts.extend(argument.get_env().map(|env| format!("may come from {}", env.display())));
    facts.extend(argument.get_default_values().iter().map(|value| format!("is usually {}", value.display())));
    facts.extend(
        argument.get_possible_values().iter().flat_map(|v| v.get_name_and_aliases()).map(|v| format!("takes {v}")),
    );
    facts.extend(argument.is_required_set().then(|| REQUIRED.to_owned()));
    facts
}

fn is_constraint(line: &str) -> bool {
    line.rsplit('\t').next().is_some_and(|fact| fact == REQUIRED || fact.starts_with(CONFLICTS_WITH))
}

/// Returns whether a new constraint affects previously valid invocations. Constraints within a new command, and
/// conflicts with a new option, do not.
fn breaks(line: &str, released: &Lines) -> bool {
    let [command, argument, fact] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
    let had = |argument: &str| released.iter().any(|line| line.starts_with(&format!("{command}\t{argument}\t")));
    match fact.strip_prefix(CONFLICTS_WITH) {
        Some(other) => had(argument) && had(other),
        None => had(""),
    }
}

/// Lists the parts of a release's command line that have been removed or further constrained.
fn breaking_changes(released: &Lines, current: &Lines) -> Vec<String> {
    let gone = released.difference(current).filter(|line| !is_constraint(line));
    let new = current.difference(released).filter(|line| is_constraint(line) && breaks(line, released));
    gone.chain(new).map(|line| line.replace('\t', " ")).collect()
}

/// Returns each release's version and the text of its file `name`. With `TALLY_RECORD`, first overwrites the newest
/// release's file with `current`.
pub fn recorded(name: &str, current: &str) -> Vec<(&'static str, String)> {
    let path = |version: &str| format!("{}/../../tests/compat/{version}/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("TALLY_RECORD").is_some() {
        std::fs::write(path(VERSIONS.lines().next_back().unwrap()), current).unwrap();
    }
    VERSIONS.lines().map(|version| (version, std::fs::read_to_string(path(version)).unwrap())).collect()
}

/// Fails if a call that was valid in any release is not valid today.
pub fn hold(mut command: Command, name: &str) {
    command.build();
    let mut current = Lines::new();
    lines(&command, command.get_name(), &mut current);
    for (version, text) in recorded(name, &current.iter().map(|line| format!("{line}\n")).collect::<String>()) {
        let released: Lines = text.lines().map(str::to_owned).collect();
        assert!(!released.is_empty(), "{version}/{name} is empty");
        let breaking_changes = breaking_changes(&released, &current);
        assert!(
            breaking_changes.is_empty(),
            "scripts for {version} rely on these (docs/reference/compatibility.md): {breaking_changes:#?}"
        );
    }
}

#[test]
fn breaking_cli_changes_are_detected_and_additions_are_allowed() {
    let of = |command: Command| {
        let (mut command, mut into) = (command, Lines::new());
        command.build();
        lines(&command, "p", &mut into);
        into
    };
    let option = |name: &'static str| Arg::new(name).long(name);
    let released = of(Command::new("p").arg(option("a").default_value("1")).arg(option("b")));
    let base = || Command::new("p").arg(option("a").default_value("1"));
    for (current, breaks) in [
        (
            base().arg(option("b")).arg(option("c")).subcommand(Command::new("new").arg(option("d").required(true))),
            false,
        ),
        (base().arg(option("b")).arg(option("c").conflicts_with("b")), false),
        (base(), true),
        (base().arg(option("b").required(true)), true),
        (base().arg(option("b")).arg(option("c").required(true)), true),
        (base().arg(option("b").conflicts_with("a")), true),
        (base().arg(option("b").num_args(2)), true),
        (Command::new("p").arg(option("a").default_value("2")).arg(option("b")), true),
    ] {
        assert_eq!(!breaking_changes(&released, &of(current.clone())).is_empty(), breaks, "{current:?}");
    }
    assert_eq!(of(base().version("1")), of(base()));
    assert_eq!(breaking_changes(&of(base().arg(option("version"))), &of(base())), ["p --version Set of 1 values"]);
}
