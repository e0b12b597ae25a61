//! Calls of every helper process.
