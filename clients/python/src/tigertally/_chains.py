"""Signs for EVM chains, Bitcoin, Solana and Tron. Each chain's libraries are imported on first use, from its extra.

`receiving_paths` names the key's own addresses that a transaction pays, such as `[[]]` for a sweep to m.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Unpack

from ._contract import encode
from ._session import Session
from ._signing import false_on_error, sign
from ._steps import Steps
from .errors import UsageError
from .intent import Kind, Options, Paths, RequestParams
from .results import Signed, SignedTronTransaction


@contextmanager
def extra(name: str) -> Iterator[None]:
    """Explains a failed import of an extra's libraries."""
    try:
        yield
    except ImportError as error:
        raise UsageError(f"this call needs the extra `{name}` ({error}); install tigertally[{name}]") from error


def sign_evm_transaction(
    session: Session,
    /,
    key: str,
    address: str,
    transaction: Mapping[str, Any] | bytes,
    *,
    chain: str = "",
    path: Sequence[int] = (),
    receiving_paths: Paths = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Signs a transaction whose sender is `address`. The result's `signed_payload` is ready to send.

    `transaction` has chainId, nonce, gas and fees, as from web3.py's `build_transaction`. It can also be the bytes of
    an unsigned transaction, which need `chain`, such as "eip155:1".
    """
    with extra("evm"):
        from . import _evm
    address = _evm.checksummed(address, key)
    if isinstance(transaction, Mapping):
        unsigned, chain = _evm.encode_transaction(transaction, address, key, chain)
    elif chain:
        unsigned = bytes(transaction)
    else:
        raise UsageError('the bytes of a transaction need `chain`, such as "eip155:1"')
    check = false_on_error(lambda signed: _evm.is_signed_transaction(signed.signed_payload, unsigned, address))
    params = RequestParams(key, Kind.EVM_TRANSACTION, unsigned, chain, path, receiving_paths)
    return sign(session, params, check, **options)


def sign_typed_data(
    session: Session,
    /,
    key: str,
    address: str,
    typed_data: Mapping[str, Any],
    *,
    chain: str = "",
    path: Sequence[int] = (),
    receiving_paths: Paths = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Signs EIP-712 `{types, primaryType, domain, message}`. The result's `signature` is r, s and v (27 or 28).

    `chain` defaults to the domain's `chainId`.
    """
    with extra("evm"):
        from . import _evm
    content, chain, signable = _evm.encode_document(typed_data, chain)
    params = RequestParams(key, Kind.TYPED_DATA, content, chain, path, receiving_paths)
    return _sign_recoverable(session, params, signable, address, options)


def sign_personal_message(
    session: Session,
    /,
    key: str,
    address: str,
    message: bytes | str,
    *,
    path: Sequence[int] = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Signs a message with the EIP-191 prefix. The result's `signature` is r, s and v (27 or 28)."""
    with extra("evm"):
        from . import _evm
    params = RequestParams(key, Kind.PERSONAL_MESSAGE, _bytes(message), "", path)
    return _sign_recoverable(session, params, _evm.personal_message(params.content), address, options)


def _sign_recoverable(
    session: Session, params: RequestParams, signable: Any, address: str, options: Options
) -> Steps[Signed]:
    from . import _evm

    address = _evm.checksummed(address, params.key)
    check = false_on_error(lambda signed: _evm.signer(signable, _evm.with_v(signed)) == address)
    signed = yield from sign(session, params, check, **options)
    return replace(signed, signature=_evm.with_v(signed))


def sign_psbt(
    session: Session,
    /,
    key: str,
    xpub: str | bytes,
    psbt: bytes,
    *,
    chain: str,
    path: Sequence[int] = (),
    receiving_paths: Paths = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Signs the key's inputs of a binary PSBT. `chain` is the network's chain ID, which starts with "bip122:".

    `xpub` is the key's root, as `tally key xpub` prints it. For an HSM key, it is the public key in PEM or DER. The
    result's `signed_payload` is the PSBT. Its `final_transaction` is ready to send, or empty if cosigners must sign.
    """
    with extra("bitcoin"):
        from . import _bitcoin
    check = false_on_error(_bitcoin.psbt_check(psbt, xpub, path))
    return sign(session, RequestParams(key, Kind.PSBT, psbt, chain, path, receiving_paths), check, **options)


def sign_bitcoin_message(
    session: Session,
    /,
    key: str,
    address: str,
    message: bytes | str,
    *,
    chain: str,
    path: Sequence[int] = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Proves control of a P2WPKH or P2TR address. The result's `signed_payload` is the BIP-322 witness."""
    with extra("bitcoin"):
        from . import _bitcoin
    params = RequestParams(key, Kind.BITCOIN_MESSAGE, _bytes(message), chain, path)
    return sign(session, params, false_on_error(_bitcoin.message_check(params.content, address)), **options)


def sign_solana_transaction(
    session: Session,
    /,
    key: str,
    address: str,
    transaction: bytes,
    *,
    chain: str,
    path: Sequence[int] = (),
    receiving_paths: Paths = (),
    signers: Sequence[Sequence[int]] = (),
    payees: Sequence[str] = (),
    mints: Sequence[str] = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Signs a serialised transaction, or its message. The result's `signed_payload` is the transaction.

    `signers`, `payees` and `mints` are the hints of `SolanaTransaction` in types.proto.
    """
    with extra("solana"):
        from . import _solana
    check = false_on_error(_solana.transaction_check(transaction, address))
    content = solana_content(transaction, signers, payees, mints)
    params = RequestParams(key, Kind.SOLANA_TRANSACTION, content, chain, path, receiving_paths)
    return sign(session, params, check, **options)


def solana_content(
    transaction: bytes, signers: Sequence[Sequence[int]], payees: Sequence[str], mints: Sequence[str]
) -> bytes:
    if isinstance(payees, str) or isinstance(mints, str):
        raise UsageError("`payees` and `mints` are lists of addresses")
    paths = [{"path": path} for path in signers]
    return encode("SolanaTransaction", transaction=transaction, signers=paths, payees=payees, mints=mints)


def sign_solana_message(
    session: Session,
    /,
    key: str,
    address: str,
    message: bytes | str,
    *,
    chain: str,
    path: Sequence[int] = (),
    **options: Unpack[Options],
) -> Steps[Signed]:
    """Proves control of an address. The result's `signed_payload` is the signed off-chain message."""
    with extra("solana"):
        from . import _solana
    params = RequestParams(key, Kind.SOLANA_MESSAGE, _bytes(message), chain, path)
    return sign(session, params, false_on_error(_solana.message_check(params.content, address)), **options)


def sign_tron_transaction(
    session: Session,
    /,
    key: str,
    address: str,
    raw_data: bytes | str,
    *,
    chain: str,
    path: Sequence[int] = (),
    receiving_paths: Paths = (),
    **options: Unpack[Options],
) -> Steps[SignedTronTransaction]:
    """Signs a transaction whose owner is `address`. `raw_data` is in protobuf encoding, as bytes or as `raw_data_hex`.

    `chain` is the network's chain ID, such as "tron:728126428".
    """
    with extra("tron"):
        from . import _tron
    content = _tron.raw_data_bytes(raw_data)
    params = RequestParams(key, Kind.TRON_TRANSACTION, content, chain, path, receiving_paths)
    signed = yield from sign(session, params, false_on_error(_tron.transaction_check(content, address)), **options)
    return _tron.result(content, signed)


def _bytes(message: bytes | str) -> bytes:
    return message.encode() if isinstance(message, str) else message
