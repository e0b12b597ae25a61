"""A JSON-RPC proxy on loopback that gives anvil the limits and faults of real endpoints.

    with RpcProxy(anvil_url) as proxy:
        proxy.max_log_blocks = 10
        run_a_program(proxy.url)

Every switch is an attribute, and can be changed while the proxy runs. docs/reference/rpc-endpoints.md names the
node or provider that shows each behaviour.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import threading
from collections import Counter
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import urlsplit

Json = dict[str, Any]

# The position of the block among each method's parameters.
BLOCK_PARAMETER = {
    "eth_getBlockByNumber": 0,
    "eth_getBlockReceipts": 0,
    "eth_getBalance": 1,
    "eth_getCode": 1,
    "eth_getTransactionCount": 1,
    "eth_call": 1,
}


class RpcError(Exception):
    """Raised by a hook to answer the call with a JSON-RPC error."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.error = {"code": code, "message": message}


class Disconnect(Exception):
    """Raised by a hook to close the connection without a response."""


class RpcProxy:
    """Forwards calls to `upstream`, and applies the switches that are set."""

    def __init__(self, upstream: str) -> None:
        self.reset()
        self.calls: Counter[str] = Counter()
        """How often each method was called."""
        self.refusals: Counter[str] = Counter()
        """How often each limit was applied, by the name of its switch."""

        self._upstream = urlsplit(upstream)
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._server = _Server(self)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def reset(self) -> None:
        """Turns every switch off."""
        self.down = False
        """Closes every connection without a response."""
        self.fail_status: int | None = None
        """Answers every request with this HTTP status and an HTML page."""
        self.limit_every_request: int | None = None
        """Answers every nth HTTP request with status 429."""
        self.limit_every_call: int | None = None
        """Answers every nth call, also within a batch, with a rate-limit error and status 200."""
        self.max_batch: int | None = None
        """Refuses larger batches with a single error. 0 refuses all batches."""
        self.reverse_batches = False
        self.max_log_blocks: int | None = None
        self.max_log_results: int | None = None
        self.lag = 0
        """Pretends not to have the newest blocks. Like many nodes, it then omits their logs without an error."""
        self.hidden: set[str] = set()
        """The hashes of transactions to omit from blocks, receipts and logs."""
        self.chain_id: int | None = None
        self.before: dict[str, Callable[[list[Any]], object]] = {}
        """For each method, a function of the parameters that runs before the call is forwarded."""
        self.after: dict[str, Callable[[list[Any], Any], object]] = {}
        """For each method, a function of the parameters and the result that runs before the client gets a result."""
        self.rewrite: dict[str, Callable[[list[Any], Any], Any]] = {}
        """For each method, a function of the parameters and the result that returns another result."""
        self.members: dict[str, Json] = {}
        """For each method, further members of the reply, beside its result."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.down = True
        self._server.shutdown()
        self._server.server_close()

    def respond(self, request: Json | list[Json]) -> tuple[int, bytes]:
        """The status and body of the response to one HTTP request."""
        if self.down:
            raise Disconnect
        if self.fail_status is not None:
            return self.fail_status, b"<html><body><h1>Something went wrong</h1></body></html>"
        status = 200
        body: Json | list[Json]
        if self._is_due("limit_every_request", self.limit_every_request):
            status, body = 429, _reply(None, error={"code": -32005, "message": "project ID request rate exceeded"})
        elif isinstance(request, dict):
            body = self._answer(request)
        elif self.max_batch is not None and len(request) > self.max_batch:
            self.refusals["max_batch"] += 1
            body = _reply(None, error={"code": -32005, "message": "Number of requests exceeds max batch size"})
        else:
            body = [self._answer(call) for call in request][:: -1 if self.reverse_batches else 1]
        return status, json.dumps(body).encode()

    def _is_due(self, switch: str, period: int | None) -> bool:
        if period is None:
            return False
        with self._lock:
            self._counts[switch] += 1
            if self._counts[switch] % period:
                return False
            self.refusals[switch] += 1
            return True

    def _answer(self, call: Json) -> Json:
        method, params = call["method"], call.get("params") or []
        with self._lock:
            self.calls[method] += 1
        try:
            if self._is_due("limit_every_call", self.limit_every_call):
                raise RpcError(-32007, "25/second request limit reached")
            if before := self.before.get(method):
                before(params)
            result = self._hide(self._result(method, params))
            if after := self.after.get(method):
                after(params, result)
            if rewrite := self.rewrite.get(method):
                result = rewrite(params, result)
        except RpcError as error:
            return _reply(call["id"], error=error.error)
        return _reply(call["id"], result=result, **self.members.get(method, {}))

    def _result(self, method: str, params: list[Any]) -> Any:
        if method == "eth_chainId" and self.chain_id is not None:
            return hex(self.chain_id)
        result = self._lagging(method, params) if self.lag else self._forward(method, params)
        if method == "eth_getLogs":
            self._limit_logs(params[0], result)
        return result

    def _limit_logs(self, query: Json, logs: list[Json]) -> None:
        if self.max_log_blocks is not None and "fromBlock" in query:
            blocks = int(query["toBlock"], 16) - int(query["fromBlock"], 16) + 1
            if blocks > self.max_log_blocks:
                self.refusals["max_log_blocks"] += 1
                raise RpcError(-32602, f"range {blocks} exceeds limit of {self.max_log_blocks}")
        if self.max_log_results is not None and len(logs) > self.max_log_results:
            self.refusals["max_log_results"] += 1
            raise RpcError(-32005, f"query returned more than {self.max_log_results} results")

    def _lagging(self, method: str, params: list[Any]) -> Any:
        head = max(0, int(self._forward("eth_blockNumber", []), 16) - self.lag)
        if method == "eth_blockNumber":
            return hex(head)
        position = BLOCK_PARAMETER.get(method)
        if position is not None and position < len(params) and isinstance(block := params[position], str):
            if block in ("latest", "pending"):
                block = hex(head)
            elif block in ("safe", "finalized"):
                block = hex(max(0, int(self._forward("eth_getBlockByNumber", [block, False])["number"], 16) - self.lag))
            elif block.startswith("0x") and len(block) < 66 and int(block, 16) > head:
                if position == 0:
                    return None
                raise RpcError(-32000, "header not found")
            params = [*params[:position], block, *params[position + 1 :]]

        def is_known(item: Any) -> bool:
            number = item.get("blockNumber") or item.get("number") if isinstance(item, dict) else None
            return number is None or int(number, 16) <= head

        return _keep(self._forward(method, params), is_known)

    def _hide(self, result: Any) -> Any:
        hidden = {transaction.lower() for transaction in self.hidden}

        def is_shown(item: Any) -> bool:
            return (item.get("transactionHash") or item.get("hash") if isinstance(item, dict) else item) not in hidden

        if not hidden or isinstance(result, str):
            return result
        if isinstance(result, dict) and "transactions" in result:
            return {**result, "transactions": _keep(result["transactions"], is_shown)}
        return _keep(result, is_shown)

    def _forward(self, method: str, params: list[Any]) -> Any:
        request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        with contextlib.closing(http.client.HTTPConnection(self._upstream.netloc)) as connection:
            connection.request("POST", self._upstream.path or "/", request, {"Content-Type": "application/json"})
            reply = json.load(connection.getresponse())
        if reply.get("error"):
            error = RpcError(reply["error"]["code"], reply["error"]["message"])
            error.error = reply["error"]
            raise error
        return reply["result"]


def _reply(call_id: object, **member: Any) -> Json:
    return {"jsonrpc": "2.0", "id": call_id, **member}


def _keep(result: Any, is_kept: Callable[[Any], bool]) -> Any:
    if isinstance(result, list):
        return [item for item in result if is_kept(item)]
    return result if is_kept(result) else None


class _Server(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, proxy: RpcProxy) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.proxy = proxy


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: _Server

    def handle(self) -> None:
        # Tests kill clients in the middle of a request.
        with contextlib.suppress(Disconnect, ConnectionError):
            super().handle()

    def do_POST(self) -> None:
        length = int(self.headers["Content-Length"])
        request = self.rfile.read(length)
        if len(request) < length:
            raise Disconnect
        status, body = self.server.proxy.respond(json.loads(request))
        self.send_response(status)
        self.send_header("Content-Type", "text/html" if body.startswith(b"<") else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        pass
