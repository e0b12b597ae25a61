//! How a helper process starts, and the calls of every helper process.
//!
//! The process has its role as its only argument, and the node's socket as its standard input. The socket first carries
//! one byte for each [`Port`], with the listener attached if there is one. Frames follow.

use crate::FileContent;
use serde::{Deserialize, Serialize};
use std::ffi::OsString;

/// The calls may differ between any two versions, so a node works only with a helper of its own.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The environment variable with the most detailed level that the node logs.
pub const LOG_LEVEL_VARIABLE: &str = "TALLY_LOG_LEVEL";

/// The work of one helper process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The console, searches and the metrics page.
    Console,
    /// Event sinks, log witnesses, time stamps, S3 and traces.
    Outgoing,
    /// On a follower replica, passing connections on to the owner.
    Relay,
}

impl Role {
    /// The name in arguments, logs and findings.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Console => "console",
            Self::Outgoing => "outgoing",
            Self::Relay => "relay",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        [Self::Console, Self::Outgoing, Self::Relay].into_iter().find(|role| role.as_str() == name)
    }
}

/// A port that the node binds and a helper serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Port {
    /// `listen` under `[console]`.
    Console,
    /// `listen` under `[metrics]`.
    Metrics,
}

impl Port {
    /// Every port, in the order in which the listeners are passed.
    pub const ALL: [Self; 2] = [Self::Console, Self::Metrics];
}

/// Reads a file that the configuration names for this process. An error has its text in `detail`.
#[derive(Serialize, Deserialize)]
pub struct ReadFile(pub OsString);

/// Adds a line of this level to the node's operational log.
#[derive(Serialize, Deserialize)]
pub enum LogLine {
    Error(String),
    Warn(String),
    Info(String),
    Debug(String),
}

/// Returns the helper's [`VERSION`].
#[derive(Serialize, Deserialize)]
pub struct Ping;

// The node serves these.
crate::call::calls! {
    ReadFile -> FileContent;
    LogLine -> ();
}

// The helper serves these.
crate::call::calls! {
    Ping -> String;
}
