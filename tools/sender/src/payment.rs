//! A payment: what the caller has ordered, and how far it has got.

use crate::fees::price_cap;
use crate::slot::Place;
use crate::text::Text;
use alloy_primitives::{Address, B256};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tally_chains::{erc20_transfer_input, parse_evm_address_on};
use tally_cli_support::clock::now;
use tally_cli_support::input;
use tally_domain::Reason;
use tally_domain::decimal::parse_units;

/// Long enough for a UUID or a hash with a prefix.
const ID_MAX_BYTES: usize = 128;

/// Several times the 39 digits of the largest amount, to allow for leading and trailing zeros.
const AMOUNT_MAX_BYTES: usize = 128;

/// A payment as the caller gives it.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Order {
    /// Your name for the payment, and its idempotency key: up to 128 letters, digits, `.`, `_` or `-`.
    #[arg(long)]
    pub id: String,
    /// The asset's symbol in the active bundle, such as USDC.
    #[arg(long, value_name = "SYMBOL")]
    pub asset: String,
    /// The amount in the asset's main unit, such as 12.5.
    #[arg(long)]
    pub amount: String,
    /// The payee's address.
    #[arg(long, value_name = "ADDRESS", required_unless_present = "to_path")]
    pub to: Option<String>,
    /// Pay the key's own address at this declared path. If --to is given too, it must be that address.
    #[arg(long, value_name = "PATH")]
    pub to_path: Option<String>,
    /// Pay from this declared path, and from no other.
    #[arg(long, value_name = "PATH")]
    pub from_path: Option<String>,
    /// If a limit is used up, wait this long for budget, such as 8h. The time counts from when the ID is first added.
    #[arg(long, value_name = "DURATION", value_parser = input::span)]
    pub wait_for_budget: Option<u64>,
    /// A note for approvers and the audit log. Without one, they see the payment ID.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub note: String,
}

/// A mistake of the caller.
#[derive(Debug, thiserror::Error)]
pub enum Rejection {
    /// A part of the order is not valid.
    #[error("{0}")]
    Invalid(String),
    /// The payment ID has been used with other content.
    #[error("this ID belongs to a payment with another {0}; look that payment up before you use a new ID")]
    IdReused(&'static str),
    #[error("the outbox has no payment with this ID; `tally send list` shows its payments")]
    NotFound,
}

/// Why a payment is made. The sender itself adds all but the first kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    #[default]
    Payment,
    Sweep,
    /// The coin for a sweep's fee.
    Gas,
    /// What an approval address lacks for a signed transaction.
    Funding,
}

impl Kind {
    pub(crate) fn is_for_sweep(self) -> bool {
        matches!(self, Self::Sweep | Self::Gas)
    }
}

/// An order in its canonical spelling.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Terms {
    pub(crate) id: String,
    pub(crate) asset: String,
    pub(crate) amount: String,
    pub(crate) to: Text<Address>,
    pub(crate) note: String,
    #[serde(default)]
    pub(crate) kind: Kind,
    /// Without it, the sender chooses between `path` and the approval paths.
    pub(crate) from_path: Option<String>,
    pub(crate) to_path: Option<String>,
    /// In wei.
    pub(crate) max_gas_price: Option<u128>,
    pub(crate) budget_deadline_ms: Option<u64>,
}

impl Terms {
    /// The order's paths must be canonical. `own_payee` is the address at its `to_path`.
    pub(crate) fn of(order: Order, chain_id: u64, own_payee: Option<Address>) -> Result<Self, Rejection> {
        let Order { id, asset, amount, to, note, from_path, to_path, wait_for_budget } = order;
        let is_id = id.len() <= ID_MAX_BYTES
            && id.starts_with(|first: char| first.is_ascii_alphanumeric())
            && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_id {
            let form = "1 to 128 letters, digits, `.`, `_` or `-`, and start with a letter or digit";
            return Err(Rejection::Invalid(format!("`id` must have {form}")));
        }
        let to = to.map(|to| parse_evm_address_on(&[chain_id], &to).map(Address::from)).transpose();
        let to = to.map_err(|cause| Rejection::Invalid(format!("`to`: {cause}")))?;
        let to = to.or(own_payee).ok_or_else(|| Rejection::Invalid("give `to` or `to_path`".into()))?;
        if let Some(own) = own_payee.filter(|own| *own != to) {
            return Err(Rejection::Invalid(format!("`to` is not the address at `to_path`, which is {own}")));
        }
        if to.is_zero() {
            return Err(Rejection::Invalid("`to` is the zero address, from which nobody can spend".into()));
        }
        let amount = match digits(&amount).map_err(|cause| Rejection::Invalid(format!("`amount` {cause}")))? {
            (whole, "") => whole.to_owned(),
            (whole, fraction) => format!("{whole}.{fraction}"),
        };
        let budget_deadline_ms = wait_for_budget.map(|ms| now().plus(ms).0);
        Ok(Self { id, asset, amount, to: Text(to), note, from_path, to_path, budget_deadline_ms, ..Self::default() })
    }

    pub(crate) fn price_cap(&self, max_fee: u128, gas: u64) -> u128 {
        price_cap(max_fee, gas).min(self.max_gas_price.unwrap_or(u128::MAX))
    }

    pub(crate) fn is_past_deadline(&self) -> bool {
        self.budget_deadline_ms.is_some() && !self.may_wait_for_budget()
    }

    pub(crate) fn may_wait_for_budget(&self) -> bool {
        self.budget_deadline_ms.is_some_and(|deadline| now().0 < deadline)
    }

    /// Fails unless these terms repeat the earlier ones.
    pub(crate) fn check_repeats(&self, earlier: &Self) -> Result<(), Rejection> {
        let parts = [
            ("asset", self.asset == earlier.asset),
            ("amount", self.amount == earlier.amount),
            ("payee", self.to == earlier.to),
            ("note", self.note == earlier.note),
            ("sending path", self.from_path == earlier.from_path),
            ("receiving path", self.to_path == earlier.to_path),
        ];
        parts.into_iter().find(|(_, is_same)| !is_same).map_or(Ok(()), |(part, _)| Err(Rejection::IdReused(part)))
    }
}

/// Splits a positive amount at its point, and removes needless zeros.
fn digits(amount: &str) -> Result<(&str, &str), String> {
    let (whole, fraction) = amount.split_once('.').unwrap_or((amount, "0"));
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if amount.len() > AMOUNT_MAX_BYTES || !is_number(whole) || !is_number(fraction) {
        return Err("must be a number such as 1250.75, without a sign, a unit or separators".into());
    }
    match (whole.trim_start_matches('0'), fraction.trim_end_matches('0')) {
        ("", "") => Err("must be more than zero".into()),
        ("", fraction) => Ok(("0", fraction)),
        parts => Ok(parts),
    }
}

/// Converts an amount to the asset's smallest units. The error completes a sentence about the amount.
pub(crate) fn parse_amount(amount: &str, decimals: u8) -> Result<u128, String> {
    let (whole, fraction) = digits(amount)?;
    if fraction.len() > decimals.into() {
        return Err(format!("has more than the asset's {decimals} decimal places; round it"));
    }
    parse_units(whole, fraction, decimals.into()).ok_or_else(|| "is too large".into())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Transfer {
    /// `None` is the native coin.
    pub(crate) token: Option<Text<Address>>,
    pub(crate) units: u128,
    pub(crate) to: Text<Address>,
}

/// The fields of a transaction that determine its effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) to: Address,
    pub(crate) value: u128,
    pub(crate) input: Vec<u8>,
}

impl Transfer {
    /// The *filler*: an empty transaction to the sender itself, which only uses up a nonce.
    pub(crate) fn filler(from: Address) -> Self {
        Self { token: None, units: 0, to: Text(from) }
    }

    pub(crate) fn call(&self) -> Call {
        match self.token {
            None => Call { to: self.to.0, value: self.units, input: Vec::new() },
            Some(Text(to)) => {
                Call { to, value: 0, input: erc20_transfer_input(self.to.0.into_array(), self.units.into()) }
            }
        }
    }
}

/// The states of docs/integrate/sending.md.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub(crate) enum State {
    #[default]
    Queued,
    Signing,
    AwaitingApproval,
    Sent,
    Mined,
    Stopping,
    Paid,
    Refused,
    Cancelled,
    Failed,
    Unknown,
}

impl State {
    pub(crate) fn is_final(self) -> bool {
        matches!(self, Self::Paid | Self::Refused | Self::Cancelled | Self::Failed | Self::Unknown)
    }

    pub(crate) fn name(self) -> String {
        json!(self).as_str().unwrap_or_default().into()
    }
}

/// Why a payment waits or has ended: a code for programs, and advice for people.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct Notice {
    pub(crate) reason: String,
    pub(crate) detail: String,
}

impl Notice {
    pub(crate) fn new(reason: &str, detail: impl Into<String>) -> Self {
        Self { reason: reason.into(), detail: detail.into() }
    }

    pub(crate) fn fee_cap() -> Self {
        let detail = "The transaction needs a higher fee than `max_fee` allows. Wait for fees to fall, or raise \
             `max_fee` and restart the sender.";
        Self::new("FEE_CAP", detail)
    }

    pub(crate) fn path_busy(path: &str) -> Self {
        Self::new("PATH_BUSY", format!("The payment waits for earlier ones from {path}."))
    }

    pub(crate) fn awaits_budget() -> Self {
        let detail = "A limit has too little budget, and the payment waits. `tally policy limits` shows the limits.";
        Self::new(Reason::VelocityLimit.as_str(), detail)
    }

    pub(crate) fn approved_without_budget() -> Self {
        Self::new(Reason::VelocityLimit.as_str(), format!("The payment is approved. {}", Self::awaits_budget()))
    }

    pub(crate) fn budget_deadline() -> Self {
        Self::new(Reason::VelocityLimit.as_str(), "The deadline has passed while the payment waited for budget.")
    }

    pub(crate) fn is(&self, reason: Reason) -> bool {
        self.reason == reason.as_str()
    }

    /// The nodes' own text advises an unfreeze, but the freeze may be the response to a theft.
    pub(crate) fn frozen() -> Self {
        let detail = "The key is frozen, and the payment waits. Find out why before anyone unfreezes it: `tally key \
             show` names who has frozen it. See docs/runbooks/freezes.md.";
        Self::new(Reason::Frozen.as_str(), detail)
    }

    pub(crate) fn ending(self, state: State) -> Ending {
        Ending { state, notice: Some(self) }
    }
}

/// A final state, with its cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ending {
    pub(crate) state: State,
    pub(crate) notice: Option<Notice>,
}

impl Ending {
    pub(crate) const PAID: Self = Self { state: State::Paid, notice: None };
    pub(crate) const CANCELLED: Self = Self { state: State::Cancelled, notice: None };
}

/// An intent that this outbox has made for a payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnIntent {
    /// The position of its request ID in the payment's series.
    pub(crate) index: u64,
    pub(crate) digest: Text<B256>,
}

/// Whether a payment's intents ask for approval, so that limits with `unless_approval_asked` do not count them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Asking {
    #[default]
    No,
    /// Not yet, but such a limit has refused a signature. A simulation may keep missing that limit.
    Advised,
    Yes,
}

/// The part of a payment that the driver changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) state: State,
    pub(crate) notice: Option<Notice>,
    /// While this is set, the payment gets no other nonce and no final state.
    pub(crate) holds_nonce: bool,
    /// How the payment ends if another transaction takes its nonce. Without one, it is queued again.
    pub(crate) ending: Option<Ending>,
    pub(crate) needs_approval: bool,
    #[serde(default)]
    pub(crate) asking: Asking,
    #[serde(default)]
    pub(crate) has_lacked_budget: bool,
    pub(crate) intents: Vec<OwnIntent>,
    pub(crate) place: Option<Place>,
    pub(crate) request_id: Option<String>,
    pub(crate) transaction: Option<Text<B256>>,
    pub(crate) block: Option<u64>,
    /// Something that a person should look into, although it has not held up the payment.
    pub(crate) warning: Option<String>,
    /// When the payment was added, unless release 0.4.0 or an earlier one did that.
    pub(crate) added_ms: Option<u64>,
}

impl Progress {
    /// An ending waits for one more check of the cluster's requests, in case the outbox is an old copy.
    pub(crate) fn leave_nonce(&mut self) {
        self.state = if self.ending.is_some() { State::Stopping } else { State::Queued };
        self.place.take_if(|_| self.ending.is_none());
        self.holds_nonce = false;
        self.transaction = None;
        self.block = None;
    }

    pub(crate) fn end(&mut self, Ending { state, notice }: Ending) {
        self.state = state;
        self.notice = notice;
        self.holds_nonce = false;
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Payment {
    /// Its row in the outbox.
    pub(crate) row: i64,
    pub(crate) terms: Terms,
    /// It is fixed when the payment is added, so that a later bundle cannot change the token or the amount.
    pub(crate) transfer: Transfer,
    /// Whether the caller has asked to stop it.
    pub(crate) is_cancelled: bool,
    pub(crate) progress: Progress,
}

impl Payment {
    /// A payment that is not in the outbox.
    pub(crate) fn unsaved(terms: Terms, transfer: Transfer) -> Self {
        Self { row: 0, terms, transfer, is_cancelled: false, progress: Progress::default() }
    }
}

/// A payment as callers see it.
#[derive(Debug)]
pub struct Status {
    pub(crate) payment: Payment,
    pub(crate) sender_problem: Option<String>,
}

impl Status {
    /// The document that the command line and the agent return.
    pub fn to_json(&self) -> Value {
        let Payment { terms, progress, is_cancelled, .. } = &self.payment;
        let notice = progress.notice.as_ref();
        let place = progress.place.as_ref();
        json!({
            "id": terms.id, "asset": terms.asset, "amount": terms.amount, "to": terms.to, "note": terms.note,
            "kind": terms.kind, "from_path": terms.from_path, "to_path": terms.to_path,
            "budget_deadline_ms": terms.budget_deadline_ms,
            "state": progress.state, "final": progress.state.is_final(), "cancel_requested": is_cancelled,
            "reason": notice.map(|notice| &notice.reason), "detail": notice.map(|notice| &notice.detail),
            "from": place.map(|place| place.from), "path": place.map(|place| &place.path),
            "nonce": place.map(|place| place.nonce), "request_id": progress.request_id,
            "transaction": progress.transaction, "block": progress.block, "warning": progress.warning,
            "sender_problem": self.sender_problem.as_ref().filter(|_| !progress.state.is_final()),
        })
    }
}
