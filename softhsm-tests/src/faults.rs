//! Controls the fault injection module, `p11fault`.

use crate::kind::{Kind, TestHsm};
use std::path::{Path, PathBuf};

/// The rules in force for this process.
pub struct Faults {
    file: PathBuf,
    log: PathBuf,
}

impl Faults {
    /// Creates an HSM behind the fault injection module, and the controller for its faults.
    pub fn token<K: Kind>(dir: &Path) -> (TestHsm, Self) {
        (TestHsm { module: Self::module(), ..TestHsm::create::<K>(dir) }, Self::in_dir(dir))
    }

    /// The controller for the processes whose rules file is `faults` in `dir`.
    pub fn in_dir(dir: &Path) -> Self {
        Self { file: dir.join("faults"), log: dir.join("faulted") }
    }

    /// The fault injection module.
    pub fn module() -> PathBuf {
        // This crate depends on the module, so Cargo builds it next to the test binary.
        let module = std::env::current_exe().unwrap().with_file_name(p11fault::FILE_NAME);
        assert!(module.exists(), "{} is missing: run `cargo build -p tally-p11fault`", module.display());
        module
    }

    /// Replaces the fault rules and resets the call counts. Releases any hung calls.
    pub fn set(&self, rules: &str) {
        let next = self.file.with_extension("next");
        std::fs::write(&next, rules).unwrap();
        let _none = std::fs::remove_file(&self.log);
        std::fs::rename(next, &self.file).unwrap();
    }

    pub fn clear(&self) {
        self.set("");
    }

    /// The number of faults injected into `function` since the rules were last set.
    pub fn count(&self, function: &str) -> usize {
        std::fs::read_to_string(&self.log).unwrap_or_default().lines().filter(|l| *l == function).count()
    }
}
