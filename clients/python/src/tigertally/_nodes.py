"""Sends a call to one node after the other, by the rules of the Rust client (clients/vectors.json)."""

import os
import random
import threading
import time
from typing import Any, cast

import grpc

from ._contract import message
from .errors import Refused, Unreachable, of_call, unreachable
from .profile import Profile

# Twice to each of three nodes; more only delays the bad news.
_ATTEMPTS_MAX = 6
# Seconds before the second round, which double with each round; the most; the most that a node can ask for.
_PAUSE, _PAUSE_MAX, _ASKED_MAX = 0.15, 2.0, 10.0
# A signer that hangs takes a session's timeout at the leader.
_ATTEMPT_SECONDS = 20.0
# A node that is stopped keeps its connections. After so long it is asked for a sign of life, and has as long for it.
_PULSE_SECONDS = 1.0
# One node may be cut off from the voters; two are not.
_WITHOUT_VOTERS_MAX = 2

_OPTIONS = [
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.use_local_subchannel_pool", 1),
    # The text for approvers of the largest payment file.
    ("grpc.max_receive_message_length", 32 * 1024 * 1024),
]


class Nodes:
    def __init__(self, profile: Profile) -> None:
        self.endpoints = list(profile.endpoints)
        self._tls = grpc.ssl_channel_credentials(profile.ca, profile.key, profile.cert)
        self._channels: dict[tuple[int, str], grpc.Channel] = {}
        self._lock = threading.Lock()
        self._answered: dict[str, int] = {}

    def close(self) -> None:
        with self._lock:
            for name in [name for name in self._channels if name[0] == os.getpid()]:
                self._channels.pop(name).close()

    def _channel(self, endpoint: str) -> grpc.Channel:
        # A channel from before `fork` hangs (grpc/grpc#13873), so each process has its own.
        name = (os.getpid(), endpoint)
        with self._lock:
            if name not in self._channels:
                address = endpoint.removeprefix("https://").rstrip("/")
                self._channels[name] = grpc.secure_channel(address, self._tls, _OPTIONS)
            return self._channels[name]

    def _shows_life(self, endpoint: str) -> bool:
        check: Any = self._channel(endpoint).unary_unary("/grpc.health.v1.Health/Check")
        try:
            check(b"", timeout=_PULSE_SECONDS)
        except grpc.RpcError as error:
            return not isinstance(of_call(cast(grpc.Call, error), endpoint), Unreachable)
        return True

    def once(self, endpoint: str, method: str, request: bytes, seconds: float) -> Any:
        """One attempt. It ends early if the node hangs while another one does not."""
        service = "PolicyService" if method == "Simulate" else "SigningService"
        call: Any = self._channel(endpoint).unary_unary(f"/tally.v1.{service}/{method}")
        answer = call.future(request, timeout=seconds)
        others = [other for other in self.endpoints if other != endpoint]
        try:
            while True:
                try:
                    return message(f"{method}Response").FromString(answer.result(_PULSE_SECONDS))
                except grpc.FutureTimeoutError:
                    if not self._shows_life(endpoint) and any(map(self._shows_life, others)) and not answer.done():
                        raise unreachable("it hangs", endpoint) from None
                except grpc.RpcError as error:
                    raise of_call(cast(grpc.Call, error), endpoint) from None
        finally:
            answer.cancel()

    def call(self, key: str, method: str, request: bytes, seconds: float) -> Any:
        """Until an answer is final. It begins with the node that last answered for the key."""
        until, count, first = time.monotonic() + seconds, len(self.endpoints), self._answered.get(key, 0)
        trouble, home = unreachable("no answer in time", "the cluster"), None
        made, attempts_max, without_voters, asked = 0, _ATTEMPTS_MAX, 0, 0.0
        while made < attempts_max:
            rounds, jitter = made // count, random.random() / 2
            usual = min(_PAUSE * 2 ** min(rounds - 1, 16), _PAUSE_MAX) * (0.5 + jitter) if rounds else 0.0
            pause, asked = asked * (1 + jitter) or usual, 0.0
            if time.monotonic() + pause >= until:
                break
            time.sleep(pause)
            at, made = (first + made) % count if home is None else home, made + 1
            try:
                answer = self.once(self.endpoints[at], method, request, min(until - time.monotonic(), _ATTEMPT_SECONDS))
                self._answered[key] = at
                return answer
            except Refused as error:
                without_voters += error.reason == "VOTERS"
                if error.reason == "HOME_NODE":
                    named = f"https://{error.metadata.get('address')}"
                    home = self.endpoints.index(named) if named in self.endpoints else None
                elif error.retry_after is not None:
                    # The node had no room and has begun nothing, so this attempt does not count.
                    attempts_max, asked = attempts_max + 1, min(error.retry_after, _ASKED_MAX)
                elif not error.is_retried or without_voters == _WITHOUT_VOTERS_MAX:
                    raise
                if made == 1 or _tells(error) >= _tells(trouble):
                    trouble = error
        raise trouble


def _tells(error: Refused) -> int:
    """A node's reason tells more than a connection that failed, and that more than "ask another node"."""
    return {"NOT_A_SIGNER": 0, "HOME_NODE": 1, "UNREACHABLE": 2}.get(error.reason, 3)
