//! Delivery of events: formats them for people ([`notice`]), signs webhooks ([`webhook`]), reads a receiver's error
//! ([`response`]) and schedules retries ([`retry`]). It does not open a connection or read a clock.

pub mod notice;
pub mod response;
pub mod retry;
#[cfg(test)]
mod tests;
pub mod webhook;
