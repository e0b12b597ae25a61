//! Looks for the last owner after the database has changed, because it may still use another copy of the database.
//!
//! A restored database names the owner at the time of its backup. Any other replica may have taken over since, so all
//! of them count.

use crate::database::Session;
use crate::lease::{Lease, NEW_SERVER_WAIT, current_row};
use crate::status::REPORT_INTERVAL;
use crate::{Replica, ReplicaError};
use std::collections::BTreeMap;
use std::time::Instant;
use tally_store::SqliteStore;

/// Asks the replicas at these addresses, and returns their answers in order. The store provides the roster.
pub type Ask = Box<dyn Fn(&SqliteStore, &[String]) -> Result<Vec<Answer>, TakeoverWait> + Send + Sync>;

/// What another replica says when it is asked directly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// It is an owner, or relays to one.
    Serves,
    /// It waits for its database, and its copy ends at this entry.
    HasEntries(u64),
    /// No authenticated answer has arrived.
    Silent,
}

/// Why a replica leaves a free lease alone after a change of the database.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TakeoverWait {
    #[error(
        "the database was restored, and {0} may be the last owner: start it with this database in its `url_file`. \
         Only if that address is no longer used, or its `data_dir` is lost, run: \
         DELETE FROM tally_replica WHERE address = '{0}'"
    )]
    Unreported(String),
    #[error(
        "the database has changed, and an owner still serves at {0}: check `url_file` on every replica. To change \
         the database, stop this replica and then all others, and start the last owner first. If that owner is \
         gone, restart this replica with that owner's database in `url_file`, or its commits are lost"
    )]
    Serves(String),
    #[error("the database has changed, and this replica cannot ask the last owner: {0}")]
    CannotAsk(String),
}

/// The reason not to take over, if any.
type Objection = Result<Option<TakeoverWait>, ReplicaError>;

/// One follower's search, from a change of the database until an owner uses that database. A replica that starts
/// and finds no owner searches too, because the others may have moved to another database.
#[derive(Default)]
pub struct Search {
    has_seen_owner: bool,
    /// Since when an owner has been serving although the lease in this database is free.
    serves_elsewhere_since: Option<Instant>,
    began_at: Option<Instant>,
    asked_at: Option<Instant>,
    served_at: BTreeMap<String, Instant>,
    wait: Option<TakeoverWait>,
}

impl Search {
    /// While the database is unreachable, the owner may move to another one.
    pub fn lose_sight(&mut self) {
        self.has_seen_owner = false;
    }

    /// Asks during [`NEW_SERVER_WAIT`], and while the lease is free.
    pub fn advance(&mut self, session: &mut Session, replica: &Replica, lease: &Lease) -> Objection {
        if !lease.awaits_owner && (self.has_seen_owner || !lease.is_expired) {
            *self = Self { has_seen_owner: true, ..Self::default() };
            return Ok(None);
        }

        let is_early = self.began_at.get_or_insert_with(Instant::now).elapsed() < NEW_SERVER_WAIT;
        if (is_early || lease.is_expired) && self.asked_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            self.wait = self.ask(session, replica, lease)?;
            self.asked_at = Some(Instant::now());
        }
        if self.wait.is_none() && lease.is_expired { unreported(session) } else { Ok(self.wait.clone()) }
    }

    fn ask(&mut self, session: &mut Session, replica: &Replica, lease: &Lease) -> Objection {
        let sql = "SELECT address FROM tally_replica UNION SELECT $1::text EXCEPT SELECT $2::text";
        let rows = session.rows(sql, &[&lease.holder, &replica.settings.address])?;
        let others = rows.iter().map(|row| row.try_get(0)).collect::<Result<Vec<String>, _>>()?;
        let Some(ask) = replica.settings.ask.as_ref().filter(|_| !others.is_empty()) else { return Ok(None) };
        let answers = match ask(&replica.store, &others) {
            Ok(answers) => answers,
            Err(wait) => return Ok(Some(wait)),
        };

        // An owner is silent while it restarts, so its last answer counts for a while. One that has long outlasted the
        // lease uses another database, so its answer keeps counting.
        let since = self.serves_elsewhere_since;
        let is_elsewhere = |at: Instant| since.is_some_and(|since| at > since + NEW_SERVER_WAIT);
        self.served_at.retain(|_, at| at.elapsed() < NEW_SERVER_WAIT || is_elsewhere(*at));
        if lease.is_expired && answers.contains(&Answer::Serves) {
            self.serves_elsewhere_since.get_or_insert_with(Instant::now);
        }

        for (address, answer) in others.into_iter().zip(answers) {
            match answer {
                Answer::Serves => _ = self.served_at.insert(address, Instant::now()),
                Answer::HasEntries(seq) => {
                    // The row keeps every shorter copy from taking over, even after that replica has stopped.
                    let sql = "INSERT INTO tally_replica VALUES ($1, $2, 0, '', 0, 'epoch')
                               ON CONFLICT (address) DO UPDATE SET seq = greatest(tally_replica.seq, $2)";
                    session.rows(sql, &[&address, &seq.cast_signed()])?;
                    self.served_at.remove(&address);
                }
                Answer::Silent => {}
            }
        }
        Ok(self.served_at.keys().next().cloned().map(TakeoverWait::Serves))
    }
}

/// Finds a replica that has not reported since a dump was restored.
fn unreported(session: &mut Session) -> Objection {
    let sql = concat!(
        "SELECT address FROM tally_replica WHERE extract(epoch FROM seen) <=
         (SELECT nullif(split_part(server, '@', 2), '')::numeric FROM tally_owner WHERE ",
        current_row!(),
        ") ORDER BY address LIMIT 1"
    );
    Ok(session.rows(sql, &[])?.pop().map(|row| row.try_get(0)).transpose()?.map(TakeoverWait::Unreported))
}
