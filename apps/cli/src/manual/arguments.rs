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

/// A released default that clap no longer declares, because `max_validity` in bundle.toml now sets it. It is unchanged
/// for every bundle that a release accepts, which `tests/e2e/renewals.rs` checks.
const DEFAULT_FROM_BUNDLE: &str = "tally policy sign\t--days\tis usually 30";

fn describe(mut command: Command, released: &Lines) -> Lines {
    command.build();
    let mut all = Lines::new();
    lines(&command, "", released, &mut all);
    all
}

/// Describes a command under the names that `released` has for it, so that a released name may become an alias.
fn lines(command: &Command, parent: &str, released: &Lines, into: &mut Lines) {
    let names = std::iter::once(command.get_name()).chain(command.get_all_aliases()).map(str::to_owned).collect();
    let (command_name, aliases) = released_name(names, parent, released);
    let path = format!("{parent}{command_name}");
    let names = |argument: &Arg| released_name(argument_names(argument), &format!("{path}\t"), released);
    into.insert(format!("{path}\t\tis there"));
    into.extend(aliases.iter().map(|alias| format!("{path}\t\tis also {alias}")));
    for argument in command.get_arguments().filter(|a| !is_builtin(a)) {
        let not_with = command
            .get_arg_conflicts_with(argument)
            .into_iter()
            .map(|other| format!("{CONFLICTS_WITH}{}", names(other).0));
        let (name, aliases) = names(argument);
        let aliases = aliases.iter().map(|alias| format!("is also {alias}"));
        let facts = facts(argument).into_iter().chain(not_with).chain(aliases);
        into.extend(facts.map(|fact| format!("{path}\t{name}\t{fact}")));
    }
    let groups = command.get_groups().filter(|group| group.is_required_set());
    into.extend(groups.map(|group| format!("{path}\tone of {}\t{REQUIRED}", group.get_id())));
    let commands = command.get_subcommands().filter(|sub| sub.get_name() != "help");
    commands.for_each(|sub| lines(sub, &format!("{path} "), released, into));
}

/// Returns whether clap added the argument. A command's own `--version N` does not count.
fn is_builtin(argument: &Arg) -> bool {
    matches!(argument.get_action(), ArgAction::Help | ArgAction::HelpLong | ArgAction::HelpShort | ArgAction::Version)
}

/// Splits `names` into the one that `released` lists after `prefix` (or else the first) and the others.
fn released_name(mut names: Vec<String>, prefix: &str, released: &Lines) -> (String, Vec<String>) {
    let mut starts = names.iter().map(|name| format!("{prefix}{name}\t"));
    let index = starts.position(|start| released.iter().any(|line| line.starts_with(&start)));
    (names.remove(index.unwrap_or(0)), names)
}

fn argument_names(argument: &Arg) -> Vec<String> {
    let aliases = argument.get_all_aliases().into_iter().flatten().map(|alias| format!("--{alias}"));
    std::iter::once(name(argument)).chain(aliases).collect()
}

fn name(argument: &Arg) -> String {
    let place = argument.get_index().map(|index| format!("<{index}>"));
    argument.get_long().map(|long| format!("--{long}")).or(place).unwrap_or_else(|| argument.get_id().to_string())
}

fn facts(argument: &Arg) -> Vec<String> {
    let values = argument.get_num_args().map_or_else(String::new, |n| n.to_string());
    let mut facts = vec![format!("{:?} of {values} values", argument.get_action())];
    facts.extend(argument.get_short().map(|short| format!("is also -{short}")));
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
    let gone = released.difference(current).filter(|line| !is_constraint(line) && *line != DEFAULT_FROM_BUNDLE);
    let new = current.difference(released).filter(|line| is_constraint(line) && breaks(line, released));
    gone.chain(new).map(|line| line.replace('\t', " ")).collect()
}

/// Returns each release's version and the text of its file `name`. With `TALLY_RECORD`, first overwrites the newest
/// release's file with `current`.
pub fn recorded(name: &str, current: &str) -> Vec<(&'static str, String)> {
    let path = |version: &str| tally_checkout::path(format!("tests/compat/{version}/{name}"));
    if std::env::var_os("TALLY_RECORD").is_some() {
        std::fs::write(path(VERSIONS.lines().next_back().unwrap()), current).unwrap();
    }
    VERSIONS.lines().map(|version| (version, std::fs::read_to_string(path(version)).unwrap())).collect()
}

/// Fails if a command line that was valid in any released version is no longer valid. `name` is the file in
/// `tests/compat/VERSION/` that describes the released arguments.
pub fn hold(command: Command, name: &str) {
    let current = describe(command.clone(), &Lines::new());
    for (version, text) in recorded(name, &current.iter().map(|line| format!("{line}\n")).collect::<String>()) {
        let released: Lines = text.lines().map(str::to_owned).collect();
        assert!(!released.is_empty(), "{version}/{name} is empty");
        let breaking_changes = breaking_changes(&released, &describe(command.clone(), &released));
        assert!(
            breaking_changes.is_empty(),
            "scripts for {version} rely on these (docs/reference/compatibility.md): {breaking_changes:#?}"
        );
    }
}

#[test]
fn breaking_cli_changes_are_detected_and_additions_are_allowed() {
    let of = |command: Command| describe(command, &Lines::new());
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

#[test]
fn a_rename_is_compatible_only_if_the_released_name_is_an_alias() {
    let program = |command: Command, option: Arg| Command::new("p").subcommand(command.arg(option.required(true)));
    let released = describe(program(Command::new("old"), Arg::new("a").long("a")), &Lines::new());
    let is_compatible = |current| breaking_changes(&released, &describe(current, &released)).is_empty();
    let command = || Command::new("new");
    let option = || Arg::new("b").long("b");
    assert!(is_compatible(program(command().alias("old"), option().alias("a"))));
    assert!(!is_compatible(program(command(), option().alias("a"))));
    assert!(!is_compatible(program(command().alias("old"), option())));
    assert!(!is_compatible(program(command().alias("old"), option().alias("a").num_args(2))));
}
