"""Retries and failover between nodes. The rules match the Rust client's (clients/vectors.json)."""

import hashlib
import random
import time
from collections.abc import Sequence
from typing import Any, cast

import grpc

from ._contract import decode, encode, path_of
from ._steps import Close, Sleep, Steps, Wait
from ._transport import Lane, Transport
from .errors import Refused, Unreachable, from_rpc_error, unreachable

# The timeout of a read, which touches only one node's own state, and the interval at which calls poll.
READ_SECONDS, POLL_SECONDS = 5.0, 1.0

# Two attempts at each of three nodes. More would only delay the error.
_ATTEMPTS_MAX = 6
# Backoff in seconds. It starts with the second pass over the nodes and doubles with each pass.
_BACKOFF, _BACKOFF_MAX = 0.15, 2.0
# Upper bound on a retry delay that a node requests, in seconds.
_RETRY_AFTER_MAX = 10.0
# The timeouts of one attempt and of all attempts. An attempt is long enough for the leader to time out a session with
# an unresponsive signer.
_DEFAULT_SECONDS = (20.0, 45.0)
# A forward takes up to 10 seconds to connect, and 60 for the processor's response. Key generation is as slow.
_METHOD_SECONDS = {"Forward": (90.0, 120.0), "CreateKey": (90.0, 120.0)}
# A node ends a call after 120 seconds, but works on the largest sweep for up to 382. Repeating the call joins that work.
_LARGE_SECONDS = (130.0, 420.0)
# Interval and timeout of liveness probes. They are needed because a suspended node keeps its connections open.
_PROBE_SECONDS = 1.0
# One node that cannot reach a quorum may be partitioned. After a second such error, stop retrying.
_QUORUM_ERRORS_MAX = 2
# The largest chunk that PutContent accepts.
_CHUNK_BYTES = 1024 * 1024


class Nodes:
    def __init__(self, endpoints: Sequence[str], transport: Transport) -> None:
        self.endpoints, self.transport = list(endpoints), transport
        self._preferred_node: dict[str, int] = {}
        self.spare: set[Transport] = set()
        """Transports with replaced or refused certificates. A later reload closes those whose calls have ended."""
        self.is_closed = False

    def close(self) -> Steps[None]:
        self.is_closed = True
        for transport in (self.transport, *self.spare):
            yield Close(transport)

    def _is_alive(self, endpoint: str) -> Steps[bool]:
        check = self.transport.start(endpoint, Lane.CALLS, "/grpc.health.v1.Health/Check", b"", _PROBE_SECONDS, None)
        try:
            yield Wait(check)
        except grpc.RpcError as error:
            return not isinstance(from_rpc_error(cast(grpc.Call, error), endpoint), Unreachable)
        finally:
            check.cancel()
        return True

    def _only_others_are_alive(self, endpoint: str) -> Steps[bool]:
        if (yield from self._is_alive(endpoint)):
            return False
        for other in self.endpoints:
            if other != endpoint and (yield from self._is_alive(other)):
                return True
        return False

    def once(self, endpoint: str, method: str, request: bytes, seconds: float, failover: bool = False) -> Steps[Any]:
        """Makes one attempt. Fails early if this node is unresponsive while another responds."""
        lane = Lane.FORWARDS if method == "Forward" else Lane.CALLS
        metadata = (("tally-failover", "1"),) if failover else None
        call = self.transport.start(endpoint, lane, path_of(method), request, seconds, metadata)
        try:
            while (response := (yield Wait(call, _PROBE_SECONDS))) is None:
                if (yield from self._only_others_are_alive(endpoint)) and not call.done():
                    raise unreachable("the node is unresponsive", endpoint)
            return decode(f"{method}Response", response)
        except grpc.RpcError as error:
            raise from_rpc_error(cast(grpc.Call, error), endpoint) from None
        finally:
            call.cancel()

    def _upload(self, endpoint: str, content: bytes, seconds: float) -> Steps[None]:
        """Sends the part of an intent's detached content that the node does not have."""
        whole = {"sha256": hashlib.sha256(content).digest(), "size": len(content)}
        # The first call only asks how much the node has.
        offset, chunk = 0, b""
        while offset < len(content):
            request = encode("PutContentRequest", **whole, offset=offset, piece=chunk)
            received = (yield from self.once(endpoint, "PutContent", request, seconds)).received
            if chunk and received <= offset:
                raise unreachable("the node discarded the content during the upload", endpoint)
            offset, chunk = received, content[received : received + _CHUNK_BYTES]

    def call(
        self,
        key: str,
        method: str,
        request: bytes,
        seconds: float | None = None,
        detached: bytes = b"",
        is_large: bool = False,
    ) -> Steps[Any]:
        """Retries until the outcome is final, starting with the node that last succeeded for the key."""
        attempt_seconds, total_seconds = _LARGE_SECONDS if is_large else _METHOD_SECONDS.get(method, _DEFAULT_SECONDS)
        deadline = time.monotonic() + (total_seconds if seconds is None else seconds)
        count, first = len(self.endpoints), self._preferred_node.get(key, 0)
        best_error, home = unreachable("timed out", "the cluster"), None
        attempts, attempts_max, quorum_errors, retry_after = 0, _ATTEMPTS_MAX, 0, 0.0
        # A call skips at most one stalled disk and then waits, because all disks may be slow together.
        may_skip = count > 1
        while attempts < attempts_max:
            rounds, jitter = attempts // count, random.random() / 2
            backoff = min(_BACKOFF * 2 ** min(rounds - 1, 16), _BACKOFF_MAX) * (0.5 + jitter) if rounds else 0.0
            pause, retry_after = retry_after * (1 + jitter) or backoff, 0.0
            if time.monotonic() + pause >= deadline:
                break
            if pause:
                yield Sleep(pause)
            index, attempts = (first + attempts) % count if home is None else home, attempts + 1
            try:
                endpoint = self.endpoints[index]
                if detached:
                    yield from self._upload(endpoint, detached, min(deadline - time.monotonic(), attempt_seconds))
                timeout = min(deadline - time.monotonic(), attempt_seconds)
                response = yield from self.once(endpoint, method, request, timeout, may_skip and home is None)
                self._preferred_node[key] = index
                return response
            except Refused as error:
                quorum_errors += error.reason == "VOTERS"
                if error.reason == "HOME_NODE":
                    named = f"https://{error.metadata.get('address')}"
                    home = self.endpoints.index(named) if named in self.endpoints else None
                elif is_large and error.reason == "DEADLINE":
                    # The same node is next, because it is still working on the request.
                    first -= 1
                elif may_skip and "disk" in error.metadata:
                    attempts_max, may_skip = attempts_max + 1, False
                elif error.retry_after is not None:
                    # The node was overloaded and did not start the request, so this attempt does not count.
                    attempts_max, retry_after = attempts_max + 1, min(error.retry_after, _RETRY_AFTER_MAX)
                elif not error.is_retried or quorum_errors == _QUORUM_ERRORS_MAX:
                    raise
                if attempts == 1 or _rank(error) >= _rank(best_error):
                    best_error = error
        raise best_error


def _rank(error: Refused) -> int:
    """Ranks errors by usefulness: a node's own error, then a connection failure, then a redirect."""
    return {"NOT_A_SIGNER": 0, "HOME_NODE": 1, "UNREACHABLE": 2}.get(error.reason, 3)
