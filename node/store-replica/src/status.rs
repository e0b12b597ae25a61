//! The table `tally_replica`: each replica's journal position, for operators and for choosing an owner.
//!
//! Here, the store is a replica's local SQLite file, and the database is the PostgreSQL database that all replicas of a
//! node share. The journal is the ordered log of the store's changes in that database.

use crate::database::Session;
use crate::lease::{current_row, number};
use crate::{CopyState, DurabilityRisk, Replica, ReplicaError, follower, tables};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tally_store::replica::{Position, SCHEMA};

/// How often a replica reports its position.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// A replica that has not reported for this long is down. A restart is quicker.
const SILENT_MAX: Duration = Duration::from_secs(10);

/// How many replicas are remembered unless the operator gives their number. Replicas whose address changes at each
/// start would otherwise fill the table.
const REMEMBERED_MAX: i64 = 16;

/// Separates the [`CopyState`] from the program's version in the column `version`. Followers are updated first, so they
/// must be able to report into the table of an older owner.
const COPY_SEPARATOR: &str = ", copy ";

/// These two parts precede the copy's state, where an owner of 0.4.0 takes them for a part of the version.
const FAILING_NOTE: &str = ", not ready";
const SETTINGS_SEPARATOR: &str = ", settings ";

/// The replicas and their database, as the owner last saw them.
#[derive(Debug, Clone, Default)]
pub struct Status {
    /// The journal's last entry.
    pub head: u64,
    /// Every known replica, including the owner.
    pub replicas: Vec<ReplicaStatus>,
    /// How many replicas the owner's configuration names, or 0.
    pub configured: usize,
    pub server_version: String,
    pub synchronous_commit: &'static str,
    /// Its `synchronous_standby_names`.
    pub standbys: String,
    /// A setting that has changed since the start, and that the next start would refuse.
    pub durability_risk: Option<DurabilityRisk>,
    /// For how long this owner has seen the database's oldest snapshot stay open.
    pub oldest_snapshot: Duration,
    /// The size of the tables `tally_owner` and `tally_replica`, which grow while an old database snapshot is open.
    pub table_bytes: u64,
    /// Why the other fields are out of date, if they are.
    pub read_error: Option<String>,
    /// Why the last comparison or snapshot of the store failed, if it did.
    pub maintenance_error: Option<String>,
}

#[derive(Debug, Clone)]
pub struct ReplicaStatus {
    pub address: String,
    /// Entries that its copy lacks.
    pub behind: u64,
    /// The time since its last report.
    pub since_report: Duration,
    pub version: String,
    /// The newest schema that its program knows.
    pub schema: u64,
    /// The last entry that its copy has.
    pub seq: u64,
    /// How its copy compares with the owner's. `None` for the owner, and for a release that checks no digests.
    pub copy: Option<CopyState>,
    /// Whether it reports a fault of its files, HSM or disk.
    pub is_failing: bool,
    /// The fingerprints of its security settings, by name. A replica of 0.4.0 reports none.
    pub settings: BTreeMap<String, String>,
}

impl ReplicaStatus {
    /// Whether it has stopped reporting.
    pub fn is_down(&self) -> bool {
        self.since_report >= SILENT_MAX
    }
}

/// Times the database's oldest snapshot. PostgreSQL shows the start of another role's transaction only to privileged
/// roles, and that of a standby's to nobody.
#[derive(Default)]
pub struct SnapshotWatch(Option<(String, Instant)>);

impl SnapshotWatch {
    fn open_for(&mut self, horizon: String) -> Duration {
        self.0.take_if(|(seen, _)| *seen != horizon || horizon.is_empty());
        self.0.get_or_insert_with(|| (horizon, Instant::now())).1.elapsed()
    }
}

pub fn report(
    session: &mut Session,
    replica: &Replica,
    local_position: Position,
    copy: Option<CopyState>,
) -> Result<(), ReplicaError> {
    // A follower omits its settings if the owner reports none, because an owner of 0.4.0 would print them.
    let sql = concat!(
        "INSERT INTO tally_replica SELECT $1::text, $2, greatest(head - $2, 0),
             CASE WHEN holder = $1 OR (SELECT strpos(version, $6::text) > 0 FROM tally_replica WHERE address = holder)
             THEN $5::text ELSE $3::text END, $4, clock_timestamp()
         FROM tally_owner WHERE ",
        current_row!(),
        " ON CONFLICT (address) DO UPDATE SET (seq, behind, version, schema, seen)
             = (excluded.seq, excluded.behind, excluded.version, excluded.schema, excluded.seen)"
    );
    let is_failing = replica.is_failing.load(Ordering::Relaxed) || follower::has_disk_fault(&replica.store);
    let settings: Vec<_> = replica.fingerprints.lock().iter().map(|(name, hash)| format!("{name}={hash}")).collect();
    let copy = copy.map(|copy| [COPY_SEPARATOR, copy.as_str()].concat()).unwrap_or_default();
    let version = [env!("CARGO_PKG_VERSION"), if is_failing { FAILING_NOTE } else { "" }].concat();
    let short = format!("{version}{copy}");
    let full = format!("{version}{SETTINGS_SEPARATOR}{}{copy}", settings.join(" "));
    let seq = local_position.seq.cast_signed();
    let schema = i64::from(SCHEMA);
    session.rows(sql, &[&replica.settings.address, &seq, &short, &schema, &full, &SETTINGS_SEPARATOR]).map(drop)
}

/// Returns a replica that has reported a position ahead of `local_position`.
pub fn replica_ahead(session: &mut Session, local_position: Position) -> Result<Option<String>, ReplicaError> {
    let sql = concat!(
        "SELECT address FROM tally_replica WHERE seq > greatest($1, (SELECT head FROM tally_owner WHERE ",
        current_row!(),
        ")) ORDER BY seq DESC LIMIT 1"
    );
    Ok(session.rows(sql, &[&local_position.seq.cast_signed()])?.pop().map(|row| row.try_get(0)).transpose()?)
}

/// Reads the status. Also forgets stopped replicas beyond the expected number, unless they hold entries that the
/// database has lost. Time alone forgets none, because that would end the warning about a dead replica.
pub fn read(session: &mut Session, replica: &Replica, watch: &mut SnapshotWatch) -> Result<Status, ReplicaError> {
    let sql = concat!(
        "WITH owner AS (SELECT head FROM tally_owner WHERE ",
        current_row!(),
        "), known AS (SELECT * FROM tally_replica), gone AS (
             DELETE FROM tally_replica
             WHERE address = ANY (ARRAY(SELECT address FROM known ORDER BY seen DESC OFFSET $1))
             AND seen <= now() - make_interval(secs => $2) AND seq <= (SELECT head FROM owner) RETURNING address
         )
         SELECT address, CASE WHEN seen > now() - interval '3 s' THEN behind ELSE greatest(head - seq, 0) END,
                greatest(extract(epoch FROM now() - seen) * 1000, 0)::bigint, version, schema, head, seq
         FROM known, owner WHERE address NOT IN (SELECT address FROM gone) ORDER BY address"
    );
    let remembered = replica.settings.replicas.map_or(REMEMBERED_MAX, |count| count.get().into());
    let bloat = tables::bloat(session).unwrap_or_default();
    let server = session.server_settings()?;
    let mut status = Status {
        durability_risk: server.durability_risk(replica.settings.database.durability),
        synchronous_commit: server.commit.as_str(),
        server_version: server.version,
        standbys: server.standbys,
        oldest_snapshot: watch.open_for(bloat.horizon),
        table_bytes: bloat.bytes,
        configured: replica.settings.replicas.map_or(0, |count| count.get().into()),
        ..Status::default()
    };
    for row in session.rows(sql, &[&remembered, &SILENT_MAX.as_secs_f64()])? {
        let reported: &str = row.try_get(3)?;
        let (version, copy) = reported.split_once(COPY_SEPARATOR).unwrap_or((reported, ""));
        let (version, settings) = version.split_once(SETTINGS_SEPARATOR).unwrap_or((version, ""));
        let settings = settings.split(' ').filter_map(|setting| setting.split_once('='));
        status.head = number(&row, 5)?;
        status.replicas.push(ReplicaStatus {
            address: row.try_get(0)?,
            behind: number(&row, 1)?,
            since_report: Duration::from_millis(number(&row, 2)?),
            version: version.trim_end_matches(FAILING_NOTE).into(),
            seq: number(&row, 6)?,
            copy: CopyState::parse(copy),
            is_failing: version.ends_with(FAILING_NOTE),
            settings: settings.map(|(name, fingerprint)| (name.into(), fingerprint.into())).collect(),
            schema: number(&row, 4)?,
        });
    }
    Ok(status)
}
