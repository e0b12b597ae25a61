//! Keeps key shares out of swap, because they may be on disk only in encrypted form.

use crate::config::{Config, Mode};
use anyhow::bail;
use std::fs::read_to_string;
use std::path::Path;
use tally_hsm_adapter::memory;

/// Tells the operator that swap is enabled and the process cannot lock its memory.
const SWAP_WARNING: &str = "key shares could be written to the swap area, because this machine has one and this \
     process may not lock its memory: under systemd set `LimitMEMLOCK=infinity` or `MemorySwapMax=0`, in a container \
     allow it no swap or unlimited locked memory (`--ulimit memlock=-1`), or switch swap off (`swapoff -a`)";

/// Locks all memory of this process, or makes sure that there is no swap area for it.
///
/// # Errors
/// In production, when there is a swap area and the memory cannot be locked. In development that is only a warning in
/// the log.
pub fn prevent_swapping(config: &Config) -> anyhow::Result<()> {
    match (swap_risk(), config.mode) {
        (None, _) => Ok(()),
        (Some(risk), Mode::Production) => bail!(risk),
        (Some(risk), Mode::Development) => {
            tracing::warn!("{risk}; in production the node would not start");
            Ok(())
        }
    }
}

/// Locks this process's memory if permitted. Returns why shares could still be swapped, or `None` if they cannot.
pub fn swap_risk() -> Option<&'static str> {
    (!memory::lock_all() && swap_is_on()).then_some(SWAP_WARNING)
}

/// Whether the system has a swap area that this process may use. Assumes one if the list of swap areas cannot be read.
fn swap_is_on() -> bool {
    let areas = read_to_string("/proc/swaps").map_or(1, |text| text.lines().skip(1).count());
    let group = read_to_string("/proc/self/cgroup").unwrap_or_default();
    areas > 0 && !cgroup_forbids_swap(&group, |path| read_to_string(Path::new("/sys/fs/cgroup").join(path)).ok())
}

/// Whether the control group of a process, or one above it, may not swap (cgroup v2, `memory.swap.max`).
fn cgroup_forbids_swap(group: &str, read: impl Fn(&Path) -> Option<String>) -> bool {
    let path = group.lines().find_map(|line| line.strip_prefix("0::/"));
    let swap_disabled = |dir: &Path| read(&dir.join("memory.swap.max")).is_some_and(|max| max.trim() == "0");
    path.is_some_and(|path| Path::new(path).ancestors().any(swap_disabled))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroup_with_swap_disabled_is_found_at_any_level() {
        let limits = |path: &Path| match path.to_str().unwrap() {
            "system.slice/tallyd.service/memory.swap.max" => Some("0\n".to_owned()),
            "system.slice/memory.swap.max" | "user.slice/memory.swap.max" => Some("max\n".to_owned()),
            _ => None,
        };
        assert!(cgroup_forbids_swap("0::/system.slice/tallyd.service\n", limits));
        assert!(cgroup_forbids_swap("1:cpu:/\n0::/system.slice/tallyd.service/inner\n", limits));
        for allowed in
            ["0::/system.slice/other.service\n", "0::/user.slice\n", "0::/\n", "4:memory:/system.slice\n", ""]
        {
            assert!(!cgroup_forbids_swap(allowed, limits), "{allowed}");
        }
        assert!(
            cgroup_forbids_swap("0::/\n", |path| (path == Path::new("memory.swap.max")).then(|| "0\n".into())),
            "a container"
        );
    }
}
