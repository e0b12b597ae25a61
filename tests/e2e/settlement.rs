//! `tally send` and `tally reconcile` with a cluster and real chains. The scripts are in `tests/settlement`.

use crate::harness::{programs, released, stock};
use crate::packages::run_script_in;
use std::process::Command;

/// The scripts import the cluster and other shared modules from `clients/test`.
fn run_script(name: &str, configure: impl FnOnce(&mut Command) -> &mut Command) {
    run_script_in("tests/settlement", name, |python| {
        configure(python.env("PYTHONPATH", tally_checkout::path("clients/test")))
    });
}

/// With `TALLY_LONG_RUN` set, as by `cargo xtask long settlement`, the script also runs its slow tests.
#[test]
fn payments_land_once_and_are_reconciled() {
    run_script("settlement.py", |python| {
        python.env("EVENTS_PYTHON", stock::events());
        python.env("ANVIL", stock::anvil()).env("LIBFAKETIME", programs::libfaketime())
    });
}

#[test]
fn sender_follows_a_daily_total_and_the_risk_provider() {
    run_script("send_asking.py", |python| python.env("ANVIL", stock::anvil()));
}

/// Runs a few seeds, or those that `TALLY_PAYMENTS_SEED` and `TALLY_PAYMENTS_SECONDS` select.
#[test]
fn random_histories_pay_once_and_report_the_truth() {
    run_script("payments.py", |python| python.env("ANVIL", stock::anvil()).env("LIBFAKETIME", programs::libfaketime()));
}

/// Runs fixed seeds, or those that `TALLY_EXCHANGE_SEED` and `TALLY_EXCHANGE_SECONDS` select. With
/// `TALLY_EXCHANGE_RELEASE` set, it runs the programs of the last release, and must find their known faults.
#[test]
fn deposits_are_right_on_imperfect_nodes() {
    run_script("hot_wallet_habits.py", |python| {
        if std::env::var_os("TALLY_EXCHANGE_RELEASE").is_some() {
            python.env("RELEASED_PROGRAMS", released::program("tally").parent().unwrap());
            python.env_remove(programs::DIGEST_VARIABLE);
        }
        python.env("ANVIL", stock::anvil())
    });
}

/// Runs one small history or, with `TALLY_LONG_RUN` set, one with 10,000 deposit addresses.
#[test]
fn books_of_an_exchange_match_the_chain() {
    run_script("hot_wallet.py", |python| {
        python.env("ANVIL", stock::anvil()).env("LIBFAKETIME", programs::libfaketime())
    });
}

/// Does nothing outside the long run `geth`, because building geth and waiting for its blocks both take minutes.
#[test]
fn exchange_works_on_geth() {
    if std::env::var_os("TALLY_LONG_RUN").is_some() {
        run_script("geth_exchange.py", |python| python.env("EVENTS_PYTHON", stock::events()));
    }
}
