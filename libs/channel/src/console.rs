//! Calls for approvals, rules and signed messages in the console.
