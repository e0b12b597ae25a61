<?xml version="1.0" encoding="UTF-8"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:camt.053.001.08">
  <BkToCstmrStmt>
    <GrpHdr><MsgId>DAILY-0305</MsgId><CreDtTm>2030-03-06T04:10:00Z</CreDtTm></GrpHdr>
    <Stmt>
      <Id>2030-045</Id>
      <StmtPgntn><PgNb>1</PgNb><LastPgInd>true</LastPgInd></StmtPgntn>
      <ElctrncSeqNb>45</ElctrncSeqNb>
      <FrToDt><FrDtTm>2030-03-05T00:00:00+01:00</FrDtTm><ToDtTm>2030-03-05T23:59:59+01:00</ToDtTm></FrToDt>
      <Acct>
        <Id><Othr><Id>532013000</Id></Othr></Id>
        <Svcr>
          <FinInstnId>
            <BICFI>COBADEFFXXX</BICFI>
            <ClrSysMmbId><ClrSysId><Cd>DEBLZ</Cd></ClrSysId><MmbId>37040044</MmbId></ClrSysMmbId>
          </FinInstnId>
        </Svcr>
      </Acct>
      <Bal>
        <Tp><CdOrPrtry><Cd>OPBD</Cd></CdOrPrtry></Tp>
        <Amt Ccy="EUR">3737.50</Amt><CdtDbtInd>CRDT</CdtDbtInd><Dt><Dt>2030-03-05</Dt></Dt>
      </Bal>
      <Bal>
        <Tp><CdOrPrtry><Cd>CLBD</Cd></CdOrPrtry></Tp>
        <Amt Ccy="EUR">782.50</Amt><CdtDbtInd>DBIT</CdtDbtInd><Dt><Dt>2030-03-05</Dt></Dt>
      </Bal>
      <Ntry>
        <Amt Ccy="EUR">4620.00</Amt>
        <CdtDbtInd>DBIT</CdtDbtInd>
        <Sts><Cd>BOOK</Cd></Sts>
        <BookgDt><DtTm>2030-03-05T11:30:00+01:00</DtTm></BookgDt>
        <AcctSvcrRef>B-0305-1</AcctSvcrRef>
        <BkTxCd><Domn><Cd>PMNT</Cd><Fmly><Cd>ICDT</Cd><SubFmlyCd>XBCT</SubFmlyCd></Fmly></Domn></BkTxCd>
        <NtryDtls>
          <TxDtls>
            <Refs><EndToEndId>USD-1</EndToEndId></Refs>
            <Amt Ccy="EUR">4600.00</Amt>
            <CdtDbtInd>DBIT</CdtDbtInd>
            <AmtDtls><InstdAmt><Amt Ccy="USD">5000.00</Amt></InstdAmt></AmtDtls>
            <Chrgs><Rcrd><Amt Ccy="EUR">20.00</Amt><ChrgInclInd>true</ChrgInclInd></Rcrd></Chrgs>
            <RltdPties><Cdtr><Pty><Nm>Café Zoë</Nm></Pty></Cdtr></RltdPties>
          </TxDtls>
        </NtryDtls>
      </Ntry>
      <Ntry>
        <Amt Ccy="EUR">100.00</Amt>
        <CdtDbtInd>CRDT</CdtDbtInd>
        <Sts><Cd>BOOK</Cd></Sts>
        <BookgDt><Dt>2030-03-05</Dt></BookgDt>
        <AcctSvcrRef>B-0305-2</AcctSvcrRef>
        <BkTxCd><Domn><Cd>PMNT</Cd><Fmly><Cd>ICDT</Cd><SubFmlyCd>RRTN</SubFmlyCd></Fmly></Domn></BkTxCd>
        <NtryDtls>
          <TxDtls>
            <Refs><EndToEndId>WAGE-1</EndToEndId></Refs>
            <Amt Ccy="EUR">100.00</Amt>
            <CdtDbtInd>CRDT</CdtDbtInd>
            <RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>
          </TxDtls>
        </NtryDtls>
      </Ntry>
    </Stmt>
    <Stmt>
      <Id>2030-045-JPY</Id>
      <Acct><Id><Othr><Id>0012345678</Id></Othr></Id><Ccy>JPY</Ccy></Acct>
      <Bal>
        <Tp><CdOrPrtry><Cd>CLBD</Cd></CdOrPrtry></Tp>
        <Amt Ccy="JPY">90000</Amt><CdtDbtInd>CRDT</CdtDbtInd><Dt><Dt>2030-03-05</Dt></Dt>
      </Bal>
    </Stmt>
  </BkToCstmrStmt>
</Document>
