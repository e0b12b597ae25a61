"""Follows one node's events, and resumes after a lost connection (docs/integrate/events.md)."""

import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypedDict, cast

import grpc

from ._contract import decode, encode, path_of
from ._nodes import POLL_SECONDS, Nodes
from ._steps import Read, Sleep, Steps
from .errors import Refused, Unavailable, UsageError, WrongAnswer, from_rpc_error, unreachable

# Long enough for a node to restart.
_RECONNECT_SECONDS = 300.0


class EventOptions(TypedDict, total=False):
    """Selects the events to read."""

    since: str
    """An event's cursor, a UTC time such as "2026-12-01T08:00:00Z", or "beginning". The default is now."""
    types: Sequence[str]
    """Event types or families, such as "request.signed" or "freeze"."""
    tenants: Sequence[str]
    follow: bool
    """Whether to wait for new events at the end of the log. The default is True."""
    timeout: float
    """How many seconds to keep reconnecting before raising `Unavailable`. The default is 300."""


@dataclass(frozen=True)
class Event:
    """An event (docs/reference/events.md). Pass `cursor` as `since` to resume after it."""

    type: str
    cursor: str
    data: Mapping[str, Any] = field(repr=False)
    cloud_event: Mapping[str, Any] = field(repr=False)
    """The whole CloudEvent."""


class EventReader:
    """A position in one node's log. A cursor is valid only at its own node, so the reader never fails over."""

    def __init__(self, nodes: Nodes, options: EventOptions) -> None:
        if unknown := sorted(options.keys() - EventOptions.__optional_keys__):
            raise UsageError(f"unknown option `{unknown[0]}`")
        if isinstance(options.get("types"), str) or isinstance(options.get("tenants"), str):
            raise UsageError("`types` and `tenants` are lists of names")
        if not isinstance(options.get("since") or "", str):
            raise UsageError("`since` is a string")
        self._nodes, self._options, self._follows = nodes, options, options.get("follow", True)
        self._cursor, self._endpoint = options.get("since") or "", ""
        self._stream: Any = None
        self._transport = nodes.transport

    def close(self) -> None:
        if self._stream is not None:
            self._stream.cancel()
            self._stream = None

    def next_page(self) -> Steps[list[Event] | None]:
        """Returns the next events, which may be none, or None at the end of the log."""
        if not self._endpoint:
            return (yield from self._choose_node())
        deadline = None
        while True:
            try:
                return (yield from self._read(self._endpoint))
            except Unavailable:
                deadline = deadline or time.monotonic() + self._options.get("timeout", _RECONNECT_SECONDS)
                if time.monotonic() >= deadline:
                    raise
            yield Sleep(POLL_SECONDS)

    def _choose_node(self) -> Steps[list[Event] | None]:
        errors = []
        for endpoint in self._nodes.endpoints:
            try:
                page = yield from self._read(endpoint)
            except Refused as error:
                errors.append(error)
                continue
            self._endpoint = endpoint
            return page
        errors.sort(key=lambda error: error.metadata.get("detail", "").startswith("the cursor belongs to"))
        # Every node but one refuses a cursor with PARAMETER_RANGE, so any other error says more.
        raise min(errors, key=lambda error: (error.reason == "PARAMETER_RANGE", isinstance(error, Unavailable)))

    def _read(self, endpoint: str) -> Steps[list[Event] | None]:
        if self._stream is None:
            filters = {"types": self._options.get("types", ()), "tenants": self._options.get("tenants", ())}
            # A node that was rolled back to 0.3.0 cannot parse a cursor's hash, so the hash has a field of its own.
            since, _, since_hash = self._cursor.partition("@")
            start = {"since": since, "since_hash": since_hash, "hashed_cursors": True}
            request = encode("ReadEventsRequest", follow=self._follows, **start, **filters)
            self._transport = self._nodes.transport
            self._stream = self._transport.stream(endpoint, path_of("ReadEvents"), request)
        try:
            message = yield Read(self._stream)
        except grpc.RpcError as error:
            self.close()
            failure = from_rpc_error(cast(grpc.Call, error), endpoint)
            if failure.reason == "UNKNOWN_CLIENT" and self._transport is not self._nodes.transport:
                failure = unreachable("the stream's certificate was replaced", endpoint)
            raise failure from None
        if message is None:
            self.close()
            if self._follows:
                raise unreachable("the event stream ended", endpoint)
            return None
        page = decode("ReadEventsResponse", message)
        # An empty cursor means "now", so resuming from it would skip events.
        if not page.cursor:
            raise WrongAnswer(f"{endpoint} sent events without a cursor")
        events, self._cursor = [_decode_event(text, endpoint) for text in page.events], page.cursor
        return events


def _decode_event(text: str, endpoint: str) -> Event:
    try:
        whole = json.loads(text)
    except (ValueError, RecursionError):
        whole = None
    match whole:
        case {"type": str(kind), "cursor": str(cursor), "data": dict(data)} if cursor:
            return Event(kind, cursor, data, whole)
    raise WrongAnswer(f"{endpoint} sent an event that is not a CloudEvent with a cursor")
