//! Calls through a real outbound process to a processor on loopback.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests fail loudly")]

mod calls {
    pub mod authentication;
    pub mod certificates;
    pub mod connections;
    pub mod process;
    pub mod responses;
    pub mod rig;
}

// Including the one file keeps the SDK and the policy engine out of this crate's tests.
#[expect(dead_code, reason = "other tests use the remaining behaviors")]
#[path = "../../../tools/devtools/src/dev/processor.rs"]
mod test_processor;
