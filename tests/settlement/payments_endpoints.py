"""The RPC endpoints of a random history, with the faults of real nodes and providers. None of them forges data."""

import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

from eth_account import Account
from eth_account.typed_transactions import TypedTransaction
from hexbytes import HexBytes
from rpc_proxy import Disconnect, Json, RpcError, RpcProxy

# Fewer than the blocks that are not final, as on a rollup.
STATES_KEPT = 2
STATE_METHODS = ("eth_getBalance", "eth_getCode", "eth_getTransactionCount", "eth_call")
# More than the sender's margin.
EXTRA_GAS = 40_000
POLYGON_TIP = 25 * 10**9
SEND = "eth_sendRawTransaction"


class Endpoint(RpcProxy):
    """One program's connection to one endpoint."""

    def __init__(self, upstream: str, turn: threading.RLock, calls: list[tuple[float, Json]]) -> None:
        self._turn = turn
        self._record = calls
        super().__init__(upstream)

    def respond(self, request: Json | list[Json]) -> tuple[int, bytes]:
        if isinstance(request, dict):
            self._record.append((time.monotonic(), request))
        with self._turn:
            return super().respond(request)

    def ask(self, method: str, *params: Any) -> Any:
        """Calls anvil, without any fault."""
        return self._forward(method, list(params))

    def has_pruned(self, block: Any) -> bool:
        if isinstance(block, dict):
            header = self.ask("eth_getBlockByHash", block["blockHash"], False)
        else:
            header = self.ask("eth_getBlockByNumber", block, False)
        return bool(header) and int(header["number"], 16) <= int(self.ask("eth_blockNumber"), 16) - STATES_KEPT


def decode(raw: str) -> Json:
    return TypedTransaction.from_bytes(HexBytes(raw)).as_dict()


def switch(name: str, value: object, endpoint: Endpoint) -> None:
    setattr(endpoint, name, value)


def refuse(method: str, code: int, text: str, endpoint: Endpoint, when: Callable[[Any], bool] = lambda _: True) -> None:
    def check(params: list[Any]) -> None:
        if when(params):
            raise RpcError(code, text)

    endpoint.before[method] = check


def prune(text: str, endpoint: Endpoint) -> None:
    for method in STATE_METHODS:
        refuse(method, -32000, text, endpoint, lambda params: endpoint.has_pruned(params[1]))


def prune_like_besu(endpoint: Endpoint) -> None:
    def answer(empty: str | None, params: list[Any], result: Any) -> Any:
        return empty if endpoint.has_pruned(params[1]) else result

    refuse("eth_call", -32000, "World state unavailable", endpoint, lambda params: endpoint.has_pruned(params[1]))
    for method, empty in (("eth_getTransactionCount", "0x0"), ("eth_getBalance", None), ("eth_getCode", None)):
        endpoint.rewrite[method] = partial(answer, empty)


def truncate_logs(endpoint: Endpoint) -> None:
    """Nethermind's stream of logs ends early. Here that happens to every query for more than two blocks."""

    def truncate(params: list[Any], logs: list[Json]) -> list[Json]:
        (query,) = params
        is_long = "fromBlock" in query and int(query["toBlock"], 16) - int(query["fromBlock"], 16) >= 2
        endpoint.members["eth_getLogs"] = {"_streamStatus": "timeout"} if is_long else {}
        return [] if is_long else logs

    endpoint.rewrite["eth_getLogs"] = truncate


def raise_gas(endpoint: Endpoint) -> None:
    """Arbitrum charges its data fee as gas, so an earlier estimate becomes too low."""

    def is_short(params: list[Any]) -> bool:
        transaction = decode(params[0])
        return transaction["gas"] < (50_000 if transaction["data"] else 21_000) + EXTRA_GAS

    endpoint.rewrite["eth_estimateGas"] = lambda _, gas: hex(int(gas, 16) + EXTRA_GAS)
    refuse(SEND, -32000, "intrinsic gas too low", endpoint, is_short)


def require_tip(endpoint: Endpoint) -> None:
    def is_low(params: list[Any]) -> bool:
        return decode(params[0])["maxPriorityFeePerGas"] < POLYGON_TIP

    endpoint.rewrite["eth_maxPriorityFeePerGas"] = lambda *_: hex(POLYGON_TIP)
    refuse(SEND, -32000, f"transaction underpriced: tip needed {POLYGON_TIP}", endpoint, is_low)


def replace_like_besu(endpoint: Endpoint) -> None:
    """A replacement must raise the sum of the base fee and the tip by a tenth."""

    def is_low(params: list[Any]) -> bool:
        new = decode(params[0])
        pools = {sender.lower(): pool for sender, pool in endpoint.ask("txpool_content")["pending"].items()}
        old = pools.get(Account.recover_transaction(params[0]).lower(), {}).get(str(new["nonce"]))
        if old is None:
            return False
        base = int(endpoint.ask("eth_getBlockByNumber", "latest", False)["baseFeePerGas"], 16)
        return (base + new["maxPriorityFeePerGas"]) * 10 < (base + int(old["maxPriorityFeePerGas"], 16)) * 11

    refuse(SEND, -32000, "Replacement transaction underpriced", endpoint, is_low)


def lose_broadcast_responses(endpoint: Endpoint) -> None:
    def disconnect(*_: Any) -> None:
        raise Disconnect

    endpoint.after[SEND] = disconnect


GENERAL_FAULTS = {
    "down": partial(switch, "down", True),
    "short lag": partial(switch, "lag", 1),
    "long lag": partial(switch, "lag", 4),
    "rate limit": partial(switch, "limit_every_call", 40),
    "pruned Geth": partial(prune, "missing trie node"),
    "pruned Erigon": partial(prune, "old data not available due to pruning"),
    "pruned Besu": prune_like_besu,
}
LOG_FAULTS = {
    "truncated logs": truncate_logs,
    "short log ranges": partial(switch, "max_log_blocks", 2),
    "no logs": partial(refuse, "eth_getLogs", -32005, "limit exceeded"),
}
READING_FAULTS = GENERAL_FAULTS | LOG_FAULTS | {"no batches": partial(switch, "max_batch", 0)}
SENDING_FAULTS = GENERAL_FAULTS | {
    "crashed estimates": partial(refuse, "eth_estimateGas", -32603, "method handler crashed"),
    "estimates without state": partial(refuse, "eth_estimateGas", -32000, "World state unavailable"),
    "data fee": partial(refuse, SEND, -32000, "insufficient funds for gas * price + value"),
    "more gas": raise_gas,
    "minimum tip": require_tip,
    "Besu's replacements": replace_like_besu,
    "lost responses": lose_broadcast_responses,
}
FAULTS = READING_FAULTS | SENDING_FAULTS


class Endpoints:
    """Each program has its own proxy for each endpoint, so that its calls can be told from those of the others."""

    repertoire = FAULTS

    def __init__(self, stack: ExitStack, upstream: str, count: int, turn: threading.RLock) -> None:
        self._stack = stack
        self._upstream = upstream
        self._turn = turn
        self._proxies: list[list[Endpoint]] = [[] for _ in range(count)]
        self.faults: dict[int, str] = {}

    def connect(self, calls: list[tuple[float, Json]]) -> list[Json]:
        """Returns a program's setting `rpc`. `calls` gets its calls outside batches, with their times."""
        for proxies in self._proxies:
            proxies.append(self._stack.enter_context(Endpoint(self._upstream, self._turn, calls)))
        return [{"name": f"endpoint-{index}", "url": proxies[-1].url} for index, proxies in enumerate(self._proxies)]

    def impair(self, fault: str, indices: list[int]) -> None:
        self._apply(self.faults | dict.fromkeys(indices, fault))

    def repair(self) -> None:
        self._apply({})

    def serve_all_blocks(self) -> bool:
        return all(fault in LOG_FAULTS for fault in self.faults.values())

    def _apply(self, faults: dict[int, str]) -> None:
        self.faults = faults
        with self._turn:
            for index, proxies in enumerate(self._proxies):
                for proxy in proxies:
                    proxy.reset()
                    if index in faults:
                        self.repertoire[faults[index]](proxy)
