//! A fault-injecting PKCS#11 module for tests. It loads the real module named by `P11FAULT_MODULE` and forwards every
//! call to it. The rules file named by `P11FAULT_FILE` selects the faults, and is reread whenever it changes:
//!
//! ```text
//! FUNCTION|* [rv=0x30] [delay_ms=50] [hang] [count=N] [skip=N] [close_all=SLOT] [after] [flip] [crash]
//! device luna-7-fips|luna-7-fips-export|cloudhsm-5
//! habit NAME [NUMBER]
//! ```
//!
//! `rv` is returned instead of making the call. With `after`, the call is made first, which simulates a lost reply.
//! `hang` blocks until the file changes, then makes the call. `close_all` first closes all real sessions of the slot.
//! `flip` flips a bit of the output, in the last byte if it is data, and ignores calls without output such as length
//! queries. `crash` aborts the process, as a buggy module would. `skip` lets the first N calls pass, and `count` limits
//! the fault to N calls.
//!
//! The first matching rule applies. A line that cannot be parsed makes every call fail with [`UNREADABLE`]. If
//! `P11FAULT_LOG` names a file, the name of each faulted function is appended to it. A `device` line makes the real
//! module emulate that device (see the `device` module), and each `habit` line adds one habit (see `habits`).
//!
//! The module offers the PKCS#11 2.40 interface through `C_GetFunctionList`. Use it only in tests.
#![expect(
    unsafe_code,
    reason = "a C interface is called and offered; the unsafe part is `table`, `output`, `habits` and `device`"
)]

mod device;
mod habits;
mod output;
mod rules;
mod table;

pub use rules::UNREADABLE;
pub use table::C_GetFunctionList;

/// The file name of the module as cargo builds it, beside the programs that depend on this crate.
pub const FILE_NAME: &str = "libp11fault.so";
