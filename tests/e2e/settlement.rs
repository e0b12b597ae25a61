//! `tally send` and `tally reconcile` with a cluster and real chains (`clients/test/settlement*.py`).

use crate::harness::stock;
use crate::packages::run_script;

/// With `TALLY_LONG_RUN` set, as by `cargo xtask long settlement`, the script also runs its slow tests.
#[test]
fn payments_land_once_and_are_reconciled() {
    run_script("settlement.py", |python| python.env("ANVIL", stock::anvil()));
}
