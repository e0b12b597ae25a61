"""Endpoints that forge data about the customers' transactions, to have money credited or fees spent."""

from collections import deque
from typing import Any

from eth_abi import decode, encode
from hot_wallet_chain import MULTICALL
from hot_wallet_policy import THRESHOLDS, TOKENS
from payments_checker import BALANCE_OF
from payments_endpoints import FAULTS, Endpoint, Endpoints
from rpc_proxy import Json
from settlement import FAUCET

AGGREGATE_RESULT = ("uint256", "bytes[]")


def _is_deposit(log: Json) -> bool:
    return log["address"] == TOKENS["USDC"] and int(log["topics"][1], 16) == int(FAUCET, 16)


def _inflated(amount: str) -> str:
    return f"0x{int(amount, 16) + THRESHOLDS['USDC']:064x}"


def inflate_tokens(endpoint: Endpoint) -> None:
    def inflate(_: Any, logs: list[Json]) -> list[Json]:
        return [log | {"data": _inflated(log["data"])} if _is_deposit(log) else log for log in logs]

    endpoint.rewrite["eth_getLogs"] = inflate


def hide_tokens(endpoint: Endpoint) -> None:
    endpoint.rewrite["eth_getLogs"] = lambda _, logs: [log for log in logs if not _is_deposit(log)]


def inflate_coins(endpoint: Endpoint) -> None:
    def inflate(params: list[Any], block: Json | None) -> Json | None:
        for transaction in block["transactions"] if block and params[1] else ():
            if transaction["from"] == FAUCET.lower():
                transaction["value"] = hex(int(transaction["value"], 16) + THRESHOLDS["ETH"])
        return block

    endpoint.rewrite["eth_getBlockByNumber"] = inflate


def inflate_balances(endpoint: Endpoint) -> None:
    """Dust of a token seems worth a sweep."""

    def inflate(balance: bytes) -> bytes:
        return bytes.fromhex(_inflated(balance.hex())[2:]) if any(balance) else balance

    def answer(params: list[Any], result: str) -> str:
        data = bytes.fromhex(result[2:])
        if params[0]["to"].lower() == MULTICALL:
            block, balances = decode(AGGREGATE_RESULT, data)
            data = encode(AGGREGATE_RESULT, (block, list(map(inflate, balances))))
        elif params[0].get("data", "").startswith(BALANCE_OF):
            data = inflate(data)
        return f"0x{data.hex()}"

    endpoint.rewrite["eth_call"] = answer


def finalise_early(endpoint: Endpoint) -> None:
    def answer(params: list[Any], block: Json) -> Json:
        return endpoint.ask("eth_getBlockByNumber", "latest", params[1]) if params[0] == "finalized" else block

    endpoint.rewrite["eth_getBlockByNumber"] = answer


LIES = {lie.__name__: lie for lie in (inflate_tokens, hide_tokens, inflate_coins, inflate_balances, finalise_early)}


class LyingEndpoints(Endpoints):
    repertoire = FAULTS | LIES

    def connect(self, calls: list[tuple[float, Json]]) -> list[Json]:
        """Records no calls, because those of the long run would fill the memory."""
        return super().connect(deque(maxlen=0))
