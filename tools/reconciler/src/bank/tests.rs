//! Tests of the bank statements, through a database. Amounts are whole euros, and days are those of March 2030.

mod creditors;
mod early_files;
mod matching;
mod statements;

use super::coverage::Coverage;
use crate::model::{RequestRow, Settlement, Status};
use crate::state;
use rusqlite::{Connection, params};
use std::io::Write as _;
use tally_domain::{
    Action, ClientId, ClusterId, ContentKind, DerivationPath, Digest, Intent, KeyName, Purpose, RequestId, Tenant,
    UnixMillis,
};

const OURS: &str = "DE89370400440532013000";
const ANNA: &str = "NL91ABNA0417164300";
const BEN: &str = "GB29NWBK60161331926819";
const THIEF: &str = "FR1420041010050500013M02606";

/// Noon on the last day of February 2030.
const DAY_ZERO_MS: i64 = 1_898_510_400_000;

/// A pain.001 with one block, whose ID is that of the file. A transfer is its ID, amount and creditor.
fn payment(id: &str, transfers: &[(&str, i64, &str)]) -> String {
    let transfer = |(id, amount, creditor): &(&str, i64, &str)| {
        format!(
            "<CdtTrfTxInf><PmtId><EndToEndId>{id}</EndToEndId></PmtId><Amt><InstdAmt Ccy='EUR'>{amount}</InstdAmt></Amt>
             <Cdtr><Nm>Payee</Nm></Cdtr><CdtrAcct><Id><IBAN>{creditor}</IBAN></Id></CdtrAcct></CdtTrfTxInf>"
        )
    };
    format!(
        "<Document xmlns='urn:iso:std:iso:20022:tech:xsd:pain.001.001.09'><CstmrCdtTrfInitn><GrpHdr><MsgId>{id}</MsgId>
         <CreDtTm>2030-03-01T09:00:00</CreDtTm><NbOfTxs>{}</NbOfTxs><InitgPty><Nm>Payer</Nm></InitgPty></GrpHdr>
         <PmtInf><PmtInfId>{id}</PmtInfId><PmtMtd>TRF</PmtMtd><ReqdExctnDt><Dt>2030-03-01</Dt></ReqdExctnDt>
         <Dbtr><Nm>Payer</Nm></Dbtr><DbtrAcct><Id><IBAN>{OURS}</IBAN></Id></DbtrAcct>{}</PmtInf>
         </CstmrCdtTrfInitn></Document>",
        transfers.len(),
        transfers.iter().map(transfer).collect::<String>()
    )
}

fn wages() -> [String; 1] {
    [payment("F", &[("A", 100, ANNA), ("B", 200, BEN)])]
}

fn signed_amount(amount: i64) -> String {
    let indicator = if amount < 0 { "DBIT" } else { "CRDT" };
    format!("<Amt Ccy='EUR'>{}.00</Amt><CdtDbtInd>{indicator}</CdtDbtInd>", amount.abs())
}

/// An entry's day, its amount, and its elements after the booking date.
type Entry = (u32, i64, String);

fn details(content: &str) -> String {
    format!("<NtryDtls><TxDtls>{content}</TxDtls></NtryDtls>")
}

fn with_id(id: &str) -> String {
    format!("<Refs><EndToEndId>{id}</EndToEndId></Refs>")
}

fn to(creditor: &str) -> String {
    format!("<RltdPties><CdtrAcct><Id><IBAN>{creditor}</IBAN></Id></CdtrAcct></RltdPties>")
}

fn debit(day: u32, amount: i64, id: &str) -> Entry {
    (day, -amount, details(&with_id(id)))
}

fn returned(day: u32, amount: i64, id: &str) -> Entry {
    (day, amount, details(&(with_id(id) + "<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")))
}

fn batch(day: u32, amount: i64, id: &str) -> Entry {
    (day, -amount, format!("<NtryDtls><Btch><PmtInfId>{id}</PmtInfId></Btch></NtryDtls>"))
}

fn balance(code: &str, day: u32, amount: i64) -> String {
    let amount = signed_amount(amount);
    format!("<Bal><Tp><CdOrPrtry><Cd>{code}</Cd></CdOrPrtry></Tp>{amount}<Dt><Dt>2030-03-{day:02}</Dt></Dt></Bal>")
}

/// A camt.053 with one `Stmt`. `head` holds its ID, numbers and balances.
fn document(head: &str, entries: &[Entry]) -> String {
    let entry = |(day, amount, rest): &Entry| {
        let amount = signed_amount(*amount);
        format!("<Ntry>{amount}<Sts><Cd>BOOK</Cd></Sts><BookgDt><Dt>2030-03-{day:02}</Dt></BookgDt>{rest}</Ntry>")
    };
    format!(
        "<Document><BkToCstmrStmt><Stmt>{head}<Acct><Id><IBAN>{OURS}</IBAN></Id></Acct>{}</Stmt>
         </BkToCstmrStmt></Document>",
        entries.iter().map(entry).collect::<String>()
    )
}

/// The statement for some days of an account that starts at 1,000. A daily one has its day as sequence number.
fn statement(from: u32, to: u32, history: &[Entry]) -> String {
    let after = |day: u32| 1000 + history.iter().filter(|entry| entry.0 <= day).map(|entry| entry.1).sum::<i64>();
    let number = if from == to { format!("<ElctrncSeqNb>{from}</ElctrncSeqNb>") } else { String::new() };
    let balances = balance("OPBD", from, after(from - 1)) + &balance("CLBD", to, after(to));
    let entries: Vec<_> = history.iter().filter(|entry| (from..=to).contains(&entry.0)).cloned().collect();
    document(&format!("<Id>S-{from}-{to}</Id>{number}{balances}"), &entries)
}

struct Bank(Connection);

impl Bank {
    fn new() -> Self {
        Self(state::in_memory())
    }

    /// Adds a signed request, as the log follower does.
    fn sign(&self, day: u32, file: &str) -> RequestRow {
        let row: i64 = self.0.query_row("SELECT count(*) + 1 FROM requests", [], |row| row.get(0)).unwrap();
        let intent = Intent {
            request_id: RequestId(i128::from(row).to_be_bytes()),
            tenant: Tenant::parse("acme").unwrap(),
            client: ClientId::parse("payouts").unwrap(),
            action: Action::Sign,
            key: KeyName::parse("bank").unwrap(),
            path: DerivationPath::default(),
            kind: ContentKind::Iso20022,
            chain: String::new(),
            content: file.into(),
            detached: None,
            purpose: Purpose::Transaction,
            not_before: UnixMillis(1),
            expires_at: UnixMillis(60_000),
            min_bundle_version: 1,
            note: String::new(),
            cluster: ClusterId::parse("test").unwrap(),
            statements: Vec::new(),
        };
        let payload = intent.to_bytes();
        let signed_ms = DAY_ZERO_MS + i64::from(day) * 86_400_000;
        let digest = Digest::of(&payload).0;
        self.0.execute("INSERT INTO log_intents VALUES (?, 1, NULL, ?)", params![digest, payload]).unwrap();
        let insert = "INSERT INTO requests (row, tenant, request_id, intent_digest, key, chain, kind, signed_ms)
            VALUES (?, 'acme', ?, ?, 'bank', '', 'iso20022', ?)";
        self.0.execute(insert, params![row, intent.request_id.to_string(), digest, signed_ms]).unwrap();
        RequestRow(row)
    }

    fn try_import(&self, text: &str) -> Result<(), String> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        super::import(&self.0, file.path()).map_err(|e| format!("{e:#}"))
    }

    /// Imports a statement, and settles with complete logs.
    fn import(&self, text: &str) {
        self.try_import(text).unwrap();
        super::settle(&self.0, true).unwrap();
    }

    fn settlement(&self, request: RequestRow) -> Settlement {
        state::settlement(&self.0, request).unwrap()
    }

    fn status(&self, request: RequestRow) -> Option<Status> {
        state::settlement(&self.0, request).map(|settlement| settlement.status)
    }

    /// The details of the findings, sorted.
    fn findings(&self) -> Vec<String> {
        let mut details: Vec<_> = state::findings(&self.0).into_iter().map(|stored| stored.finding.detail).collect();
        details.sort();
        details
    }

    /// Checks that there is exactly one finding for each text.
    #[track_caller]
    fn assert_findings(&self, texts: &[&str]) {
        let found = self.findings();
        let has_each = texts.iter().all(|text| found.iter().any(|detail| detail.contains(text)));
        assert!(found.len() == texts.len() && has_each, "{found:#?}");
    }

    fn coverage(&self) -> Coverage {
        super::coverage(&self.0).unwrap()
    }

    fn doubts(&self) -> String {
        self.coverage().doubts.into_iter().map(|doubt| doubt.detail).collect()
    }
}
