//! Describes a file of bank payments for approvers.

use super::{Layout, payee_suffix, sanitize};
use crate::bundle::{Bundle, Payer};
use tally_domain::facts::{CreditTransfer, PaymentBlock, PaymentFacts, PaymentTerms};

pub(super) fn payment_file(bundle: &Bundle, layout: Layout, payer: Payer<'_>, file: &PaymentFacts) -> String {
    let id = layout.client_words(&file.message_id);
    let total = file.currency.format_amount(&file.total);
    let size = format!("{} transfers, {total} {} in all", file.count(), file.currency);
    let mut text = match layout {
        Layout::BeforeEditionFour => format!("payment file {id} of {size}"),
        Layout::Complete => format!("payment file of {size}; ID in the file: {id}"),
    };
    let mut append = |part: String| text.extend(["; ", &part]);
    let mut described = 0;
    for block in &file.blocks {
        // Terms are stated once for each run of transfers, or those of a block would be repeated thousands of times.
        for run in block.transfers.chunk_by(|a, b| a.terms == b.terms) {
            if let (Layout::Complete, Some(first)) = (layout, run.first()) {
                let numbers = format!("transfers {} to {}", described + 1, described + run.len());
                let line = |(label, value): (_, &str)| format!("{label} of {numbers}: {}", layout.client_words(value));
                terms(block, &first.terms).into_iter().map(line).for_each(&mut append);
            }
            run.iter().flat_map(|one| transfer(bundle, layout, payer, file, block, one)).for_each(&mut append);
            described += run.len();
        }
    }
    text
}

/// The label and the value of each term that the file sets.
fn terms<'a>(block: &PaymentBlock, terms: &'a PaymentTerms) -> Vec<(&'static str, &'a str)> {
    let PaymentTerms { service, other_services, instrument, charge_bearer, urgent } = terms;
    let services = std::iter::once(service).chain(other_services);
    let mut all: Vec<_> = services.map(|service| ("service level", service.as_str())).collect();
    all.push(("local instrument", instrument));
    all.push(("charge bearer", charge_bearer));
    all.extend(urgent.then_some(("priority", "HIGH")));
    all.extend(block.debtor_currency.map(|currency| ("currency of the paying account", currency.code())));
    all.retain(|(_, value)| !value.is_empty());
    all
}

fn transfer(
    bundle: &Bundle,
    layout: Layout,
    payer: Payer<'_>,
    file: &PaymentFacts,
    block: &PaymentBlock,
    transfer: &CreditTransfer,
) -> Vec<String> {
    let CreditTransfer { creditor, bank, .. } = transfer;
    let amount = file.currency.format_amount(&transfer.amount);
    let payment = format!("{amount} on {} from {} to {creditor}", sanitize(&block.execution_date), block.debtor);
    let name = layout.client_words(&transfer.creditor_name);
    let listed_name = payee_suffix(bundle, payer, creditor.as_str());
    if layout == Layout::BeforeEditionFour {
        return vec![format!("{payment} ({name}){listed_name}")];
    }
    let mut parts = vec![format!("{payment}{listed_name}"), format!("name in the file: {name}")];
    if let Some(bank) = bank {
        parts.push(format!("bank {bank}"));
        let warning = |country| format!("BANK IN ANOTHER COUNTRY than the account {creditor}: {bank} is in {country}");
        parts.extend(creditor.foreign_country_of(bank).map(warning));
    }
    let in_words = transfer.bank_in_words.as_deref().map(|words| layout.client_words(words));
    parts
        .extend(in_words.map(|words| format!("BANK WITHOUT A BIC, which may be in any country, in the file: {words}")));
    let converted = transfer.creditor_currency.filter(|currency| *currency != file.currency);
    parts.extend(converted.map(|currency| format!("the account {creditor} is in {currency}, so the bank converts")));
    parts
}
