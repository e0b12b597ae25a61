//! `tally send`.
