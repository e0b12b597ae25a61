"""Measures the reconciler's memory with 100,000 addresses, and how fast it catches up on anvil.

Only the memory is asserted. The speed is printed beside that of plain calls for the same blocks.
"""

import json
import re
import sys
import time
import unittest
from pathlib import Path
from typing import Any

import settlement
from settlement import FAUCET, TOKEN, Anvil, Key, Reconciler, transfer

ADDRESSES, BLOCKS, TRANSFERS_PER_BLOCK = 100_000, 1_000, 5
MEMORY_MAX_MIB = 256


def peak_mib(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


@settlement.long_run
class Figures(unittest.TestCase):
    def test_100000_addresses(self) -> None:
        chain, key = self.enterContext(Anvil()), Key()
        reconciler = Reconciler(chain, key, paths=[f"m/0/0-{ADDRESSES - 1}"], interval="100ms")
        began = time.monotonic()
        with reconciler.follow():
            reconciler.wait_for_report("the addresses", lambda report: report["chains"][0]["last_block"])
            derivation, memory = time.monotonic() - began, peak_mib(reconciler.program.process.pid)

        first, deposit = chain.head() + 1, key.address(f"m/0/{ADDRESSES - 1}")
        chain.automine(False)
        for _ in range(BLOCKS):
            for _ in range(TRANSFERS_PER_BLOCK):
                chain.rpc("eth_sendTransaction", {"from": FAUCET, "gas": hex(100_000)} | transfer(deposit, TOKEN))
            chain.mine()
        head, began = chain.head(), time.monotonic()
        for number in range(first, head + 1):
            chain.rpc("eth_getBlockByNumber", hex(number), True)
        baseline = BLOCKS / (time.monotonic() - began)

        def total(report: Any) -> Any:
            return next((row["amount"] for row in report["balances"] if row["asset"] == "USDC"), None)

        began = time.monotonic()
        with reconciler.follow():
            reconciler.wait_for_report("the head", lambda report: report["chains"][0]["final_block"] == head - 2)
            caught_up = time.monotonic()
            # The balances take longer than one wait allows, so each wait is for the next report.
            report: Any = {"time": None, "balances": []}
            while total(report) is None:
                report = reconciler.wait_for_report("a report", lambda new, old=report: new["time"] != old["time"])
                self.assertNotIn("cannot read", json.dumps(report["doubts"]))
            balances, memory = time.monotonic() - caught_up, max(memory, peak_mib(reconciler.program.process.pid))
        print(
            f"\n{ADDRESSES} addresses: derived in {derivation:.1f} s, peak memory {memory:.0f} MiB\n"
            f"{BLOCKS} blocks of {TRANSFERS_PER_BLOCK} token transfers: {BLOCKS / (caught_up - began):.0f} blocks/s "
            f"with the program's start; plain eth_getBlockByNumber: {baseline:.0f} blocks/s\n"
            f"balances of {len(report['balances'])} assets without Multicall3: {balances:.0f} s",
            file=sys.stderr,
        )
        self.assertEqual((total(report), report["verdict"]), (str(BLOCKS * TRANSFERS_PER_BLOCK), "reconciled"))
        self.assertLessEqual(memory, MEMORY_MAX_MIB)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
