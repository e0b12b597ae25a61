//! `tally policy`: inspects bundles, proposes them to the nodes, and shows the usage of their velocity limits.

mod check;
mod diff;
mod enrol;
mod evaluation;
mod explain;
mod fetch;
mod history;
mod init;
mod known;
mod limits;
mod live;
mod lockout;
mod nodes;
mod pair;
mod prove;
mod renew;
mod review;
mod show;
mod sign;
mod simulate;
mod steps;
mod test;
mod veto;

pub use diff::printable;
pub use enrol::{FIRST_GROUPS, FIRST_RULES};
pub use fetch::{ActiveBundle, Fetch};
pub use init::FIRST_HEADER;
pub use nodes::operator::is_client_of;
pub use review::text as review_text;
pub use show::header_lines;
pub use sign::validity;
pub use simulate::simulate_intent;

use std::path::{Path, PathBuf};
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::profile::ProfileArg;
use tally_domain::RequestId;

/// `tally policy ...`
#[derive(Debug, clap::Subcommand)]
pub enum Policy {
    /// Write a commented example bundle to use as a starting point.
    Init {
        /// The directory to create.
        dir: PathBuf,
    },
    /// Add clients, nodes and admins to a bundle's roster, or start a cluster's first bundle with them.
    Enrol(enrol::Enrol),
    /// Download the active bundle, and unpack its files as a draft with a free version number.
    ///
    /// More than half of the nodes in the profile must have the same active bundle.
    Fetch(Fetch),
    /// Validate a bundle as a node would, and summarize its contents.
    ///
    /// The command also reviews the bundle, as `diff`, `sign` and `propose` do. It runs the test cases, and warns about
    /// likely mistakes, such as a permit rule that does not cap the fee. The review does not affect the exit code.
    Check {
        /// The directory of the bundle.
        dir: PathBuf,
        /// Also use the cvc5 solver to prove that no rule can fail to evaluate, and to find redundant rules.
        #[arg(long)]
        prove: bool,
        /// An older bundle to compare with, as a directory or a signed file. Requires --prove.
        ///
        /// For each rule that permits more than OLD does, the command shows an example request.
        #[arg(long, value_name = "OLD", requires = "prove")]
        against: Option<PathBuf>,
    },
    /// Show the metadata, signatures, rules and limits of a signed or unsigned bundle.
    Show {
        /// The bundle, as a directory or a signed file.
        bundle: Option<PathBuf>,
        /// Show the active bundle, and which bundle each node has.
        #[arg(long, conflicts_with_all = ["bundle", "previous"])]
        active: bool,
        /// The previous signed bundle, whose admins must sign this one.
        #[arg(long, value_name = "FILE")]
        previous: Option<PathBuf>,
    },
    /// Compare two bundles, and show whether the change is restrictive or permissive.
    ///
    /// A restrictive change can take effect immediately. A permissive change is time-locked.
    Diff {
        /// The old bundle: a directory, a signed file, or `ACTIVE` to fetch the active bundle from a node.
        old: PathBuf,
        /// The new bundle: a directory or a signed file.
        new: PathBuf,
    },
    /// Replace, add or remove nodes in a bundle's roster, or renew their TLS keys.
    ///
    /// The command edits the bundle's directory, and shows who must consent to the change.
    Nodes(nodes::Nodes),
    /// Pack and sign a bundle, or add a signature to a bundle that another admin has packed.
    ///
    /// Packing combines the files of the bundle's directory into one file, and fixes its validity period.
    Sign(sign::Sign),
    /// Propose a signed bundle to the nodes as the successor of the active bundle.
    ///
    /// A restrictive change takes effect immediately. A permissive change is time-locked.
    Propose {
        /// The signed bundle, as written by `tally policy sign`.
        file: PathBuf,
        /// The second bundle of a split draft. It is proposed as soon as the first is active.
        second: Option<PathBuf>,
    },
    /// Extend the validity of the active bundle without changing its rules, now or from a later date.
    ///
    /// The command fetches the active bundle, signs its renewal and proposes it. If more admins must sign, it writes
    /// the renewal to a file and exits with code 4. The next admin runs the command with that file.
    Renew(renew::Renew),
    /// Ask the nodes to vote now on activating a bundle whose time lock has elapsed.
    Activate {
        /// The version number of the bundle.
        version: u64,
    },
    /// Veto a time-locked bundle or a scheduled renewal, so that it does not become active.
    ///
    /// Asks every node of the profile, and vetoes each bundle with this version. Succeeds only if none of them can
    /// become active any more. The version number cannot be reused.
    Veto {
        /// The version number of the bundle.
        version: u64,
        /// A free-text note to record with the request in the audit logs.
        #[arg(long, default_value = "")]
        note: String,
    },
    /// List the bundles that any node knows, with the status, the signers and the changes of each.
    #[command(alias = "status")]
    History {
        /// Show the signers and changes of all bundles, not only of the last ten.
        #[arg(long)]
        verbose: bool,
    },
    /// Simulate a signing request under the active bundle, or under a draft of the next one.
    ///
    /// The command shows the deciding rules, the required approvers and the remaining budget of velocity limits. It
    /// signs nothing and consumes no budget.
    Simulate(Box<simulate::Simulate>),
    /// Explain each node's policy decision on a request.
    ///
    /// The command also shows the approvals and rejections, the state of the velocity limits at the time, and the
    /// request's current state.
    Explain {
        /// The request ID, as 32 hex digits or a UUID.
        #[arg(value_parser = input::request_id)]
        id: RequestId,
        /// Show every decision of every node, not only the last one.
        #[arg(long)]
        verbose: bool,
    },
    /// Replay the requests in a node's audit log under a draft bundle, and list those with a different outcome.
    ///
    /// The replay also applies the draft's velocity limits and approval requirements.
    Replay {
        /// The draft bundle, as a directory or a signed file.
        draft: PathBuf,
        /// The period to replay, counted back from now, such as 24h or 30d.
        #[arg(long, default_value = "30d", value_name = "DURATION")]
        since: String,
    },
    /// Show the used and remaining budget of each velocity limit in the active bundle.
    ///
    /// The figures combine the records of all nodes that respond, and include when more budget becomes available. Exits
    /// with code 5 if less than a quorum of nodes responds.
    Limits,
    /// Run the bundle's test cases in `tests/*.case.toml`.
    ///
    /// The command also lists the numbers in rules and limits that no case tests at the boundary: each could be
    /// slightly higher or lower without failing any case.
    Test {
        /// The directory of the bundle.
        dir: PathBuf,
    },
}

impl Policy {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init { dir } => init::run(&dir),
            Self::Enrol(enrol) => enrol.run(),
            Self::Fetch(fetch) => fetch.run(&profile.client()?).await,
            Self::Check { dir, prove: false, .. } => check::run(&dir),
            Self::Check { dir, prove: true, against } => prove::run(&dir, against.as_deref()).await,
            Self::Show { active: true, .. } => live::active(profile).await,
            Self::Show { bundle: Some(bundle), previous, .. } => show::run(&bundle, previous.as_deref()),
            Self::Show { .. } => {
                Err(UsageError("name a bundle, or give --active to use the cluster's active policy bundle".into())
                    .into())
            }
            Self::Diff { old, new } if old == Path::new(diff::ACTIVE) => diff::with_active(profile, &new).await,
            Self::Diff { old, new } => diff::run(&old, &new),
            Self::Propose { file, second: Some(second) } => pair::propose(profile, &file, &second).await,
            Self::Propose { file, second: None } => live::propose(profile, &file).await,
            Self::Renew(renew) => renew.run(&profile.client()?).await,
            Self::Activate { version } => live::activate(profile, version).await,
            Self::Veto { version, note } => veto::run(&profile.client()?, version, &note).await,
            Self::History { verbose } => history::run(&profile.client()?, verbose).await,
            Self::Simulate(simulate) => simulate.run(profile).await,
            Self::Explain { id, verbose } => explain::run(profile, id, verbose).await,
            Self::Replay { draft, since } => simulate::replay(profile, &draft, &since).await,
            Self::Nodes(nodes) => nodes.run(profile).await,
            Self::Sign(sign) => sign.run(profile).await,
            Self::Limits => limits::run(&profile.client()?).await,
            Self::Test { dir } => test::run(&dir),
        }
    }
}
