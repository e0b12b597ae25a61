//! Coverage-guided fuzzing of the target named by `TALLY_FUZZ_TARGET`, using libFuzzer with the stable compiler's
//! instrumentation. `cargo xtask long fuzz` builds and runs it. The examples are first written to the directory named
//! by `TALLY_FUZZ_CORPUS`.

#![no_main]
#![expect(clippy::panic, reason = "a setup error must stop the fuzzer")]

use std::path::PathBuf;
use std::sync::LazyLock;
use tally_fuzz::{Target, find_target, write_examples};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("TALLY_FUZZ_TARGET").unwrap_or_default();
    find_target(&name).unwrap_or_else(|| panic!("TALLY_FUZZ_TARGET names no target: {name:?}"))
});

fn prepare() {
    if let Some(corpus) = std::env::var_os("TALLY_FUZZ_CORPUS") {
        write_examples(&TARGET, &PathBuf::from(corpus)).unwrap_or_else(|e| panic!("cannot write the corpus: {e}"));
    }
}

libfuzzer_sys::fuzz_target!(init: prepare(), |bytes: &[u8]| {
    (TARGET.run)(bytes);
});
