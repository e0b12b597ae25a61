//! What an EVM endpoint shows: blocks, signatures, receipts and token logs, and what they mean for signed requests.

mod address;
mod balances;
mod block;
mod books;
mod json;
mod permits;
mod receipt;
mod request;
mod signature;
mod tokens;
mod trace;

pub use address::Parent;
pub use balances::{BalanceCall, MULTICALL};
pub use block::{Block, Deposit, Header, Shown};
pub use books::{Comparison, Flow, percent};
pub use json::{Malformed, text};
pub use permits::{CallData, TokenState};
pub use receipt::{Execution, Log, Receipt, TOKEN_TOPICS, TRANSFER_TOPIC, Transfer};
pub use request::{Expected, Outcome, Request, RequestKind};
pub use signature::Signed;
pub use tokens::{Allowance, Grant, GrantKind, Origin, TokenActivity, TokenEvent, TokenLedger, Unexplained};
pub use trace::{BlockTrace, InnerTransfer};
