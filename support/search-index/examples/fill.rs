//! Adds synthetic requests from the last 90 days to the index of a stopped test node, to measure the console's screens.
//!
//!     cargo run --release -p tally-search-index --example fill -- DATA_DIR/console/activity.db TENANT COUNT

#[path = "../benches/support/synthetic.rs"]
mod synthetic;

use std::time::{SystemTime, UNIX_EPOCH};
use tally_search_index::Index;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [path, tenant, count] = arguments.as_slice() else { return Err("usage: fill FILE TENANT COUNT".into()) };
    let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    Ok(Index::open(path.as_ref())?.insert_synthetic_events(synthetic::requests(tenant, count.parse()?, now))?)
}
