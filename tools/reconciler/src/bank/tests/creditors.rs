//! The creditors that a debit names, in each form in which banks list them.

use super::*;

/// The details of the batch `F`, without amounts.
fn listing(creditors: &[&str]) -> String {
    let items: String = creditors.iter().map(|creditor| format!("<TxDtls>{}</TxDtls>", to(creditor))).collect();
    format!("<NtryDtls><Btch><PmtInfId>F</PmtInfId><NbOfTxs>2</NbOfTxs></Btch>{items}</NtryDtls>")
}

/// The block `F` as one transaction.
fn merged(creditor: &str) -> String {
    details(&format!("<Refs><PmtInfId>F</PmtInfId></Refs>{}", to(creditor)))
}

#[test]
fn debit_matches_only_if_it_pays_the_signed_creditors() {
    let [wages] = wages();
    let all_to_ben = wages.replace(ANNA, BEN);
    let single = payment("F", &[("A", 300, BEN)]);
    let bank_code = "<CdtrAgt><FinInstnId><ClrSysMmbId><ClrSysId><Cd>GBDSC</Cd></ClrSysId><MmbId>601613</MmbId>
        </ClrSysMmbId></FinInstnId></CdtrAgt><Cdtr>";
    let by_number =
        single.replace(&format!("<IBAN>{BEN}</IBAN>"), "<Othr><Id>31926819</Id></Othr>").replace("<Cdtr>", bank_code);
    for (file, form, other) in [
        (&wages, listing(&[ANNA, BEN]), None),
        (&wages, listing(&[BEN]), None),
        (&wages, listing(&[ANNA, THIEF]), Some(THIEF)),
        (&wages, listing(&[THIEF]), Some(THIEF)),
        (&wages, merged(THIEF), Some(THIEF)),
        (&wages, merged(BEN), Some(BEN)),
        (&all_to_ben, merged(BEN), None),
        (&single, listing(&[BEN, THIEF]), Some(THIEF)),
        (&by_number, merged(BEN), None),
        (&by_number, listing(&[BEN]), None),
        (&by_number, merged(THIEF), Some(THIEF)),
    ] {
        let bank = Bank::new();
        let request = bank.sign(1, file);
        bank.import(&statement(1, 31, &[(2, -300, form.clone())]));
        assert_eq!(bank.status(request), other.is_none().then_some(Status::Paid), "{file} {form}");
        let finding = other.map(|iban| format!("another creditor account: {iban}"));
        bank.assert_findings(finding.as_deref().as_slice());
    }
}

#[test]
fn creditors_count_from_whichever_statement_names_them() {
    let plain = statement(1, 2, &[batch(2, 300, "F")]);
    for last_day in [2, 31] {
        let detailed = statement(1, last_day, &[(2, -300, listing(&[ANNA, THIEF]))]);
        for [first, second] in [[&plain, &detailed], [&detailed, &plain]] {
            let bank = Bank::new();
            let request = bank.sign(1, &wages()[0]);
            bank.import(first);
            bank.import(second);
            assert_eq!((bank.status(request), bank.doubts().as_str()), (None, ""));
            bank.assert_findings(&[THIEF]);
        }
    }
}
