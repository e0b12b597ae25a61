"""A small risk provider that scores transfers of ERC-20 tokens (docs/integrate/risk-providers.md).

It reads a request from standard input and prints its signed statement, as `tally sign --source` expects. A real one does
the same behind HTTPS, on a machine that the client cannot reach the key of.
"""

import argparse
import hashlib
import sys
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tally.v1 import source_pb2, types_pb2

INTENT_TYPE = "application/vnd.tally.intent.v1+protobuf"
STATEMENT_TYPE = "application/vnd.tally.source-statement.v1+protobuf"
SOURCE, MODEL, WORST = "risk", "demo-1", 100
KIND_EVM_TRANSACTION = 1
TRANSFER = bytes.fromhex("a9059cbb")
USDC_UNIT = 1_000_000


def pae(payload_type: str, payload: bytes) -> bytes:
    """DSSE: what is hashed and signed is the type and the payload, each with its length."""
    return b"DSSEv1 %d %s %d %s" % (len(payload_type), payload_type.encode(), len(payload), payload)


def rlp_item(data: bytes) -> tuple[bytes, bytes]:
    """The content of the first item in Ethereum's encoding, and what follows it."""
    first = data[0]
    if first < 0x80:
        return data[:1], data[1:]
    size, start = first - (0xC0 if first >= 0xC0 else 0x80), 1
    if size > 55:
        start += size - 55
        size = int.from_bytes(data[1:start])
    return data[start : start + size], data[start + size :]


def transfer(intent: types_pb2.IntentBody) -> tuple[str, int] | None:
    """Payee and amount, read from the very bytes that will be signed: a source believes nothing else of a client."""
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
    """A point for each ten USDC; the worst for a blocked payee, and for what it does not understand."""
    match transfer(intent):
        case (payee, units) if payee not in blocked:
            return min(WORST, units // (10 * USDC_UNIT))
        case _:
            return WORST


def main() -> None:
    parser = argparse.ArgumentParser(description="Scores the request on standard input.")
    parser.add_argument("--key", type=Path, required=True, help="an Ed25519 key from `tally keyfile new`")
    parser.add_argument("--block", action="append", default=[], metavar="ADDRESS")
    arguments = parser.parse_args()
    key = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(arguments.key.read_text().removeprefix("ed25519:")))

    request = source_pb2.SourceRequest.FromString(sys.stdin.buffer.read())
    intent = types_pb2.IntentBody.FromString(request.intent)
    payload = source_pb2.SourceStatementBody(
        source=SOURCE,
        subject=hashlib.sha256(pae(INTENT_TYPE, request.intent)).digest(),
        model=MODEL,
        score=score(intent, {address.lower() for address in arguments.block}),
        expires_at_ms=intent.expires_at_ms,
    ).SerializeToString(deterministic=True)
    signature = types_pb2.EnvelopeSignature(signature=key.sign(pae(STATEMENT_TYPE, payload)))
    envelope = types_pb2.Envelope(payload=payload, payload_type=STATEMENT_TYPE, signatures=[signature])
    sys.stdout.buffer.write(envelope.SerializeToString())


if __name__ == "__main__":
    main()
