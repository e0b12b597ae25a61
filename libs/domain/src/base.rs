//! Names, IDs and other plain values.

pub mod algorithm;
pub mod backoff;
pub mod chain;
pub mod coded_text;
pub mod decimal;
mod described;
pub mod digest;
pub mod edition;
pub mod exact_scheme;
pub mod freeze_name;
pub mod hsm_level;
pub mod ids;
pub mod network;
pub mod next_step;
pub mod path;
pub mod scheme;
pub mod secret;
pub mod share;
pub mod text;
pub mod threshold;
pub mod time;
