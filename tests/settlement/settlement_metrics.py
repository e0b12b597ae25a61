"""The metrics of the sender and the reconciler, their alert rules, and the pace of webhooks."""

import re
import sys
import unittest

import cluster
import requests
import settlement
from agents import Agent
from deposit_feed import Ledger
from settlement import CHAIN, ETHER, TOKEN, Anvil, Program, Reconciler, transfer
from settlement_send import SendTest, key, new_id

FILES = {"wallets.toml": '[[key]]\nname = "metered"\ntreasury = ["m"]\nmax_index = 3\n'}
ANY_PORT = "127.0.0.1:0"
ENDPOINT_UP = f'tally_endpoint_up{{chain="{CHAIN}",endpoint="anvil"}}'


def address_of(program: Program) -> str:
    found = program.wait_for("the listener", lambda: re.findall(r"monitoring on (\S+)\n", program.errors.read_text()))
    return str(found[0])


def scrape(address: str) -> dict[str, float]:
    with requests.Session() as session:
        session.trust_env = False
        text = session.get(f"http://{address}/metrics", timeout=cluster.DEADLINE_SECONDS).text
    return {name: float(value) for name, value in re.findall(r"^(tally_.*) (\S+)$", text, re.MULTILINE)}


def wait_for(address: str, expected: dict[str, float]) -> None:
    cluster.wait_for(f"the metrics {expected}", lambda: expected.items() <= scrape(address).items())


class Metrics(SendTest):
    def setUp(self) -> None:
        self.chain = self.enterContext(Anvil())

    def test_the_sender_and_the_agent_show_what_waits(self) -> None:
        sweep = {"thresholds": {"USDC": "1"}, "max_gas_price": "0.000001", "every": "1h"}
        self.use_key("metered", monitor_listen=ANY_PORT, max_fee="0.000000001", sweep=sweep)
        self.chain.transact(**transfer(self.key.address("m/0/1"), TOKEN))
        self.sender.add(new_id())
        waiting = '{kind="payment",state="queued",reason="FEE_CAP"}'
        expected: dict[str, float] = {
            f"tally_send_payments{waiting}": 1,
            'tally_send_unswept_addresses{reason="FEE_CAP"}': 1,
            "tally_send_gas_tank_coins{}": 10,
            ENDPOINT_UP: 1,
        }
        with self.sender.start() as program:
            address = address_of(program)
            wait_for(address, expected | {"tally_send_ready": 1})
            self.assertIn(f"tally_send_oldest_payment_seconds{waiting}", scrape(address))

        shared = cluster.shared()
        settings = f'monitor_listen = "{ANY_PORT}"\n[send]\nconfig = "{self.sender.file}"\n'
        with Agent(shared.programs, shared.profile, shared.folder, settings) as agent:
            wait_for(agent.monitor, expected)
            self.chain.rpc("anvil_setBalance", self.address, hex(ETHER))
            wait_for(agent.monitor, {"tally_send_gas_tank_coins{}": 1})

    def test_a_webhook_that_asks_for_a_pause_gets_one_post_and_shows_as_a_backlog(self) -> None:
        reconciler = Reconciler(self.chain, key("metered"), interval="100ms", monitor_listen=ANY_PORT)
        reconciler.config["key"][0]["deposits"] = ["m/0/*"]
        paused, failing = (self.enterContext(Ledger(reconciler, name)) for name in ("paused", "failing"))
        paused.answer = failing.answer = lambda: 429
        paused.retry_after = str(2**64 - 1)
        self.chain.transact(to=key("metered").address("m/0/1"), value=hex(ETHER))
        self.assertIn("asks for a pause", str(reconciler.run()["doubts"]))
        self.assertEqual((len(paused.posts), len(failing.posts)), (1, 1))

        with reconciler.follow() as program:
            expected: dict[str, float] = {
                'tally_reconcile_webhook_backlog{webhook="paused"}': 1,
                f'tally_reconcile_deposits_seen{{chain="{CHAIN}"}}': 1,
                'tally_reconcile_verdict{verdict="unknown"}': 1,
                ENDPOINT_UP: 1,
            }
            wait_for(address_of(program), expected)
            program.wait_for("two retries", lambda: len(failing.posts) >= 4 and len(paused.posts) >= 2)
        self.assertEqual(len(paused.posts), 2)


class Rules(unittest.TestCase):
    def test_the_manual_explains_every_metric_and_the_alerts_use_no_other(self) -> None:
        code = "".join(file.read_text() for file in cluster.ROOT.glob("tools/*/src/**/*.rs"))
        exported = set(re.findall(r'\bMetric\(\s*"(\w+)"', code))
        manual = (cluster.ROOT / "docs/reference/payment-metrics.md").read_text()
        rules = (cluster.ROOT / "deploy/alerts-payments.yml").read_text()
        self.assertEqual(set(re.findall(r"^\| `(tally_\w+)`", manual, re.MULTILINE)), exported)
        self.assertLessEqual(set(re.findall(r"tally_\w+", rules)), exported)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
