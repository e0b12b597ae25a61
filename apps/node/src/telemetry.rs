//! Monitoring for operators: metrics, traces, and a log without card numbers.

pub mod causes;
pub mod metrics;
pub mod scrub;
pub mod stages;
pub mod traces;
