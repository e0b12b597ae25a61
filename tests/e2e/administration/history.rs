//! What a history consists of. Nodes are given by their index, so 0 is `node-1`.

use std::collections::BTreeSet;
use tally_domain::Scheme;

/// The first nodes are signers, and any others are witnesses.
pub const SIGNERS: usize = 3;

/// The home node of the cards and the KEK.
pub const HOME: usize = 0;

#[derive(Debug)]
pub struct History {
    pub seed: u64,
    pub nodes: usize,
    pub start: Start,
    pub has_presignatures: bool,
    /// There is only one, because the trust model tolerates one node that forgets its votes within a limit's window.
    pub loss: Option<Loss>,
    pub episodes: Vec<Episode>,
}

/// The first bundle's edition and ECDSA engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// Edition 3 with the legacy engine.
    LegacyEngine,
    /// Edition 3 with the native engine.
    NativeEngine,
    Newest,
}

#[derive(Debug, Clone, Copy)]
pub struct Loss {
    pub kind: LossKind,
    pub node: usize,
    /// The episode before which a disk that will be lost is copied.
    pub copied_before: usize,
    /// The operators begin the runbook before this episode's commands and faults, and finish it afterwards.
    pub episode: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossKind {
    /// The node is replaced.
    Machine,
    /// An older copy is restored.
    Disk,
}

#[derive(Debug)]
pub struct Episode {
    /// These nodes are killed first, and then all others are started.
    pub down: BTreeSet<usize>,
    /// These run concurrently.
    pub commands: Vec<Command>,
    /// These happen one after the other, while the commands run.
    pub faults: Vec<Fault>,
}

#[derive(Debug, Clone)]
pub struct Command {
    /// The node that is called.
    pub via: usize,
    pub operation: Operation,
}

#[derive(Debug, Clone)]
pub enum Operation {
    /// Rivals that skip equally many version numbers get the same one.
    Propose {
        change: Change,
        skipped_versions: u64,
    },
    /// Vetoes the newest pending bundle.
    Veto,
    /// Freezes a key, KEK or token domain, or the whole cluster.
    Freeze(Option<&'static str>),
    Unfreeze,
    Create(&'static str, Scheme),
    Import(&'static str, Scheme),
    Refresh(&'static str),
    Reshare {
        key: &'static str,
        t: u32,
        holders: Vec<usize>,
    },
    Retire(&'static str),
    StoreCard,
    WrapKey,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Restrictive,
    /// It is time-locked.
    Permissive,
    /// A restrictive bundle that expires within seconds, whether it is pending or active by then.
    ShortLived,
    Renewal,
    ScheduledRenewal,
    NativeEngine,
    NewestEdition,
}

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    Kill {
        node: usize,
        after_ms: u64,
    },
    /// Kills the node when it reaches the failpoint, which a kill at a random time would rarely hit.
    KillAt {
        node: usize,
        failpoint: &'static str,
    },
    Pause {
        node: usize,
        after_ms: u64,
        for_ms: u64,
    },
    /// Sets a running node's clock off by this much, and corrects all other clocks.
    StepClock {
        node: usize,
        seconds: i64,
    },
}
