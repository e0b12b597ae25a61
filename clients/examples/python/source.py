"""A small risk provider that scores transfers of ERC-20 tokens (docs/integrate/risk-providers.md).

It reads a request from standard input and prints a signed attestation, as `tally sign --risk-provider` expects. A production
provider runs behind HTTPS, on a machine where the client cannot read its key.
"""

import argparse
import hashlib
import sys
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tally.v1 import source_pb2, types_pb2

INTENT_TYPE = "application/vnd.tally.intent.v1+protobuf"
ATTESTATION_TYPE = "application/vnd.tally.source-statement.v1+protobuf"
PROVIDER, MODEL, MAX_SCORE = "risk", "demo-1", 100
KIND_EVM_TRANSACTION = 1
TRANSFER = bytes.fromhex("a9059cbb")
USDC_UNIT = 1_000_000


def pae(payload_type: str, payload: bytes) -> bytes:
    """DSSE pre-authentication encoding: the type and the payload, each prefixed with its length."""
    return b"DSSEv1 %d %s %d %s" % (len(payload_type), payload_type.encode(), len(payload), payload)


def rlp_item(data: bytes) -> tuple[bytes, bytes]:
    """Returns the content of the first RLP item and the remaining bytes."""
    first = data[0]
    if first < 0x80:
        return data[:1], data[1:]
    size, start = first - (0xC0 if first >= 0xC0 else 0x80), 1
    if size > 55:
        start += size - 55
        size = int.from_bytes(data[1:start])
    return data[start : start + size], data[start + size :]


def transfer(intent: types_pb2.IntentBody) -> tuple[str, int] | None:
    """Decodes payee and amount from the bytes to be signed. A provider must not trust other client input."""
    if intent.kind != KIND_EVM_TRANSACTION or intent.content[:1] != b"\x02":
        return None
    rest, fields = rlp_item(intent.content[1:])[0], []
    while rest:
        field, rest = rlp_item(rest)
        fields.append(field)
    # EIP-1559: chain id, nonce, tip, fee, gas, to, value, data, access list.
    data = fields[7] if len(fields) == 9 else b""
    if data[:4] != TRANSFER or len(data) != 68:
        return None
    return "0x" + data[16:36].hex(), int.from_bytes(data[36:])


def score(intent: types_pb2.IntentBody, blocked: set[str]) -> int:
    """Scores one point per 10 USDC. Blocked payees and unrecognized content get the maximum."""
    match transfer(intent):
        case (payee, units) if payee not in blocked:
            return min(MAX_SCORE, units // (10 * USDC_UNIT))
        case _:
            return MAX_SCORE


def main() -> None:
    parser = argparse.ArgumentParser(description="Scores the request on standard input.")
    parser.add_argument("--key", type=Path, required=True, help="an Ed25519 key from `tally keyfile new`")
    parser.add_argument("--block", action="append", default=[], metavar="ADDRESS")
    arguments = parser.parse_args()
    key = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(arguments.key.read_text().removeprefix("ed25519:")))

    request = source_pb2.SourceRequest.FromString(sys.stdin.buffer.read())
    intent = types_pb2.IntentBody.FromString(request.intent)
    payload = source_pb2.SourceStatementBody(
        source=PROVIDER,
        subject=hashlib.sha256(pae(INTENT_TYPE, request.intent)).digest(),
        model=MODEL,
        score=score(intent, {address.lower() for address in arguments.block}),
        expires_at_ms=intent.expires_at_ms,
    ).SerializeToString(deterministic=True)
    signature = types_pb2.EnvelopeSignature(signature=key.sign(pae(ATTESTATION_TYPE, payload)))
    envelope = types_pb2.Envelope(payload=payload, payload_type=ATTESTATION_TYPE, signatures=[signature])
    sys.stdout.buffer.write(envelope.SerializeToString())


if __name__ == "__main__":
    main()
