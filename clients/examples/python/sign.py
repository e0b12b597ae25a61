"""Signs an EVM transaction with a Tigertally cluster, using only grpcio and the .proto files.

The steps follow proto/tally/v1/types.proto: encode the transaction, build the intent, sign its DSSE envelope with the
client's Ed25519 key, call a node, and decode any error. Prints the raw signed transaction.
"""

import argparse
import os
import sys
import time
import tomllib
from pathlib import Path
from typing import Any

import errors_pb2
import grpc
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tally.v1 import signing_pb2, signing_pb2_grpc, types_pb2

PAYLOAD_TYPE = "application/vnd.tally.intent.v1+protobuf"
ACTION_SIGN, KIND_EVM_TRANSACTION, PURPOSE_TRANSACTION = 1, 1, 1

# Resending the same bytes to another node is safe, because each request ID is signed at most once.
TRY_NEXT_NODE = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.ABORTED, grpc.StatusCode.DEADLINE_EXCEEDED}


def rlp(item: bytes | list[Any]) -> bytes:
    """Ethereum's encoding of byte strings and lists of them."""
    if isinstance(item, bytes):
        if len(item) == 1 and item[0] < 0x80:
            return item
        short, body = 0x80, item
    else:
        short, body = 0xC0, b"".join(map(rlp, item))
    if len(body) < 56:
        return bytes([short + len(body)]) + body
    size = len(body).to_bytes((len(body).bit_length() + 7) // 8)
    return bytes([short + 55 + len(size)]) + size + body


def number(n: int) -> bytes:
    return n.to_bytes((n.bit_length() + 7) // 8)


def unsigned_transaction(a: argparse.Namespace) -> bytes:
    """EIP-1559: 0x02 || rlp([chain id, nonce, tip, fee, gas, to, value, data, access list])."""
    fields = [a.chain, a.nonce, a.tip, a.fee, a.gas]
    to, data = bytes.fromhex(a.to.removeprefix("0x")), bytes.fromhex(a.data.removeprefix("0x"))
    return b"\x02" + rlp([*map(number, fields), to, number(a.value), data, []])


def intent(profile: dict[str, Any], a: argparse.Namespace) -> bytes:
    now = time.time_ns() // 1_000_000
    body = types_pb2.IntentBody(
        request_id=os.urandom(16),
        tenant=profile["tenant"],
        client=profile["client"],
        cluster=profile["cluster"],
        action=ACTION_SIGN,
        key=a.key,
        kind=KIND_EVM_TRANSACTION,
        chain=f"eip155:{a.chain}",
        content=unsigned_transaction(a),
        purpose=PURPOSE_TRANSACTION,
        not_before_ms=now - 240_000,
        expires_at_ms=now + 300_000,
    )
    # This produces the canonical encoding: fields in ascending order, no defaults and no unknown fields.
    return bytes(body.SerializeToString(deterministic=True))


def envelope(payload: bytes, key: Ed25519PrivateKey) -> types_pb2.Envelope:
    """DSSE: the signature is over the type and the payload, each with its length."""
    signed = b"DSSEv1 %d %s %d %s" % (len(PAYLOAD_TYPE), PAYLOAD_TYPE.encode(), len(payload), payload)
    signature = types_pb2.EnvelopeSignature(signature=key.sign(signed))
    return types_pb2.Envelope(payload=payload, payload_type=PAYLOAD_TYPE, signatures=[signature])


def intent_key(path: Path) -> Ed25519PrivateKey:
    kind, digits = path.read_text().strip().split(":")
    if kind != "ed25519":
        sys.exit(f"{path}: this example signs with Ed25519 keys only, not {kind}")
    return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(digits))


def describe_error(error: grpc.RpcError) -> str:
    """Formats the error code, the message, and metadata such as the rule."""
    trailers: Any = error.trailing_metadata() or ()
    for name, value in trailers:
        if name == "grpc-status-details-bin":
            for detail in errors_pb2.Status.FromString(value).details:
                if detail.type_url.endswith("/google.rpc.ErrorInfo"):
                    info = errors_pb2.ErrorInfo.FromString(detail.value)
                    return f"{info.reason}: {error.details()} {dict(info.metadata)}"
    return f"{error.code().name}: {error.details()}"


def main() -> None:
    p = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    p.add_argument("--profile", type=Path, required=True, help="the profile.toml that `tally` uses")
    p.add_argument("--key", required=True, help="name of a transaction key")
    p.add_argument("--to", required=True)
    p.add_argument("--data", default="0x")
    for name, default in [("chain", 1), ("nonce", 0), ("value", 0)]:
        p.add_argument(f"--{name}", type=int, default=default)
    p.add_argument("--gas", type=int, default=300_000, help="gas limit; unused gas is not charged")
    p.add_argument("--fee", type=int, default=20_000_000_000, help="maximum fee per gas, in wei")
    p.add_argument("--tip", type=int, default=1_000_000_000)
    a = p.parse_args()

    profile = tomllib.loads(a.profile.read_text())
    profile_dir = a.profile.parent
    tls = grpc.ssl_channel_credentials(*(profile_dir.joinpath(profile[f]).read_bytes() for f in ("ca", "key", "cert")))
    signed_intent = envelope(intent(profile, a), intent_key(profile_dir / profile["intent_key"]))
    request = signing_pb2.SignRequest(intent=signed_intent)
    failed = None
    for endpoint in profile["endpoints"]:
        with grpc.secure_channel(endpoint.removeprefix("https://"), tls) as channel:
            try:
                signed = signing_pb2_grpc.SigningServiceStub(channel).Sign(request, timeout=30)
                print(f"permitted by rule {signed.rule}", file=sys.stderr)
                print(f"0x{signed.signed_payload.hex()}")
                return
            except grpc.RpcError as error:
                failed = error
                if error.code() not in TRY_NEXT_NODE:
                    break
    if failed is None:
        sys.exit("the profile has no endpoints")
    print(describe_error(failed), file=sys.stderr)
    sys.exit(3 if failed.code() == grpc.StatusCode.PERMISSION_DENIED else 1)


if __name__ == "__main__":
    main()
