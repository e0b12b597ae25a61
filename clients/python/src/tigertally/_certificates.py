"""Replaces a client's TLS identity while it runs. The checks match the Rust client's."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ._nodes import POLL_SECONDS, READ_SECONDS, Nodes
from ._session import Session
from ._steps import Close, Sleep, Steps
from .errors import Refused, UsageError
from .profile import Profile

# Refused files are reported only if they still fail after this time. A key and its certificate change one by one.
_SETTLE_SECONDS = 3.0

_NOT_ACCEPTED = (
    "too few nodes accept the new `ca`, `cert` and `key`; "
    "check that they belong to this cluster, that the roster has the key, and that the nodes are running"
)


def reload_certificates(session: Session, /) -> Steps[bool]:
    """Reads the profile's `ca`, `cert` and `key` again, and returns whether they have changed. No call is dropped.

    Raises `UsageError` if the files or the nodes fail a check. The old ones then stay in use.
    """
    nodes = session.nodes
    for transport in list(nodes.spare):
        if not transport.is_in_use():
            nodes.spare.discard(transport)
            yield Close(transport)
    old = nodes.transport.profile
    if not old.tls_files:
        raise UsageError("only a profile from `Profile.load` has certificates to reload")
    ca, cert, key = old.tls_files.read()
    if (ca, cert, key) == (old.ca, old.cert, old.key):
        return False
    renewed = replace(old, ca=ca, cert=cert, key=key)
    _check(renewed)
    unused = type(nodes.transport)(renewed)
    try:
        accepting = yield from _count_accepting(Nodes(nodes.endpoints, unused))
        if accepting == 0 or accepting < (yield from _count_accepting(nodes)):
            yield Close(unused)
            raise UsageError(_NOT_ACCEPTED)
        nodes.transport, unused = unused, nodes.transport
    finally:
        nodes.spare.add(unused)
    return True


def watch_certificates(session: Session, /, report: Callable[[UsageError | None], object]) -> Steps[None]:
    """Calls `reload_certificates` each second, until the client is closed. Run it in a thread or task of its own.

    `report` gets None after each reload, and each different error once.
    """
    failure = ""
    while not session.nodes.is_closed:
        try:
            if (yield from _reload_settled(session)):
                report(None)
            failure = ""
        except UsageError as error:
            if str(error) != failure:
                report(error)
            failure = str(error)
        yield Sleep(POLL_SECONDS)


def _reload_settled(session: Session) -> Steps[bool]:
    with suppress(UsageError):
        return (yield from reload_certificates(session))
    yield Sleep(_SETTLE_SECONDS)
    return not session.nodes.is_closed and (yield from reload_certificates(session))


def _check(profile: Profile) -> None:
    try:
        x509.load_pem_x509_certificates(profile.ca)
        certificate = x509.load_pem_x509_certificate(profile.cert)
        is_pair = certificate.public_key() == load_pem_private_key(profile.key, None).public_key()
        extensions = [extension.value for extension in certificate.extensions]
    except (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion, x509.DuplicateExtension):
        raise UsageError("the new `ca`, `cert` and `key` must be unencrypted PEM, saved as ASCII or UTF-8") from None
    if not is_pair:
        raise UsageError("the new `key` does not match `cert`")
    if not certificate.not_valid_before_utc <= datetime.now(UTC) < certificate.not_valid_after_utc:
        raise UsageError("the new `cert` has expired, or is not valid yet")
    name = x509.UniformResourceIdentifier(f"spiffe://{profile.cluster}/client/{profile.client}")
    if not any(isinstance(names, x509.SubjectAlternativeName) and name in names for names in extensions):
        raise UsageError(f"the new `cert` is not for {name.value}; a change of client needs a restart")


def _count_accepting(nodes: Nodes) -> Steps[int]:
    count = 0
    for endpoint in nodes.endpoints:
        try:
            yield from nodes.once(endpoint, "GetStatus", b"", READ_SECONDS)
        except Refused:
            continue
        count += 1
    return count
