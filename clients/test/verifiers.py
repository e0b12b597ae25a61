"""Checks the results of scenarios with other libraries, the command line and the processor's records."""

import base64
import hashlib
import json
from typing import Any

import jwt as pyjwt
import rlp
from btclib import base58
from btclib.script.engine import verify_transaction
from btclib.tx import Tx
from btclib_wallet.psbt import Psbt, prevouts
from cluster import Cluster, wait_for
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, utils
from cryptography.hazmat.primitives.serialization import load_der_public_key
from eth_account import Account
from eth_account.messages import encode_defunct, encode_typed_data
from eth_keys.datatypes import Signature
from fixtures import protobuf
from solders.transaction import Transaction


def evm_transaction(_: Cluster, call: Any, result: Any) -> None:
    signed = bytes.fromhex(result["signed_transaction"])
    assert Account.recover_transaction(signed) == call["address"]
    assert signed[:1] + rlp.encode(rlp.decode(signed[1:])[:-3]) == bytes.fromhex(call["transaction"])


def typed_data(_: Cluster, call: Any, result: Any) -> None:
    message = encode_typed_data(full_message=call["typed_data"])
    assert Account.recover_message(message, signature=bytes.fromhex(result["signature"])) == call["address"]


def personal_message(_: Cluster, call: Any, result: Any) -> None:
    message = encode_defunct(hexstr=call["message"])
    assert Account.recover_message(message, signature=bytes.fromhex(result["signature"])) == call["address"]


def psbt(_: Cluster, call: Any, result: Any) -> None:
    asked, final = Psbt.parse(bytes.fromhex(call["psbt"])), Tx.parse(bytes.fromhex(result["final_transaction"]))
    verify_transaction(prevouts(asked), final)
    assert final.id == asked.tx.id


def tron_transaction(_: Cluster, call: Any, result: Any) -> None:
    raw_data, signature = bytes.fromhex(call["transaction"]), bytes.fromhex(result["signature"])
    digest = hashlib.sha256(raw_data).digest()
    signer = Signature(signature[:64] + bytes([signature[64] - 27])).recover_public_key_from_msg_hash(digest)
    assert base58.decode(call["address"]) == b"\x41" + signer.to_canonical_address()
    assert result["transaction_id"] == digest.hex()
    assert result["signed_transaction"] == protobuf({1: raw_data, 2: signature}).hex()


def solana_transaction(_: Cluster, call: Any, result: Any) -> None:
    signed = Transaction.from_bytes(bytes.fromhex(result["signed_transaction"]))
    assert signed.verify_with_results() == [True]
    assert signed.message == Transaction.from_bytes(bytes.fromhex(call["transaction"])).message


def message(_: Cluster, call: Any, result: Any) -> None:
    algorithm = hashes.SHA384() if call["key"].endswith("p384") else hashes.SHA256()
    _verify(call, result, bytes.fromhex(call["message"]), algorithm)


def digest(_: Cluster, call: Any, result: Any) -> None:
    data = bytes.fromhex(call["digest"])
    algorithm = {32: hashes.SHA256(), 48: hashes.SHA384(), 64: hashes.SHA512()}[len(data)]
    _verify(call, result, data, utils.Prehashed(algorithm))


def _public_key(call: Any) -> Any:
    return load_der_public_key(bytes.fromhex(call["public_key"]))


def _verify(call: Any, result: Any, data: bytes, algorithm: Any) -> None:
    key, signature = _public_key(call), bytes.fromhex(result["signature"])
    if isinstance(key, ed25519.Ed25519PublicKey):
        key.verify(signature, data)
    elif isinstance(key, ec.EllipticCurvePublicKey):
        r, s = int.from_bytes(signature[: key.key_size // 8]), int.from_bytes(signature[key.key_size // 8 :])
        key.verify(utils.encode_dss_signature(r, s), data, ec.ECDSA(algorithm))
    else:
        pss = padding.PSS(padding.MGF1(hashes.SHA256()), 32)
        key.verify(signature, data, pss if call["key"].endswith("pss") else padding.PKCS1v15(), algorithm)


def jwt(_: Cluster, call: Any, result: Any) -> None:
    claims = pyjwt.decode(result["token"], _public_key(call), [call["algorithm"]], audience=call["claims"]["aud"])
    assert call["claims"].items() <= claims.items()
    assert claims["exp"] - claims["iat"] == call["lifetime"] and len(claims["jti"]) >= 22


def jwt_in_key_set(cluster: Cluster, call: Any, result: Any) -> None:
    jwt(cluster, call, result)
    (exported,) = pyjwt.PyJWKSet.from_json(cluster.run(f"key export {call['key']} --format jwks")).keys
    assert pyjwt.get_unverified_header(result["token"])["kid"] == exported.key_id


def key(cluster: Cluster, call: Any, result: Any) -> None:
    shown = cluster.tally(f"key show {call['name']}")
    assert (shown["scheme"], shown["purpose"]) == (call["scheme"], call["purpose"])
    assert shown["public_key"] == result["public_key"]


def charge(cluster: Cluster, call: Any, result: Any) -> None:
    charges = cluster.processor.charges
    expected = {"amount": 1250, "currency": "EUR", "card": "4242424242424242", **call["parameters"]}
    assert charges.count(expected) == 1
    assert result["fields"] == {"id": f"charge-{len(charges)}"}


def ticket(_: Cluster, call: Any, result: Any) -> None:
    members = json.loads(base64.urlsafe_b64decode(result["ticket"].split(".")[0] + "=="))
    del members["id"], members["expires_at_ms"]
    asked = {name: value for name, value in call["ask"].items() if value is not False}
    assert members == {"audience": call["address"], "domain": call["domain"], "subject": call["subject"], **asked}


def outcome(cluster: Cluster, call: Any, _: Any) -> None:
    def reports() -> list[Any]:
        request_id = call["request_id"].replace("-", "")
        return [event for event in cluster.events("request.reported") if event["request"] == request_id]

    for report in wait_for("the outcome", reports):
        assert (report["progress"], report["transaction_id"]) == (call["outcome"], call["reference"])


def event(_: Cluster, call: Any, result: Any) -> None:
    assert result["event"]["type"] == "tally.request.signed.v1"
    assert result["event"]["data"]["request"] == call["request_id"]
    assert result["cursor"] == result["event"]["cursor"]


def proof(cluster: Cluster, call: Any, result: Any) -> None:
    file = cluster.directory / f"{call['request_id']}.tlog-proof"
    file.write_text(result["proof"])
    cluster.run(f"audit proof {file.name} --bundle policy.bundle --without-intent --request-id {call['request_id']}")
