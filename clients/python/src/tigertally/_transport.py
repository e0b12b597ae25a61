"""Connections to the nodes, and the two ways to perform a call's steps: blocking, and with asyncio."""

import asyncio
import os
import threading
import time
from abc import ABC, abstractmethod
from contextlib import closing
from enum import Enum, auto
from typing import Any, cast
from weakref import WeakSet

import grpc
import grpc.aio

from ._steps import Close, Read, Result, Sign, Sleep, Step, Steps, Wait
from .errors import IntentSignerError, UsageError
from .profile import Profile

Metadata = tuple[tuple[str, str], ...] | None

_STEP_ERRORS = (grpc.RpcError, IntentSignerError)

_OPTIONS = [
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.use_local_subchannel_pool", 1),
    # Fits the approval text of the largest payment file.
    ("grpc.max_receive_message_length", 32 * 1024 * 1024),
]

# An event stream has no deadline and may be idle for days, so only pings reveal that its connection is dead.
_KEEPALIVE_OPTIONS = [
    ("grpc.keepalive_time_ms", 20_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
]


class Lane(Enum):
    """A connection of its own. A node serves 100 calls per connection, and slow calls must not block the others."""

    CALLS = auto()
    FORWARDS = auto()
    EVENTS = auto()


class Transport(ABC):
    def __init__(self, profile: Profile) -> None:
        self.profile = profile
        self._calls: WeakSet[Any] = WeakSet()
        self._tls = grpc.ssl_channel_credentials(profile.ca, profile.key, profile.cert)
        self._channels: dict[tuple[int, str, Lane], Any] = {}
        self._lock = threading.Lock()

    @abstractmethod
    def _connect(self, address: str, options: list[tuple[str, int]]) -> Any:
        """Returns a channel, which connects on first use."""

    @abstractmethod
    def start(self, endpoint: str, lane: Lane, path: str, request: bytes, seconds: float, metadata: Metadata) -> Any:
        """Starts a call for `Wait`. The result has the methods `done` and `cancel`."""

    def stream(self, endpoint: str, path: str, request: bytes) -> Any:
        """Opens a stream for `Read`. The result has the method `cancel`."""
        return self._track(self._channel(endpoint, Lane.EVENTS).unary_stream(path)(request))

    def is_in_use(self) -> bool:
        """Whether anything still refers to one of its calls."""
        return bool(self._calls)

    def _track(self, call: Any) -> Any:
        self._calls.add(call)
        return call

    def _channel(self, endpoint: str, lane: Lane) -> Any:
        # A channel inherited across `fork` hangs (grpc/grpc#13873), so each process opens its own.
        name = (os.getpid(), endpoint, lane)
        with self._lock:
            if name not in self._channels:
                options = _OPTIONS + (_KEEPALIVE_OPTIONS if lane is Lane.EVENTS else [])
                self._channels[name] = self._connect(endpoint.removeprefix("https://").rstrip("/"), options)
            return self._channels[name]

    def _take_channels(self) -> list[Any]:
        with self._lock:
            return [self._channels.pop(name) for name in list(self._channels) if name[0] == os.getpid()]


class BlockingTransport(Transport):
    def _connect(self, address: str, options: list[tuple[str, int]]) -> Any:
        return grpc.secure_channel(address, self._tls, options)

    def start(self, endpoint: str, lane: Lane, path: str, request: bytes, seconds: float, metadata: Metadata) -> Any:
        method = self._channel(endpoint, lane).unary_unary(path)
        return self._track(method.future(request, timeout=seconds, metadata=metadata))

    def close(self) -> None:
        for channel in self._take_channels():
            channel.close()

    @classmethod
    def run(cls, steps: Steps[Result]) -> Result:
        with closing(steps):
            outcome = None
            while True:
                try:
                    step = _resume(steps, outcome)
                except StopIteration as end:
                    return cast(Result, end.value)
                try:
                    outcome = cls._perform(step)
                except _STEP_ERRORS as error:
                    outcome = error

    @staticmethod
    def _perform(step: Step) -> Any:
        match step:
            case Sleep(seconds):
                return time.sleep(seconds)
            case Wait(call, seconds):
                try:
                    return call.result(seconds)
                except grpc.FutureTimeoutError:
                    return None
            case Read(stream):
                return next(stream, None)
            case Sign(profile, signed):
                return profile.sign(signed)
            case Close(transport):
                return transport.close()


class AsyncTransport(Transport):
    def _connect(self, address: str, options: list[tuple[str, int]]) -> Any:
        return grpc.aio.secure_channel(address, self._tls, options)

    def start(self, endpoint: str, lane: Lane, path: str, request: bytes, seconds: float, metadata: Metadata) -> Any:
        async def call() -> Any:
            return await self._channel(endpoint, lane).unary_unary(path)(request, timeout=seconds, metadata=metadata)

        task = asyncio.create_task(call())
        # Marks the error as seen, so that asyncio does not log that of an abandoned attempt.
        task.add_done_callback(lambda done: done.cancelled() or done.exception())
        return self._track(task)

    async def close(self) -> None:
        for channel in self._take_channels():
            await channel.close()

    async def run(self, steps: Steps[Result]) -> Result:
        # On cancellation, closing the generator cancels the gRPC call that it has started.
        with closing(steps):
            outcome = None
            while True:
                try:
                    step = _resume(steps, outcome)
                except StopIteration as end:
                    return cast(Result, end.value)
                try:
                    outcome = await self._perform(step)
                except _STEP_ERRORS as error:
                    outcome = error
                except asyncio.CancelledError:
                    # grpc.aio raises this for a closed channel too, which must not look like a cancelled task.
                    if (task := asyncio.current_task()) and not task.cancelling():
                        raise UsageError("the client was closed during the call, whose outcome is unknown") from None
                    raise

    async def _perform(self, step: Step) -> Any:
        match step:
            case Sleep(seconds):
                return await asyncio.sleep(seconds)
            case Wait(call, seconds):
                await asyncio.wait([call], timeout=seconds)
                return call.result() if call.done() else None
            case Read(stream):
                message = await stream.read()
                return message if isinstance(message, bytes) else None
            case Sign(profile, signed):
                return await profile.sign_async(signed)
            case Close(transport):
                return await transport.close()


def _resume(steps: Steps[Result], outcome: object) -> Step:
    return steps.throw(outcome) if isinstance(outcome, _STEP_ERRORS) else steps.send(outcome)
