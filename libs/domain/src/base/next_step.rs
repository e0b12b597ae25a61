//! The next step of a procedure that several people share, as `tally`, `tallyd` and `tally-recover` print it.
//!
//! A printed command never contains a key, digest or ID that its reader must confirm independently. It has a
//! placeholder in capitals instead, so that pasting the command cannot skip the confirmation.

use crate::base::ids::NodeName;
use serde::ser::{Serialize, SerializeStruct as _, Serializer};
use std::fmt;
use std::path::Path;

/// The person who takes a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actor {
    /// The person who ran the command.
    You,
    Admin,
    /// An admin who has not signed the bundle yet.
    AnotherAdmin,
    /// The holder of the certificate authority's key.
    Authority,
    ClientOwner,
    /// The holders of a node's recovery shares.
    Custodians(NodeName),
    AnyOperator,
    EachOperator,
    /// The operators of all nodes except the one that the step concerns.
    OtherOperators,
    Operator(NodeName),
    Operators(Vec<NodeName>),
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::You => f.write_str("you"),
            Self::Admin => f.write_str("an admin"),
            Self::AnotherAdmin => f.write_str("another admin"),
            Self::Authority => f.write_str("the CA"),
            Self::ClientOwner => f.write_str("the client's owner"),
            Self::Custodians(node) => write!(f, "the custodians of {node}"),
            Self::AnyOperator => f.write_str("any operator"),
            Self::EachOperator => f.write_str("each operator"),
            Self::OtherOperators => f.write_str("each other operator"),
            Self::Operator(node) => write!(f, "the operator of {node}"),
            Self::Operators(nodes) => {
                let names: Vec<_> = nodes.iter().map(NodeName::as_str).collect();
                write!(f, "the operator{} of {}", if names.len() == 1 { "" } else { "s" }, names.join(", "))
            }
        }
    }
}

/// A step, the person who takes it, and its commands. In JSON it has the members `who`, `action` and `commands`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextStep {
    who: Actor,
    action: String,
    commands: Vec<String>,
}

impl NextStep {
    /// `action` is an imperative phrase in lower case, such as "sign the bundle".
    pub fn new(who: Actor, action: impl Into<String>) -> Self {
        Self { who, action: action.into(), commands: Vec::new() }
    }

    /// Adds a command. Its paths must be quoted with [`shell_quote`].
    #[must_use]
    pub fn command(mut self, command: impl Into<String>) -> Self {
        self.commands.push(command.into());
        self
    }
}

impl fmt::Display for NextStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A file name must not be able to add a line that looks like a command.
        let one_line = |text: &str| text.replace(char::is_control, " ");
        write!(f, "Next ({}): {}", self.who, one_line(&self.action))?;
        self.commands.iter().try_for_each(|command| write!(f, "\n    {}", one_line(command)))
    }
}

impl Serialize for NextStep {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut step = serializer.serialize_struct("NextStep", 3)?;
        step.serialize_field("who", &self.who.to_string())?;
        step.serialize_field("action", &self.action)?;
        step.serialize_field("commands", &self.commands)?;
        step.end()
    }
}

/// Quotes a path for the shell, unless it has only letters, digits and safe punctuation.
pub fn shell_quote(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+=:@%,".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Whether the Debian package runs the node with this configuration file. Root sets it up, but must not run it.
pub fn is_packaged(config: &Path) -> bool {
    config == Path::new("/etc/tigertally/node.toml")
}

/// The command that runs a maintenance task on the node with this configuration file.
pub fn tallyd_command(config: &Path, arguments: &str) -> String {
    if is_packaged(config) {
        return format!("tallyd-admin {arguments}");
    }
    format!("tallyd --config {} {arguments}", shell_quote(config))
}

/// The command that starts the node with this configuration file.
pub fn start_command(config: &Path) -> String {
    if is_packaged(config) {
        return "systemctl enable --now tallyd".into();
    }
    format!("tallyd --config {}", shell_quote(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_cannot_add_a_command() {
        let step = NextStep::new(Actor::Admin, "start\nit").command(start_command(Path::new("a\n    b; c")));
        assert_eq!(step.to_string(), "Next (an admin): start it\n    tallyd --config 'a     b; c'");
    }
}
