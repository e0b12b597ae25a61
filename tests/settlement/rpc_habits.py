"""A proxy with the habits of real EVM nodes, which are late, repeat themselves, forget and stop."""

import threading
from collections.abc import Iterator
from typing import Any

from hot_wallet_truth import TRANSFER
from payments_endpoints import STATE_METHODS
from rpc_proxy import Disconnect, Json, RpcError, RpcProxy

# The address under which EIP-7708 logs transfers of the coin.
SYSTEM = "0x" + "f" * 39 + "e"
# Above the index of any log that anvil gives.
FIRST_COIN_LOG = 1_000
BY_HASH = ("eth_getTransactionReceipt", "eth_getTransactionByHash")


class ImperfectNode(RpcProxy):
    """`turn` keeps calls away from anvil while the test changes the chain."""

    def __init__(self, upstream: str, turn: threading.RLock) -> None:
        self.states_kept: int | None = None
        """Has the state, and so the traces, of only this many blocks. `reset` does not bring them back."""
        self.logs_coins = False
        """Imitates EIP-7708, also after `reset`."""
        self.head_requests = 0
        self._turn = turn
        self._woken = threading.Event()
        super().__init__(upstream)

    def reset(self) -> None:
        super().reset()
        self.late_logs = False
        """Has no logs for its newest block, and gives no error."""
        self.repeats_entries = False
        """Lists each transaction of a block twice, and each log."""
        self.strays: dict[str, Json] = {}
        """For a block's hash, a transaction of another block that it lists too."""
        self.empty_calls = False
        """Answers `eth_call` with no data."""
        self.indexed_blocks: int | None = None
        """Finds transactions and receipts by their hash in only this many blocks."""
        self.first_logs = 0
        """Refuses to search the logs of earlier blocks."""
        self.stalled_at: int | None = None
        """Knows no later block. It rewinds if it has already shown one."""
        self.hangs = False
        """Accepts requests, and never answers."""
        self._woken.set()
        self._woken = threading.Event()

    def close(self) -> None:
        self.reset()
        super().close()

    def respond(self, request: Json | list[Json]) -> tuple[int, bytes]:
        with self._turn:
            woken = self._woken
            if not self.hangs:
                self._head = int(self._forward("eth_blockNumber", []), 16)
                self.lag = 0 if self.stalled_at is None else self._head - self.stalled_at
                self._head -= self.lag
                return super().respond(request)
        woken.wait()
        raise Disconnect

    def _result(self, method: str, params: list[Any]) -> Any:
        self._refuse_discarded(method, params)
        if method == "eth_call" and self.empty_calls:
            return "0x"
        if method == "eth_getBlockByNumber" and params[0] == "latest":
            self.head_requests += 1

        result = super()._result(method, params)
        if result is None:
            return None
        if method in BY_HASH and self._is_older(result["blockNumber"] or "pending", self.indexed_blocks):
            return None
        if method == "eth_getLogs":
            return self._logs(params[0], result)
        if method == "eth_getTransactionReceipt":
            return self._receipt(result)
        if method == "eth_getBlockReceipts":
            return list(map(self._receipt, result))
        if method in ("eth_getBlockByNumber", "eth_getBlockByHash") and params[1]:
            stray = [self.strays[result["hash"]]] if result["hash"] in self.strays else []
            return result | {"transactions": self._repeated(result["transactions"]) + stray}
        return result

    def _refuse_discarded(self, method: str, params: list[Any]) -> None:
        if method in STATE_METHODS and self._is_older(params[1], self.states_kept):
            raise RpcError(-32000, "missing trie node")
        if method.startswith("debug_traceBlock") and self._is_older(params[0], self.states_kept):
            raise RpcError(-32000, "required historical state unavailable (reexec=128)")
        if method == "eth_getLogs" and self._blocks(params[0]).start < self.first_logs:
            raise RpcError(4444, "pruned history unavailable")

    def _is_older(self, block: str | Json, kept: int | None) -> bool:
        return kept is not None and self._number(block) <= self._head - kept

    def _number(self, block: str | Json) -> int:
        """A tag or an unknown hash counts as the head."""
        name = block if isinstance(block, str) else block["blockHash"]
        if len(name) == len(TRANSFER):
            header = self._forward("eth_getBlockByHash", [name, False])
            name = header["number"] if header else "latest"
        return int(name, 16) if name.startswith("0x") else self._head

    def _blocks(self, query: Json) -> range:
        first, last = (self._number(query.get(end, query)) for end in ("fromBlock", "toBlock"))
        return range(first, min(last, self._head) + 1)

    def _repeated(self, entries: list[Json]) -> list[Json]:
        return entries * 2 if self.repeats_entries else entries

    def _logs(self, query: Json, logs: list[Json]) -> list[Json]:
        if SYSTEM in str(query.get("address", SYSTEM)).lower():
            coin_logs = (log for number in self._blocks(query) for log in self._coin_logs(hex(number)))
            logs += [log for log in coin_logs if _has_topics(log, query.get("topics", []))]
            logs.sort(key=lambda log: int(log["blockNumber"], 16))
        if self.late_logs:
            logs = [log for log in logs if int(log["blockNumber"], 16) < self._head]
        return self._repeated(logs)

    def _receipt(self, receipt: Json) -> Json:
        logs = self._coin_logs(receipt["blockNumber"])
        own = [log for log in logs if log["transactionHash"] == receipt["transactionHash"]]
        return receipt | {"logs": receipt["logs"] + own}

    def _coin_logs(self, number: str) -> Iterator[Json]:
        block = self.logs_coins and self._forward("eth_getBlockByNumber", [number, False])
        if not block or not block["transactions"]:
            return
        traces = self._forward("debug_traceBlockByHash", [block["hash"], {"tracer": "callTracer"}])
        frames = ((trace["txHash"], frame) for trace in traces for frame in _paying_frames(trace["result"]))
        for index, (transaction, frame) in enumerate(frames, FIRST_COIN_LOG):
            yield {
                "address": SYSTEM,
                "topics": [TRANSFER, _word(frame["from"]), _word(frame["to"])],
                "data": _word(frame["value"]),
                "blockHash": block["hash"],
                "blockNumber": number,
                "transactionHash": transaction,
                "logIndex": hex(index),
            }


def _paying_frames(frame: Json) -> Iterator[Json]:
    if frame.get("error"):
        return
    if int(frame.get("value") or "0x0", 16) and frame["type"] != "DELEGATECALL" and frame["from"] != frame["to"]:
        yield frame
    for inner in frame.get("calls", []):
        yield from _paying_frames(inner)


def _has_topics(log: Json, topics: list[Any]) -> bool:
    return all(not wanted or topic in wanted for topic, wanted in zip(log["topics"], topics, strict=False))


def _word(digits: str) -> str:
    return f"0x{int(digits, 16):064x}"
