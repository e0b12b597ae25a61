//! Limit buckets and the reservations in them.

pub mod limit;
pub mod reservation;
