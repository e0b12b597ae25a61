//! Networking: TLS, caller identification (`caller`), links to the other nodes (`links`) and admission control
//! (`load`).

pub mod call_metrics;
pub mod caller;
mod coalesce;
pub mod connections;
pub mod cpu_burst;
pub mod deadline;
mod dial;
pub mod expiry;
pub mod forwarded_caller;
pub mod gate;
pub mod helper;
pub mod large;
pub mod links;
pub mod load;
pub mod owner;
pub mod stall;
pub mod tls;
pub mod typed_errors;
pub mod wire;
