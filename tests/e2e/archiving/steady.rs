//! Simulated days of card and wrap calls at a node with replicas, a retention of one day and tombstones that expire.
//! Only the cards may make its store and its database grow. `cargo xtask long steady` sets `TALLY_STEADY_DAYS`.

use super::expiry::{Clock, PERIOD_MS, enable_expiry, fail_over, start_replicas, wrap_at};
use super::prepare;
use crate::harness::archive::SEGMENT;
use crate::harness::cards::{bind_card, create_domain, hybrid, nth_card, reveal_params, spec, text};
use crate::harness::cluster::Cluster;
use crate::harness::ports;
use crate::harness::replicas::{Replica, owner};
use crate::harness::requests::key;
use crate::harness::vault::{ledger, wrap_request};
use futures_util::{StreamExt as _, stream};
use rusqlite::{Connection, OpenFlags};
use std::collections::BTreeMap;
use tally_client::{Client, RequestParams};
use tally_store_replica::testing::Postgres;
use tally_tokenization::Call;
use tally_tokenization::pan::Form;

const GROWTH_MAX_BYTES_PER_CALL: i64 = 2;

/// Tables grow by whole pages, which the few calls of the short run do not average out.
const SHORT_RUN_SLACK_BYTES: i64 = 64 << 10;

/// After these days, as many tombstones expire each day as are added.
const WARM_UP_DAYS: u64 = 4;

/// One more than in a real day, so that each morning all of the previous day's entries are older than the retention.
const DAY_HOURS: u64 = 25;

/// The calls and log entries of [`serve_customer`].
const CALLS: u64 = 4;
const ENTRIES: u64 = 3 * CALLS;

const CARD_TABLES: [&str; 2] = ["token", "fingerprint"];

async fn serve_customer(client: &Client, clock: &Clock, n: u64) {
    let signed = |params: RequestParams| client.sign_intent(params.issued_at(clock.now())).unwrap();
    let number = nth_card(n);
    let (id, card) = bind_card(client, &number, None);
    let params = RequestParams::tokens(key("cards"), "", Call::Tokenize { card: card.commitment() });
    let token = client.tokenize(&signed(params.request_id(id)), &card).await.unwrap().token;
    let revealed = client.reveal(&signed(reveal_params("cards", &token, Form::Full, "refund"))).await.unwrap();
    assert_eq!(text(&revealed), number);
    let (params, plain) = wrap_request(client, "vault", client.new_request_id().unwrap(), &[7; 32]);
    let blob = client.wrap(&signed(params), &plain).await.unwrap().blob;
    client.unwrap(&signed(RequestParams::unwrap(key("vault"), ledger(), &blob)), &blob).await.unwrap();
}

/// Fills the day's segment while the node removes older data, and waits for the removal. Returns the next customer.
async fn run_day(cluster: &Cluster, clock: &Clock, day: u64, segment: u64, first: u64) -> u64 {
    let client = cluster.at(0);
    if day.is_multiple_of(3) {
        wrap_at(&client, "vault", clock.now()).await.expect("the ID of three days ago is free");
    }
    let end = (day + 1) * segment;
    let next = first + (end - cluster.archive_status(0).await.log_size).div_ceil(ENTRIES);
    stream::iter(first..next).for_each_concurrent(16, |n| serve_customer(&client, clock, n)).await;
    let due = clock.now().minus(PERIOD_MS).0;
    cluster
        .wait_for_archive(0, |status| {
            status.archived_entries >= end
                && status.dropped_entries == end - segment
                && status.oldest_expirable_ms.is_none_or(|oldest| oldest > due)
        })
        .await;
    next
}

/// Sizes in bytes.
struct Usage {
    /// The pages of each of the store's tables, with its indexes.
    tables: BTreeMap<String, i64>,
    /// The pages that SQLite has freed and will reuse.
    free: i64,
    /// The rows of all tables in PostgreSQL.
    rows: i64,
}

impl Usage {
    fn measure(server: &Postgres, owner: &Replica) -> Self {
        // The journal grows and is cut in a cycle, so both measurements are taken at its lowest point. A snapshot
        // becomes due if the last one seems to be far behind, and deletes the entries before that one.
        for _ in 0..2 {
            let last = server.sql("postgres", "UPDATE tally_snapshot SET written = -1e12 RETURNING seq");
            server.wait_until("postgres", "SELECT written >= 0 FROM tally_snapshot");
            server.wait_until("postgres", "SELECT count(DISTINCT snapshot) = 1 FROM tally_piece");
            assert_eq!(server.sql("postgres", &format!("SELECT count(*) FROM tally_journal WHERE seq < {last}")), "0");
        }
        let names = server.sql("postgres", "SELECT relname FROM pg_stat_user_tables");
        let size = |name| server.sql("postgres", &format!("SELECT coalesce(sum(pg_column_size(t)), 0) FROM {name} t"));
        let rows = names.lines().map(|name| size(name).parse::<i64>().unwrap()).sum();

        let file = owner.config.with_extension("").join("tally.db");
        let store = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
        let sql = "SELECT tbl_name, sum(pgsize) FROM dbstat JOIN sqlite_schema USING (name) GROUP BY tbl_name";
        let mut query = store.prepare(sql).unwrap();
        let tables = query.query_map([], |row| <(String, i64)>::try_from(row)).unwrap().map(Result::unwrap).collect();
        let sql = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size";
        Self { tables, free: store.query_one(sql, [], |row| row.get(0)).unwrap(), rows }
    }

    fn cards(&self) -> i64 {
        CARD_TABLES.iter().map(|table| self.tables[*table]).sum()
    }

    fn store(&self) -> i64 {
        self.tables.values().sum::<i64>() - self.cards()
    }

    /// The snapshot is a copy of the store's file, including its cards and free pages.
    fn database(&self) -> i64 {
        self.rows - self.cards() - self.free
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_cards_make_the_store_and_the_database_grow_and_the_audit_passes() {
    let (days, segment, slack) = match std::env::var("TALLY_STEADY_DAYS") {
        Ok(days) => (days.parse().unwrap(), 16 * SEGMENT, 0),
        Err(_) => (4, SEGMENT, SHORT_RUN_SLACK_BYTES),
    };
    let mut cluster = prepare(None, None);
    enable_expiry(&cluster, 0, "1d");
    cluster.set_archive(0, "segment_entries", Some(&segment.to_string()));
    let mut clock = Clock::new(cluster.file("clock"));
    let server = Postgres::start(ports::free());
    let mut all = start_replicas(&mut cluster, &clock, &server).await;
    create_domain(&cluster.at(0), &spec("cards", hybrid())).await.unwrap();

    let mut customers = 0;
    for day in 0..WARM_UP_DAYS {
        clock.set(day * DAY_HOURS);
        customers = run_day(&cluster, &clock, day, segment, customers).await;
    }
    let warm_up = customers;
    let before = Usage::measure(&server, &all[0]);
    for day in WARM_UP_DAYS..WARM_UP_DAYS + days {
        clock.set(day * DAY_HOURS);
        if day == WARM_UP_DAYS + days / 2 {
            fail_over(&cluster, &mut all).await;
            clock.launch(&mut all[0]);
            owner(&cluster, &all, Some(0), 1).await;
        }
        customers = run_day(&cluster, &clock, day, segment, customers).await;
    }
    let after = Usage::measure(&server, &all[1]);

    let calls = ((customers - warm_up) * CALLS).cast_signed();
    for (table, bytes) in
        after.tables.iter().filter(|(table, bytes)| **bytes > 16 << 10 || **bytes != before.tables[*table])
    {
        println!("table {table}: {} -> {bytes} bytes", before.tables[table]);
    }
    println!("free pages: {} -> {} bytes", before.free, after.free);
    for (name, before, after) in
        [("store", before.store(), after.store()), ("database", before.database(), after.database())]
    {
        println!("the {name} without cards: {before} -> {after} bytes in {calls} calls");
        assert!(before > 0 && after - before < calls * GROWTH_MAX_BYTES_PER_CALL + slack);
    }
    assert!(after.free < 2 * before.store(), "free pages are reused");
    println!("the audit used {} KiB", super::retention::audit(&cluster));
}
