//! Compares optimised builds of the last release and the current code. `xtask/scripts/bench/compare.py` measures them.

use std::path::Path;
use std::process::Command;

use crate::command::run_step;
use crate::released;

/// Builds both sets of programs, and prints the comparison.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let (release, current) = released::build_optimised(root)?;
    let mut script = Command::new("python3");
    run_step(root, "comparison", script.args(["xtask/scripts/bench", "compare"]).args([release, current]))
}
