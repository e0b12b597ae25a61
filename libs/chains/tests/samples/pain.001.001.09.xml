<?xml version="1.0" encoding="UTF-8" standalone="yes"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.001.001.09" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:schemaLocation="urn:iso:std:iso:20022:tech:xsd:pain.001.001.09 pain.001.001.09.xsd">
  <CstmrCdtTrfInitn>
    <GrpHdr>
      <MsgId>MSG-9</MsgId>
      <CreDtTm>2026-11-21T22:01:00.250+01:00</CreDtTm>
      <NbOfTxs>1</NbOfTxs>
      <CtrlSum>20000</CtrlSum>
      <InitgPty>
        <Nm>Sender Ltd</Nm>
        <Id><OrgId><LEI>529900T8BM49AURSDO55</LEI></OrgId></Id>
        <CtctDtls><Nm>Treasury</Nm></CtctDtls>
      </InitgPty>
    </GrpHdr>
    <PmtInf>
      <PmtInfId>BLOCK-9</PmtInfId>
      <PmtMtd>TRF</PmtMtd>
      <BtchBookg>false</BtchBookg>
      <PmtTpInf>
        <InstrPrty>NORM</InstrPrty>
        <SvcLvl><Cd>URGP</Cd></SvcLvl>
        <LclInstrm><Cd>TRF1</Cd></LclInstrm>
        <CtgyPurp><Prtry>internal</Prtry></CtgyPurp>
      </PmtTpInf>
      <ReqdExctnDt><DtTm>2026-11-23T09:00:00Z</DtTm></ReqdExctnDt>
      <Dbtr>
        <Nm>Payer Ltd</Nm>
        <PstlAdr><StrtNm>High Street</StrtNm><Ctry>GB</Ctry><AdrLine>1</AdrLine><AdrLine>2</AdrLine></PstlAdr>
      </Dbtr>
      <DbtrAcct>
        <Id><IBAN>GB29NWBK60161331926819</IBAN></Id>
        <Tp><Cd>CACC</Cd></Tp>
        <Ccy>JPY</Ccy>
        <Nm>Main</Nm>
      </DbtrAcct>
      <DbtrAgt><FinInstnId><BICFI>NWBKGB2L</BICFI></FinInstnId></DbtrAgt>
      <UltmtDbtr><Nm>Parent plc</Nm></UltmtDbtr>
      <ChrgBr>DEBT</ChrgBr>
      <CdtTrfTxInf>
        <PmtId>
          <InstrId>I-9</InstrId>
          <EndToEndId>E-9</EndToEndId>
          <UETR>8a562c67-ca16-48ba-b074-65581be6f001</UETR>
        </PmtId>
        <Amt><InstdAmt Ccy="JPY">20000.00</InstdAmt></Amt>
        <CdtrAgt>
          <FinInstnId>
            <BICFI>DEUTDEFF500</BICFI>
            <ClrSysMmbId><ClrSysId><Cd>DEBLZ</Cd></ClrSysId><MmbId>37040044</MmbId></ClrSysMmbId>
            <LEI>7LTWFZYICNSX8D621K86</LEI>
            <Nm>Bank</Nm>
            <PstlAdr><Ctry>DE</Ctry></PstlAdr>
          </FinInstnId>
        </CdtrAgt>
        <Cdtr>
          <Nm>Payee GmbH</Nm>
          <PstlAdr><Ctry>DE</Ctry></PstlAdr>
          <CtryOfRes>DE</CtryOfRes>
        </Cdtr>
        <CdtrAcct><Id><IBAN>DE89370400440532013000</IBAN></Id></CdtrAcct>
        <UltmtCdtr><Nm>Child GmbH</Nm></UltmtCdtr>
        <Purp><Cd>GDDS</Cd></Purp>
        <RgltryRptg><Dtls><Cd>1</Cd></Dtls></RgltryRptg>
        <RltdRmtInf><RmtId>R-9</RmtId></RltdRmtInf>
        <RmtInf>
          <Strd>
            <RfrdDocAmt><DuePyblAmt Ccy="JPY">20000</DuePyblAmt></RfrdDocAmt>
            <CdtrRefInf><Ref>RF18539007547034</Ref></CdtrRefInf>
          </Strd>
        </RmtInf>
      </CdtTrfTxInf>
    </PmtInf>
  </CstmrCdtTrfInitn>
</Document>
