"""`tally reconcile --statement`, with payment files that the cluster has signed."""

import sys
import unittest
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import cluster
import settlement
from settlement import Key, Reconciler

RULES = """
@id("test-bank") permit (principal in Group::"payouts", action == Action::"sign_payment", resource == Key::"wages");
"""
ACCOUNT, PAYEE = "DE89370400440532013000", "NL91ABNA0417164300"
# Nodes refuse this bank reference in an outcome, because it looks like a card number.
NUMERIC_REFERENCE = "4111111111111111"
TODAY = datetime.now(UTC).date()


def day(offset: int) -> str:
    return (TODAY + timedelta(days=offset)).isoformat()


def save(text: str, encoding: str = "utf-8") -> Path:
    file = settlement.new_folder() / "file.xml"
    file.write_text(text, encoding=encoding)
    return file


def sign(key: Key, name: str, count: int) -> str:
    """Signs a file of transfers of 10 EUR with the IDs NAME-0, NAME-1 and so on. Returns the request's ID."""
    transfers = "".join(
        f"""<CdtTrfTxInf><PmtId><EndToEndId>{name}-{n}</EndToEndId></PmtId><Amt><InstdAmt Ccy="EUR">10</InstdAmt></Amt>
        <Cdtr><Nm>Anna</Nm></Cdtr><CdtrAcct><Id><IBAN>{PAYEE}</IBAN></Id></CdtrAcct></CdtTrfTxInf>"""
        for n in range(count)
    )
    file = save(
        f"""<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.001.001.09"><CstmrCdtTrfInitn><GrpHdr>
        <MsgId>{name}</MsgId><CreDtTm>{day(0)}T09:00:00</CreDtTm><NbOfTxs>{count}</NbOfTxs>
        <InitgPty><Nm>Acme</Nm></InitgPty></GrpHdr><PmtInf><PmtInfId>{name}</PmtInfId><PmtMtd>TRF</PmtMtd>
        <ReqdExctnDt><Dt>{day(1)}</Dt></ReqdExctnDt><Dbtr><Nm>Acme</Nm></Dbtr>
        <DbtrAcct><Id><IBAN>{ACCOUNT}</IBAN></Id></DbtrAcct>{transfers}</PmtInf></CstmrCdtTrfInitn></Document>"""
    )
    return str(cluster.shared().tally(f"sign {key.name} --payment {file}")["request_id"])


def statement(offset: int, opening: int, *entries: tuple[int, str, str]) -> str:
    """The statement of one day. An entry is its amount, the bank's reference and the content of `NtryDtls`."""

    def amount(euros: int) -> str:
        return f'<Amt Ccy="EUR">{abs(euros)}.00</Amt><CdtDbtInd>{"DBIT" if euros < 0 else "CRDT"}</CdtDbtInd>'

    date = f"<Dt>{day(offset)}</Dt>"
    balances = "".join(
        f"<Bal><Tp><CdOrPrtry><Cd>{code}</Cd></CdOrPrtry></Tp>{amount(euros)}<Dt>{date}</Dt></Bal>"
        for code, euros in (("OPBD", opening), ("CLBD", opening + sum(entry[0] for entry in entries)))
    )
    booked = "".join(
        f"""<Ntry>{amount(euros)}<Sts><Cd>BOOK</Cd></Sts><BookgDt>{date}</BookgDt>
        <AcctSvcrRef>{reference}</AcctSvcrRef><BkTxCd/><NtryDtls>{details}</NtryDtls></Ntry>"""
        for euros, reference, details in entries
    )
    return f"""<Document xmlns="urn:iso:std:iso:20022:tech:xsd:camt.053.001.08"><BkToCstmrStmt>
        <GrpHdr><MsgId>M{offset}</MsgId><CreDtTm>{day(offset)}T23:00:00</CreDtTm></GrpHdr><Stmt><Id>S{offset}</Id>
        <Acct><Id><IBAN>{ACCOUNT}</IBAN></Id></Acct>{balances}{booked}</Stmt></BkToCstmrStmt></Document>"""


def transaction(end_to_end_id: str, rest: str = "") -> str:
    return f"<TxDtls><Refs><EndToEndId>{end_to_end_id}</EndToEndId></Refs>{rest}</TxDtls>"


def statuses(report: Any, *requests: str) -> list[str]:
    by_id = {request["request_id"]: request["status"] for request in report["requests"]}
    return [by_id[request] for request in requests]


def outcome(request: str) -> tuple[str, str]:
    """The latest outcome in the cluster."""
    events = [event for event in cluster.shared().events("request.reported") if event["request"] == request]
    latest = max(events, key=lambda event: event["at"])
    return latest["progress"], latest["transaction_id"]


class BankStatements(unittest.TestCase):
    def test_statements_settle_signed_files_and_never_freeze(self) -> None:
        key = Key("wages")
        # The payroll is too large for an intent, so the logs hold it in chunks.
        invoice, payroll = sign(key, "INV", 1), sign(key, "PAY", 400)
        reconciler = Reconciler(None, key)
        batch = (-4000, NUMERIC_REFERENCE, "<Btch><PmtInfId>PAY</PmtInfId></Btch>")
        first = save(statement(1, 5000, (-10, "REF-1", transaction("INV-0")), batch), "utf-16")
        returns = [(10, ref, transaction(name, "<RtrInf/>")) for ref, name in (("REF-2", "INV-0"), ("REF-4", "PAY-7"))]
        second = save(statement(2, 990, *returns, (-17, "REF-3", "")))
        third = save(statement(3, 993))

        report = reconciler.run(f"--statement {first}")
        self.assertEqual((report["verdict"], statuses(report, invoice, payroll)), ("reconciled", ["paid", "paid"]))
        self.assertEqual(outcome(invoice), ("final", "REF-1"))
        self.assertEqual(outcome(payroll), ("final", f"booked:{day(1)}"))

        report = reconciler.run(f"--statement {third} --statement {first}")
        self.assertEqual(report["verdict"], "unknown")
        self.assertIn("import the missing statements", report["doubts"][0]["detail"])

        report = reconciler.run(f"--statement {second}")
        self.assertEqual((report["doubts"], statuses(report, invoice, payroll)), ([], ["failed", "outstanding"]))
        self.assertEqual((outcome(invoice), outcome(payroll)), (("failed", "REF-2"), ("sent", "REF-4")))
        findings = {(finding["kind"], finding["transaction"]) for finding in report["findings"]}
        self.assertEqual(findings, {("bank", "REF-2"), ("bank", "REF-3"), ("bank", "REF-4")})
        self.assertEqual(key.freezes(), [])
        [account] = report["accounts"]
        self.assertEqual((account["account"], account["closing_balance"]), (ACCOUNT, "993.00"))
        self.assertEqual(account["periods"], [{"from": day(1), "to": day(3)}])

        notification = save(statement(4, 993).replace("BkToCstmrStmt", "BkToCstmrDbtCdtNtfctn"))
        self.assertIn("camt.054", str(reconciler.run(f"--statement {notification}")))

        reconciler.delete_state()
        replay = save(statement(40, 993, (-10, "REF-5", transaction("INV-0"))))
        report = reconciler.run(f"--statement {replay}")
        self.assertEqual((report["verdict"], report["findings"]), ("unknown", []))
        [doubt] = report["doubts"]
        reconciler.run(f"accept {doubt['subject'].removeprefix('debit ')} --note checked")
        report = reconciler.run()
        self.assertEqual((report["verdict"], report["findings"][0]["accepted"]["note"]), ("reconciled", "checked"))


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
