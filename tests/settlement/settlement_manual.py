"""Runs the commands and rules of the pages on reconciliation and on rescuing funds."""

import os
import subprocess
import sys
import unittest

import cluster
import settlement
from cluster import code_blocks
from settlement import ETHER, GWEI, TOKEN, USDC, VENDOR, Anvil, Key, Reconciler

PAGE, RUNBOOK = "docs/operate/reconciliation.md", "docs/runbooks/rescue-funds.md"
RESCUE = "0x" + "4e5c" * 10
PERMIT_RESCUE, FORBID_THE_REST = code_blocks(RUNBOOK, "cedar")

# The first rule stands for the daily payments, which the runbook must stop.
RULES = f"""
@id("treasury-payouts") permit (principal, action == Action::"sign", resource == Key::"treasury")
when {{ context.tx.to in List::"vendors" }};
{PERMIT_RESCUE}
"""
(LIMITS,) = code_blocks(RUNBOOK, "toml")
FILES = {"lists/rescue.txt": RESCUE}


class Manual(unittest.TestCase):
    def setUp(self) -> None:
        self.chain, self.key = self.enterContext(Anvil()), Key("treasury")
        self.reconciler = Reconciler(None)
        (self.reconciler.folder / "my-cluster").symlink_to(cluster.shared().directory)

    def shell(self, script: str, **variables: object) -> str:
        environment = cluster.shared().environment | {name: str(value) for name, value in variables.items()}
        environment |= {"PATH": f"{cluster.shared().programs}:{os.environ['PATH']}", "no_proxy": "127.0.0.1"}
        command, folder = ["bash", "-euo", "pipefail", "-c", script], self.reconciler.folder
        done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, f"{script}\n{done.stdout}{done.stderr}")
        return done.stdout

    def follow_the_setup(self) -> None:
        (rule,), (config, *_), (commands,) = (code_blocks(PAGE, language) for language in ("cedar", "toml", "sh"))
        self.assertIn(rule, (cluster.shared().directory / "policy/policy.cedar").read_text())
        self.assertIn("http://127.0.0.1:8545", config)
        self.reconciler.use(config.replace("http://127.0.0.1:8545", self.chain.url))
        self.shell(commands)

    def test_after_a_theft_the_runbook_brings_the_funds_to_the_rescue_address(self) -> None:
        chain, key, reconciler, address = self.chain, self.key, self.reconciler, self.key.address()
        simulate, forbid, unfreeze, functions, sweep_token, sweep_coin, accept = code_blocks(RUNBOOK, "sh")
        sweep = {"RPC": chain.url, "RESCUE": RESCUE, "ADDRESS": address, "TOKEN": USDC}
        # The balance is far above the daily limit.
        chain.fund(address, 1_000_000 * TOKEN)
        key.pay(chain)
        self.follow_the_setup()
        write_sweep = sweep_token.removesuffix("sweep\n")
        self.assertIn("WOULD PERMIT", self.shell(functions + write_sweep + simulate, **sweep))

        reconciler.config["interval"] = "1s"
        with reconciler.follow() as program:
            chain.spend(key.steal(), **settlement.transfer(settlement.FAUCET, 9 * TOKEN))
            program.wait_for("the freeze", key.is_frozen_everywhere)
            (finding,) = reconciler.wait_for_report("the finding", lambda report: report["findings"])["findings"]
            own_attempt = f"unfreeze --key treasury --profile {reconciler.folder}/my-cluster/reconciler/profile.toml"
            self.assertEqual(cluster.shared().tally(own_attempt, codes=[3])["reason"], "POLICY_DENIED")

            (reconciler.folder / "rescue.cedar").write_text(FORBID_THE_REST)
            self.assertIn("ACTIVE version", self.shell(forbid))
            self.shell(unfreeze)
            cluster.wait_for("the end of the freeze", lambda: not key.freezes())
            self.assertEqual(key.sign(chain, codes=[3], **settlement.transfer(VENDOR, 1))["reason"], "POLICY_DENIED")

            chain.receipt(self.shell(functions + sweep_token, **sweep).strip())
            wei = chain.balance(address) - 21_000 * 200 * GWEI
            chain.receipt(self.shell(functions + sweep_coin, **sweep).strip())
            chain.finalise()

            report = reconciler.wait_for_report("the sweeps", lambda report: report["counts"]["paid"] == 3)
            self.assertEqual(report["verdict"], "findings")
            self.shell(accept, FINDING=finding["id"])
            reconciler.wait_for_report("the acceptance", lambda report: report["verdict"] == "reconciled")
        self.assertEqual((chain.balance(RESCUE, USDC), chain.balance(address, USDC)), (999_990 * TOKEN, 0))
        self.assertEqual(chain.balance(RESCUE), wei)
        self.assertGreater(wei, 9 * ETHER)
        self.assertEqual(key.freezes(), [])


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
