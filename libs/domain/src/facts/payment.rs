//! Facts of a file of bank payments.

use super::Amount;
use crate::facts::account::{Account, Agent};
use crate::facts::currency::Currency;

/// A decoded file of credit transfers, with everything that a bank acts on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PaymentFacts {
    /// The sender's id of the file.
    pub message_id: String,
    /// The creation time, as written by the sender.
    pub created: String,
    /// Name of the party that sends it; empty if the file has none.
    pub initiator: String,
    pub currency: Currency,
    /// All amounts together, in the currency's minor unit; the control sum where the file has one.
    pub total: Amount,
    /// Blocks of transfers that share a debtor and a day; never empty.
    pub blocks: Vec<PaymentBlock>,
}

impl PaymentFacts {
    /// How many transfers the file has.
    pub fn count(&self) -> usize {
        self.blocks.iter().map(|block| block.transfers.len()).sum()
    }
}

/// Transfers from one account on one day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PaymentBlock {
    pub id: String,
    /// Name of the party that pays; empty if the file has none.
    pub debtor_name: String,
    /// Account that pays.
    pub debtor: Account,
    /// Currency of that account, if the file has it. If the amounts are in another one, the bank exchanges money.
    pub debtor_currency: Option<Currency>,
    /// Date of the payment, or date and time, as written.
    pub execution_date: String,
    /// The transfers; never empty.
    pub transfers: Vec<CreditTransfer>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreditTransfer {
    /// The sender's id, which the creditor sees.
    pub end_to_end_id: String,
    /// The amount, in the currency's minor unit. Always positive.
    pub amount: Amount,
    /// Name of the party that is paid.
    pub creditor_name: String,
    /// Account that is paid.
    pub creditor: Account,
    /// Bank of the creditor, if the file names one.
    pub bank: Option<Agent>,
    /// The name and address that the file gives for that bank instead of a BIC or a clearing number. Rules do not see it.
    pub bank_in_words: Option<String>,
    /// The currency of the creditor's account, if the file states one. Rules do not see it.
    pub creditor_currency: Option<Currency>,
    /// Instructions to the bank on how to pay.
    pub terms: PaymentTerms,
}

/// Instructions to a bank on how to pay. Codes are as written, and empty if the file has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PaymentTerms {
    /// Service level, such as `SEPA` or `URGP`; `Prtry:` and the text for one of the bank's own.
    pub service: String,
    /// Further service levels that apply as well.
    pub other_services: Vec<String>,
    /// Local instrument, such as `INST`; `Prtry:` and the text for one of the bank's own.
    pub instrument: String,
    /// The party that bears the charges: `DEBT`, `CRED`, `SHAR` or `SLEV`.
    pub charge_bearer: String,
    /// Whether the priority is `HIGH`.
    pub urgent: bool,
}
