//! The project's checks, as `cargo xtask`.
//!
//! It runs the checks that every change must pass, called the gate ([`ci`]), the quick check ([`check`]) and the long
//! runs ([`long`], [`fuzz`], [`speed`]). It also generates the code of `proto/` ([`codegen`]) and the [`manual`],
//! enforces the project's own rules ([`tidy`], [`compile_fail`]), and records and builds releases for the compatibility
//! tests ([`record`], [`released`]). No other crate depends on this one, and it depends on none of them.
#![expect(clippy::print_stdout, reason = "a tool for the terminal reports there")]

mod cache;
pub mod check;
pub mod ci;
pub mod codegen;
pub mod compile_fail;
pub mod fuzz;
pub mod long;
pub mod manual;
pub mod record;
pub mod released;
pub mod speed;
pub mod tidy;
mod tools;
