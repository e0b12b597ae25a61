//! The protocol of log witnesses (C2SP's tlog-witness), and the policy for their cosignatures (tlog-policy).

mod policy;
pub mod protocol;

pub use policy::{BadPolicy, Cosignature, POLICY_MAX_BYTES, Quorum, WitnessPolicy, Witnessed};
