"""What the tests share: the fixture that ../../test/sdks.py passes, and nodes that follow a script."""

import dataclasses
import json
import os
import socket
import unittest
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any, NoReturn
from unittest import mock

import driver
import grpc
import tigertally as tally
from google.rpc import error_details_pb2, status_pb2
from tigertally._contract import message, path_of

FIXTURE = json.loads(os.environ["FIXTURE"])
CLUSTER = Path(FIXTURE["cluster"])
PROFILE = tally.Profile.load()

# It stays bound, so that no server gets its port.
_NOT_LISTENING = socket.socket()
_NOT_LISTENING.bind(("127.0.0.1", 0))

Script = Callable[[Any, grpc.ServicerContext], Any]
"""Takes a decoded request. Returns the fields of its response, or for a stream an iterator of them."""


def refuse(context: grpc.ServicerContext, reason: str, retry_after_ms: int = 0, **metadata: str) -> NoReturn:
    """Ends a call with an error code, which may be "REASON/EXACT_REASON", under a wrong gRPC status."""
    status = status_pb2.Status()
    reason, _, exact = reason.partition("/")
    metadata |= {"exact_reason": exact} if exact else {}
    status.details.add().Pack(error_details_pb2.ErrorInfo(reason=reason, domain="tally", metadata=metadata))
    if retry_after_ms:
        status.details.add().Pack(error_details_pb2.RetryInfo(retry_delay={"nanos": retry_after_ms * 10**6}))
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(grpc.StatusCode.INTERNAL, "no")


def answering(**fields: Any) -> Script:
    return lambda *_: fields


def refusing(reasons: Sequence[str], seen: list[bytes], then: Script | None = None, retry_after_ms: int = 0) -> Script:
    """Records each request in `seen`, and returns these error codes before it succeeds."""

    def script(request: Any, context: grpc.ServicerContext) -> Any:
        seen.append(request.SerializeToString())
        if len(seen) <= len(reasons):
            refuse(context, reasons[len(seen) - 1], retry_after_ms)
        return then(request, context) if then else {}

    return script


def closed_port() -> str:
    return f"https://127.0.0.1:{_NOT_LISTENING.getsockname()[1]}"


def start_node(case: unittest.TestCase, **scripts: Script) -> str:
    """Starts a server with a script for each named method, and returns its endpoint."""
    server = grpc.server(ThreadPoolExecutor(2), [_handler(*item) for item in scripts.items()])
    pair = [(CLUSTER / "node-1" / name).read_bytes() for name in ("node.key", "node.pem")]
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair], PROFILE.ca, True))
    server.start()
    case.addCleanup(server.stop, None)
    return f"https://127.0.0.1:{port}"


def _handler(method: str, script: Script) -> grpc.GenericRpcHandler:
    kind = grpc.unary_stream_rpc_method_handler if method == "ReadEvents" else grpc.unary_unary_rpc_method_handler
    request, response = message(f"{method}Request"), message(f"{method}Response")
    handler = kind(script, request.FromString, lambda fields: response(**fields).SerializeToString())
    return grpc.method_handlers_generic_handler(path_of(method).split("/")[1], {method: handler})


class Scripted(unittest.TestCase):
    """Tests against scripted nodes. `load_tests` runs each with both clients."""

    mode = "blocking"

    def setUp(self) -> None:
        for pause in ("_nodes._BACKOFF", "_session.POLL_SECONDS", "events.POLL_SECONDS"):
            self.enterContext(mock.patch(f"tigertally.{pause}", 0.001))

    def node(self, **scripts: Script) -> str:
        return start_node(self, **scripts)

    def client(self, *endpoints: str, **scripts: Script) -> Any:
        """A client of these endpoints, or of one node with these scripts."""
        profile = dataclasses.replace(PROFILE, endpoints=endpoints or [self.node(**scripts)])
        return self.enterContext(closing(driver.CLIENTS[self.mode](profile)))

    def __str__(self) -> str:
        return f"{super().__str__()} [{self.mode}]"


def load_tests(_: unittest.TestLoader, found: unittest.TestSuite, __: object) -> unittest.TestSuite:
    def variants(test: Any) -> Iterator[unittest.TestCase]:
        yield test
        if isinstance(test, Scripted):
            twin = type(test)(test.id().rpartition(".")[2])
            twin.mode = "asyncio"
            yield twin

    return unittest.TestSuite(variant for case in found for test in case for variant in variants(test))
