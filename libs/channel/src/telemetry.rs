//! Calls for metrics and traces.
