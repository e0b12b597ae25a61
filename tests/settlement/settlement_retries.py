"""The sender and the agent recognise an earlier request, and do not take a silent node's answer to be "no"."""

import hashlib
import os
import sys

import cluster
import settlement
import settlement_send
import tomlkit
from agents import Agent
from settlement import APPROVAL_PAYEE, TOKEN
from settlement_send import new_id


def request_id(key: str, payment: str, index: int) -> str:
    """An ID of a payment's series on chain 1."""
    fields = (b"tally/v1/send-request-id", key.encode(), (1).to_bytes(8), payment.encode(), index.to_bytes(8))
    return hashlib.sha256(b"".join(len(field).to_bytes(8) + field for field in fields)).hexdigest()[:32]


def profile_of_node_3() -> str:
    settings = tomlkit.parse(cluster.shared().profile.read_text()).unwrap()
    profile = cluster.shared().profile.with_name("one-holder.toml")
    profile.write_text(tomlkit.dumps(settings | {"endpoints": settings["endpoints"][2:3]}))
    return str(profile)


class Retries(settlement_send.SendTest):
    def test_a_payment_behind_a_gap_is_found_and_a_new_one_needs_two_holders(self) -> None:
        earlier = new_id()
        new = new_id()
        waiting = new_id()
        self.key.pay(self.chain, options=f"--request-id {request_id(self.key.name, earlier, 64)}")
        with cluster.shared().down("node-1"):
            self.sender.add(earlier)
            self.sender.add(new)
            program = self.enterContext(self.sender.start())
            self.sender.wait_for(program, earlier, state="unknown", reason="ALREADY_REQUESTED")
            self.sender.wait_for(program, new, state="paid")
            lookup = cluster.shared().tally(f"request show {'ab' * 16}", [5])
            self.assertEqual(lookup["metadata"]["exact_reason"], "REQUEST_UNKNOWN")
        with cluster.shared().down("node-1", "node-2"):
            # With the full profile, adding needs two nodes. The running sender keeps that profile.
            self.sender.configure(profile=profile_of_node_3())
            self.sender.add(waiting)
            program.wait_for("the silent holders", lambda: "node-1, node-2" in str(self.sender.payments()[waiting]))
        self.sender.wait_for(program, waiting, state="paid")
        self.assert_received(3)

    def test_a_profile_with_one_holder_pays_and_warns(self) -> None:
        self.sender.configure(profile=profile_of_node_3())
        payment = new_id()
        self.sender.add(payment)
        with self.sender.start() as program:
            self.sender.wait_for(program, payment, state="paid")
        self.assertIn("lists only 1 of the 3 holders", program.errors.read_text() + program.output.read_text())

    def test_the_agent_recognises_a_call_that_arrived_half_an_hour_late(self) -> None:
        nodes = cluster.shared()
        agent = Agent(nodes.programs, nodes.profile, nodes.folder, f"[keys.{self.key.name}]\n")
        # The agent's clock dates the intent, and is slow until the restart.
        slow_clock = {"LD_PRELOAD": os.environ["LIBFAKETIME"], "FAKETIME": "-30m", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        agent.environment = os.environ | slow_clock

        def status(units: int) -> int:
            transaction = self.chain.complete(self.address, settlement.transfer(APPROVAL_PAYEE, units))
            body = {"transaction": transaction, "valid_for_seconds": 3_600}
            path = f"/v1/keys/{self.key.name}/sign/evm-transaction"
            return agent.call("POST", path, body, {"Idempotency-Key": "late"}).status

        with agent:
            self.assertEqual(status(TOKEN), 202)
            agent.kill()
            agent.environment = None
            agent.start()
            self.assertEqual(status(2 * TOKEN), 422)
            self.assertEqual(status(TOKEN), 202)


if __name__ == "__main__":
    settlement.main(sys.modules[__name__])
