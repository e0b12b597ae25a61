"""Receiving paths and Tron in the agent's JSON API."""

import hashlib
import json
from typing import Any

import agent_api
import cluster
from agent_api import NOTES, keys, payment
from eth_account import Account
from eth_keys.datatypes import Signature


class Wallets(agent_api.AgentTest):
    def test_a_sweep_needs_its_receiving_path_and_its_result_can_be_fetched(self) -> None:
        call, treasury = "keys/exchange/sign/evm-transaction", keys()["exchange"]["address"]
        sweep = payment(80_000, nonce=0, payee=treasury[2:]) | {"path": "m/0/7"}
        self.problem(call, sweep, 403, "POLICY_DENIED")
        signed = self.post(call, sweep | {"receiving_paths": ["m"]}).json
        self.assertEqual(signed["rule"], "exchange-sweeps")
        self.assertEqual(Account.recover_transaction(signed["signed_transaction"]), keys()["exchange"]["child_address"])
        self.assertEqual(self.result_of(signed), signed)
        for path, body, detail in (
            (call, sweep | {"receiving_paths": ["m"] * 501}, "at most 500"),
            (NOTES, {"message": "hello", "receiving_paths": ["m"]}, "no member"),
        ):
            self.assertIn(detail, self.problem(path, body, 400, "INVALID_REQUEST").json["detail"])

    def test_tron_transactions_are_signed_from_an_object_or_from_hex(self) -> None:
        self.assertEqual(self.get("/v1/keys/tron")["addresses"], {"tron": keys()["tron"]["address"]})
        cluster.shared().tally(f"dev samples tron --out {self.agent.folder}")
        call, sample = "keys/tron/sign/tron-transaction", self.agent.folder / "usdt-sweep.json"
        body = {"transaction": json.loads(sample.read_text()), "path": "m/0/7", "receiving_paths": ["m"]}
        signed = self.post(call, body).json
        self.assertEqual((signed["rule"], self.result_of(signed)), ("tron-sweeps", signed))
        signature, digest = bytes.fromhex(signed["signature"]), bytes.fromhex(signed["transaction_id"])
        signer = Signature(signature[:64] + bytes([signature[64] - 27])).recover_public_key_from_msg_hash(digest)
        self.assertEqual(signer.to_compressed_bytes().hex(), self.get("/v1/keys/tron?path=m/0/7")["public_key"])
        # The signed transaction is the tag and length of `raw_data`, its bytes, and the 65-byte signature as field 2.
        raw_data = bytes.fromhex(signed["signed_transaction"])[3:-67]
        self.assertEqual(hashlib.sha256(raw_data).digest(), digest)
        from_hex = self.post(call, body | {"transaction": raw_data.hex()}).json
        self.assertEqual(from_hex["transaction_id"], signed["transaction_id"])
        refused = self.problem(call, body | {"network": "bitcoin"}, 400, "INVALID_REQUEST")
        self.assertIn("is for tron", refused.json["detail"])

    def result_of(self, signed: Any) -> Any:
        """The result that `GET /v1/requests/ID` returns once a node has the proof of the request."""
        return cluster.wait_for("the result", lambda: self.get(f"/v1/requests/{signed['request_id']}")["result"])


if __name__ == "__main__":
    cluster.main(agent_api.RULES, agent_api.LIMITS)
