//! What an EVM endpoint shows: blocks, signatures, receipts and token logs, and what they mean for signed requests.

mod address;
mod balances;
mod block;
mod json;
mod receipt;
mod request;
mod signature;
mod tokens;

pub use address::Parent;
pub use balances::{BalanceCall, MULTICALL};
pub use block::{Block, Header, Shown};
pub use json::{Malformed, text};
pub use receipt::{Execution, Log, Receipt, TOKEN_TOPICS, TRANSFER_TOPIC, Transfer};
pub use request::{Expected, Outcome, Request, RequestKind};
pub use signature::Signed;
pub use tokens::{Allowance, Grant, GrantKind, Origin, TokenActivity, TokenEvent, TokenLedger, Unexplained};
