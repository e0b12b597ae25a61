//! Calls for event sinks, log witnesses and time stamps.
