//! The project's checks, as `cargo xtask`.
//!
//! It runs the [`tiers`] of tests ([`gate`]), the quick check ([`check`]) and the long runs ([`long`], [`fuzz`],
//! [`speed`]), and chooses among them for continuous integration ([`ci`]). It also generates the code of `proto/`
//! ([`codegen`]) and the [`manual`], enforces the project's own rules ([`tidy`], [`compile_fail`]), and records and
//! builds releases for the compatibility tests ([`record`], [`released`]). It links none of the product's crates.
#![expect(clippy::print_stdout, reason = "a tool for the terminal reports there")]

pub mod build;
mod cache;
pub mod check;
pub mod ci;
pub mod codegen;
mod command;
pub mod compile_fail;
pub mod declared_path;
pub mod fuzz;
pub mod gate;
pub mod long;
pub mod manual;
pub mod record;
pub mod released;
pub mod speed;
mod stages;
pub mod tidy;
pub mod tiers;
pub mod tools;
