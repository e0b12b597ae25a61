"""Creates and reads signing keys, and derives addresses."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, Unpack

from ._chains import extra
from ._contract import encode
from ._nodes import READ_SECONDS
from ._public_keys import compressed, secp256k1_point
from ._session import Draft, Session, about
from ._steps import Steps
from .errors import Refused, Unavailable, UsageError, WrongAnswer
from .intent import Action, Options, Purpose, checked_path

Chain = Literal["evm", "bitcoin", "solana", "tron"]

# The numbers of `KeySpecBody` and `HsmKeySpecBody` (types.proto).
_KIND_KEY_SPEC, _KIND_HSM_KEY_SPEC = 3, 6
_THRESHOLD_SCHEMES = {"ecdsa-secp256k1": 1, "ed25519": 2, "schnorr-secp256k1-taproot": 3}
_HSM_SCHEMES = {
    "ecdsa-p256": 1,
    "ecdsa-secp256k1": 2,
    "ed25519": 3,
    "rsa-3072": 4,
    "rsa-3072-pkcs1": 5,
    "ecdsa-p384": 6,
    "rsa-2048": 7,
    "rsa-2048-pkcs1": 8,
    "rsa-4096": 9,
    "rsa-4096-pkcs1": 10,
}
_PURPOSES = {"transaction": 1, "message": 2, "raw": 3, "jwt": 6}

_CHAIN_PREFIXES = {"bitcoin": "bip122:", "solana": "solana:", "tron": "tron:"}
# One malicious node cannot give a false address if this many must agree.
_AGREEING_NODES = 2


@dataclass(frozen=True)
class Key:
    """A key as one node describes it (`Key` in key.proto). Confirm its public key elsewhere before you pin it."""

    name: str
    scheme: str
    purpose: str
    state: str
    public_key: bytes = field(repr=False)
    """A SubjectPublicKeyInfo in DER for an HSM key, and the bare point for a threshold key."""
    threshold: int
    home: str
    """The node whose HSM holds the key. Empty for a threshold key."""
    xpub: str
    evm_address: str
    imported: bool
    """Whether the key has existed outside the cluster. Any copy of it can sign without the policy."""
    ceremony: str
    """Do not fund a key whose ceremony is "open" or "other-key"."""
    request_id: str = ""
    """Set only by `create_key`."""


@dataclass(frozen=True)
class Address:
    address: str
    public_key: bytes = field(repr=False)


def create_key(
    session: Session,
    /,
    name: str,
    scheme: str,
    purpose: str,
    *,
    threshold: int | None = None,
    hsm: bool = False,
    home: str = "",
    **options: Unpack[Options],
) -> Steps[Key]:
    """Creates a key that `threshold` of the signer nodes sign with, or with `hsm=True` a key in one node's HSM.

    `home` names that node. It defaults to the first responding node with a full HSM.
    """
    if hsm == (threshold is not None) or (home and not hsm):
        raise UsageError("give either `threshold`, or `hsm=True` and optionally `home`")
    schemes, purposes = (_HSM_SCHEMES, [*_PURPOSES]) if hsm else (_THRESHOLD_SCHEMES, [*_PURPOSES][:-1])
    if scheme not in schemes or purpose not in purposes:
        raise UsageError(
            f"this kind of key has a scheme of {', '.join(schemes)} and a purpose of {', '.join(purposes)}"
        )
    # A retry resumes the request even if another node answers for the defaults.
    identity, signers = repr((name, scheme, purpose, threshold, home)).encode(), 0
    chosen_home = home
    if not home:
        status = yield from session.nodes.call(name, "GetStatus", b"", options.get("timeout"))
        chosen_home, signers = status.node, sum(node.role == "signer" for node in (status, *status.peers))
        if status.hsm_level == "shares":
            reachable = (peer for peer in status.peers if peer.reachable and peer.role == "signer")
            chosen_home = next((peer.node for peer in reachable if peer.hsm_level == "full"), status.node)
    if threshold is None:
        intent = hsm_key_fields(name, scheme, purpose, chosen_home)
    else:
        intent = threshold_key_fields(name, scheme, purpose, threshold, signers)
    answer = yield from session.submit(lambda _: Draft("CreateKey", intent, identity=identity), options)
    key = _decode_key(answer.response.key, answer.request_id)
    is_placed = key.home == (home or key.home) and bool(key.home) == hsm and key.threshold == (threshold or 1)
    with about(answer.request_id):
        if (key.name, key.scheme, key.purpose) != (name, scheme, purpose) or not is_placed or not key.public_key:
            raise WrongAnswer(f"the result is not the key {name} as it was requested")
    return key


def threshold_key_fields(name: str, scheme: str, purpose: str, threshold: int, signers: int) -> dict[str, object]:
    number = _PURPOSES[purpose]
    content = encode("KeySpecBody", scheme=_THRESHOLD_SCHEMES[scheme], t=threshold, n=signers, purpose=number)
    return {"action": Action.CREATE_KEY, "key": name, "kind": _KIND_KEY_SPEC, "content": content, "purpose": number}


def hsm_key_fields(name: str, scheme: str, purpose: str, home: str) -> dict[str, object]:
    content = encode("HsmKeySpecBody", scheme=_HSM_SCHEMES[scheme], purpose=_PURPOSES[purpose], home=home)
    # The intent has the purpose's category.
    category = Purpose.MESSAGE if purpose == "jwt" else _PURPOSES[purpose]
    fields = {"action": Action.CREATE_HSM_KEY, "key": name, "kind": _KIND_HSM_KEY_SPEC}
    return fields | {"content": content, "purpose": category}


def get_key(session: Session, /, key: str) -> Steps[Key]:
    """Returns a key, as the first node that responds describes it."""
    response = yield from session.nodes.call(key, "GetKey", encode("GetKeyRequest", name=key))
    if response.key.name != key:
        raise WrongAnswer(f"the result is another key than {key}")
    return _decode_key(response.key, "")


def _decode_key(key: Any, request_id: str) -> Key:
    return Key(
        name=key.name,
        scheme=key.exact_scheme or key.scheme,
        purpose=key.exact_purpose or key.purpose,
        state=key.state,
        public_key=key.public_key,
        threshold=key.t,
        home=key.home,
        xpub=key.xpub,
        evm_address=key.evm_address,
        imported=key.imported,
        ceremony=key.ceremony,
        request_id=request_id,
    )


def derive_address(
    session: Session, /, key: str, chain: Chain, path: Sequence[int] = (), *, xpub: str = ""
) -> Steps[Address]:
    """Returns the address of a child key, such as a customer's deposit address.

    With `xpub`, the pinned root, the public key is also derived locally. Two nodes must agree on the address, unless
    the chain is "evm" or "tron" and `xpub` is given. An xpub says nothing about a Bitcoin address's type or network.
    """
    if chain not in ("evm", *_CHAIN_PREFIXES) or (xpub and chain == "solana"):
        raise UsageError('`chain` must be "evm", "bitcoin", "solana" or "tron", and Solana keys have no xpub')
    request, pinned = encode("DeriveKeyRequest", name=key, path=checked_path(path)), b""
    if xpub:
        with extra("bitcoin"):
            from . import _bitcoin
        pinned = _bitcoin.root(xpub)(path)
    if pinned and chain in ("evm", "tron"):
        response = yield from session.nodes.call(key, "DeriveKey", request)
    else:
        response = yield from _agreed_child(session, request, chain)
    public_key, network, address = _stated_address(response, chain)
    if not address:
        raise UsageError(f"the key {key} has no address on {chain}; check its scheme, purpose and network")
    if not _belongs_to(address, public_key, chain, network) or (pinned and not _is_pinned(public_key, pinned)):
        raise WrongAnswer(f"the result is not the address of the {'pinned ' if pinned else ''}key {key} at this path")
    return Address(address, public_key)


def _stated_address(response: Any, chain: str) -> tuple[bytes, str, str]:
    """Returns the public key, the network's chain ID and the usual address."""
    if chain == "evm":
        return response.public_key, "", response.evm_address
    usual = next((one for one in response.addresses if one.chain.startswith(_CHAIN_PREFIXES[chain])), None)
    return (response.public_key, usual.chain, usual.address) if usual else (response.public_key, "", "")


def _agreed_child(session: Session, request: bytes, chain: str) -> Steps[Any]:
    responses, errors = [], []
    # A node that the profile lists twice must not agree with itself.
    for endpoint in {url.rstrip("/"): url for url in session.nodes.endpoints}.values():
        try:
            responses.append((yield from session.nodes.once(endpoint, "DeriveKey", request, READ_SECONDS)))
        except Refused as error:
            errors.append(error)
        if len(responses) == _AGREEING_NODES:
            if len({_stated_address(response, chain) for response in responses}) > 1:
                raise WrongAnswer("two nodes return different addresses for this key and path")
            return responses[0]
    # Witnesses hold no keys, so a profile with one signer has nobody else to ask.
    failures = [error for error in errors if error.reason != "NOT_A_SIGNER"]
    if responses and not failures:
        return responses[0]
    if responses:
        description = f"Only one node returned the address, and two must agree. Another answered: {failures[0]}"
        raise Unavailable("SIGNERS", description, {}, failures[0].endpoint)
    raise min(failures or errors, key=lambda error: isinstance(error, Unavailable))


def _belongs_to(address: str, public_key: bytes, chain: str, network: str) -> bool:
    with extra(chain):
        if chain == "evm":
            from ._evm import address_of
        elif chain == "tron":
            from ._tron import address_of
        elif chain == "solana":
            from ._solana import address_of
        else:
            from ._bitcoin import address_of as bitcoin_address
    try:
        return (bitcoin_address(public_key, network) if chain == "bitcoin" else address_of(public_key)) == address
    except (KeyError, ValueError, UsageError):
        return False


def _is_pinned(public_key: bytes, pinned: bytes) -> bool:
    from ._psbt import output_key

    return (
        public_key == output_key(pinned)
        if len(public_key) < len(pinned)
        else compressed(secp256k1_point(public_key)) == pinned
    )
