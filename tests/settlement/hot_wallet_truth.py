"""Reads from anvil what has happened to an exchange's addresses. Nothing here calls the product."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from eth_utils import keccak
from hot_wallet_policy import THRESHOLDS, TOKENS
from settlement import Anvil

TRANSFER = "0x" + keccak(text="Transfer(address,address,uint256)").hex()
BLOCKED = "0x" + keccak(text="Blocked(address)").hex()
SYMBOLS = {contract: symbol for symbol, contract in TOKENS.items()}


@dataclass(frozen=True)
class Move:
    """A transfer of more than nothing, in a listed asset."""

    asset: str
    payer: str
    payee: str
    units: int
    is_internal: bool = False


@dataclass(frozen=True)
class Transaction:
    hash: str
    block: int
    sender: str
    fee: int
    gas_price: int
    has_succeeded: bool
    move: Move | None
    blocked: str | None
    """The address that it has blocked for BLK."""


@dataclass
class Truth:
    """The present chain, after the starting block."""

    paths: dict[str, str]
    """The path of each of our addresses."""
    opening: dict[tuple[str, str], int]
    """The balances at the starting block, by address and asset."""
    transactions: list[Transaction]
    final_block: int

    def role(self, address: str) -> str:
        roles = {"m": "treasury", "m/0": "customer", "m/9": "approval", "": "stranger"}
        return roles[self.paths.get(address, "")[:3]]

    def between(self, payer: str, payee: str) -> list[Transaction]:
        """The transactions that move something from one role to another."""
        moving = (each for each in self.transactions if each.move)
        return [each for each in moving if (self.role(each.move.payer), self.role(each.move.payee)) == (payer, payee)]


class Reader:
    def __init__(self, anvil: Anvil, paths: dict[str, str]) -> None:
        """Only the treasury has funds so far."""
        self._anvil = anvil
        self._paths = paths
        self._opening = self._balances({address for address, path in paths.items() if path == "m"})
        self._branches: dict[str, list[Transaction]] = {self._header("finalized")["hash"]: []}

    def read(self) -> Truth:
        transactions = self._until(self._header("latest")["hash"])
        return Truth(self._paths, self._opening, transactions, int(self._header("finalized")["number"], 16))

    def balances(self) -> dict[tuple[str, str], int]:
        """Asks anvil about each of our addresses that has ever received anything. Omits empty balances."""
        payees = {each.move.payee for each in self.read().transactions if each.move}
        return self._balances(payees.intersection(self._paths) | {address for address, _ in self._opening})

    def _balances(self, addresses: set[str]) -> dict[tuple[str, str], int]:
        return {
            (address, asset): units
            for address in addresses
            for asset in THRESHOLDS
            if (units := self._anvil.balance(address, TOKENS.get(asset)))
        }

    def _header(self, tag: str) -> Any:
        return self._anvil.rpc("eth_getBlockByNumber", tag, False)

    def _until(self, block_hash: str) -> list[Transaction]:
        if block_hash not in self._branches:
            block = self._anvil.rpc("eth_getBlockByHash", block_hash, True)
            receipts = self._anvil.rpc("eth_getBlockReceipts", block["number"])
            new = [_transaction(*pair) for pair in zip(block["transactions"], receipts, strict=True)]
            self._branches[block_hash] = self._until(block["parentHash"]) + new
        return self._branches[block_hash]


def _transaction(fields: Any, receipt: Any) -> Transaction:
    has_succeeded = receipt["status"] == "0x1"
    moves = [move for move in _moves(fields, receipt) if move.units and has_succeeded]
    assert len(moves) <= 1, f"no transaction of a history has several transfers: {moves}"
    price = int(receipt["effectiveGasPrice"], 16)
    return Transaction(
        hash=fields["hash"],
        block=int(receipt["blockNumber"], 16),
        sender=fields["from"],
        fee=price * int(receipt["gasUsed"], 16),
        gas_price=price,
        has_succeeded=has_succeeded,
        move=moves[0] if moves else None,
        blocked=next((_address(log["topics"][1]) for log in receipt["logs"] if log["topics"][0] == BLOCKED), None),
    )


def _moves(fields: Any, receipt: Any) -> Iterator[Move]:
    # The only constructor of a history passes its coins to the address before its last byte.
    payee = fields["to"] or _address(fields["input"][:-2])
    yield Move("ETH", fields["from"], payee, int(fields["value"], 16), is_internal=not fields["to"])
    for log in receipt["logs"]:
        if log["address"] in SYMBOLS and log["topics"][0] == TRANSFER:
            yield Move(SYMBOLS[log["address"]], *map(_address, log["topics"][1:]), int(log["data"], 16))


def _address(digits: str) -> str:
    return f"0x{digits[-40:]}"
