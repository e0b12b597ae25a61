//! Makes a payroll (pain.001) in which each transfer has its own account, bank and amount.

/// Builds a file of `count` transfers. `number` becomes its message ID, which makes the file unique.
pub(super) fn file(number: u128, count: u16) -> String {
    let transfers: String = (0..count.into()).map(transfer).collect();
    format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.001.001.09"><CstmrCdtTrfInitn>
  <GrpHdr><MsgId>{number:x}</MsgId><CreDtTm>2026-01-01T00:00:00</CreDtTm><NbOfTxs>{count}</NbOfTxs><InitgPty/></GrpHdr>
  <PmtInf><PmtInfId>BENCH</PmtInfId><PmtMtd>TRF</PmtMtd><ReqdExctnDt><Dt>2026-01-01</Dt></ReqdExctnDt>
    <Dbtr/><DbtrAcct><Id><IBAN>DE89370400440532013000</IBAN></Id></DbtrAcct>
    <DbtrAgt><FinInstnId><BICFI>COBADEFF</BICFI></FinInstnId></DbtrAgt>
{transfers}  </PmtInf>
</CstmrCdtTrfInitn></Document>
"#
    )
}

fn transfer(index: u32) -> String {
    // No German bank code begins with 9, so a signed file pays nobody.
    let account = u128::from(90_000_000 + index) * 10_000_000_000 + u128::from(index);
    // ISO 13616: the country's letters, DE as 13 14, and two zeros follow the account.
    let check = 98 - (account * 1_000_000 + 131_400) % 97;
    let euros = 2_000 + index / 100;
    let cents = index % 100;
    format!(
        r#"    <CdtTrfTxInf>
      <PmtId><EndToEndId>SALARY-{index}</EndToEndId></PmtId>
      <Amt><InstdAmt Ccy="EUR">{euros}.{cents:02}</InstdAmt></Amt>
      <Cdtr><Nm>Employee {index}</Nm><PstlAdr><TwnNm>Berlin</TwnNm><Ctry>DE</Ctry></PstlAdr></Cdtr>
      <CdtrAcct><Id><IBAN>DE{check:02}{account}</IBAN></Id></CdtrAcct>
      <RmtInf><Ustrd>Salary for January</Ustrd></RmtInf>
    </CdtTrfTxInf>
"#
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn nodes_can_decode_the_generated_payroll() {
        assert_eq!(tally_chains::iso20022::payment(super::file(u128::MAX, 200).as_bytes()).unwrap().count(), 200);
    }
}
