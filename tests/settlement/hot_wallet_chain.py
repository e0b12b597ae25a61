"""What customers, cheats, miners and a token's issuer do in the history of an exchange."""

from typing import Any

import cluster
from hot_wallet_policy import APPROVAL_PATHS, MAX_GAS_PRICE, THRESHOLDS, TOKENS
from payments_chain import Miner
from settlement import ETHER, FAUCET, GWEI, TOKEN, UNLISTED, VENDOR, Anvil, Key, call_data, transfer

MULTICALL = "0xca11bde05977b3631167028862be2a173976ca11"
USUAL_BASE_FEE = 2 * GWEI
# Too much for a sweep, but not for a withdrawal.
SPIKE_BASE_FEE = 2 * MAX_GAS_PRICE
FEES = {"gas": hex(100_000), "maxFeePerGas": hex(2 * SPIKE_BASE_FEE), "maxPriorityFeePerGas": hex(GWEI)}
# No withdrawal has to wait for a sweep.
TREASURY = {"ETH": 1_000 * ETHER, "USDC": 1_000_000 * TOKEN, "BLK": 1_000 * TOKEN}


def payment(address: str, asset: str, units: int) -> dict[str, Any]:
    if asset == "BLK":
        return {"to": TOKENS[asset], "data": call_data("mint(address,uint256)", address, units)}
    return {"to": address, "value": hex(units)} if asset == "ETH" else transfer(address, units)


# Transactions that name a customer's address, and must not be credited.
DECOYS = {
    "fake token": lambda address: transfer(address, 500 * TOKEN, UNLISTED),
    "zero tokens": lambda address: payment(address, "USDC", 0),
    "zero coins": lambda address: payment(address, "ETH", 0),
    "reverted": lambda address: payment(address, "USDC", 500 * TOKEN) | {"value": "0x1"},
    # A constructor that pushes the address, and destroys itself.
    "internal transfer": lambda address: {"data": f"0x73{address[2:]}ff", "value": hex(3 * THRESHOLDS["ETH"])},
}


class Chain(Miner):
    """The customers' transactions come from FAUCET, and return to the pool whenever they are dropped."""

    def __init__(self, anvil: Anvil, key: Key, addresses: int) -> None:
        super().__init__(anvil, key)
        rows = cluster.shared().tally(f"key addresses {key.name} --chain evm --count {addresses}")["addresses"]
        self.customers = [row["address"].lower() for row in rows]
        self.paths = {row["address"].lower(): row["path"] for row in rows}
        self.paths |= {key.address(path).lower(): path for path in ("m", *APPROVAL_PATHS)}
        self._base_fee = USUAL_BASE_FEE
        self._sent: list[dict[str, Any]] = []
        self.place(MULTICALL, "Multicall")
        self.place(TOKENS["BLK"], "BlockingToken")
        for asset, units in TREASURY.items():
            self._send(payment(key.address(), asset, units))
        # The funds and the starting block are final even for an endpoint that lags.
        self.mine(1)
        self.starting_block = anvil.head()
        self.mine(8)
        # It is above the threshold, but is neither a deposit nor to be swept.
        self._send(payment(key.address(APPROVAL_PATHS[0]), "USDC", 2 * THRESHOLDS["USDC"]))

    def deposit(self, customer: int, asset: str, units: int) -> None:
        self._send(payment(self.customers[customer], asset, units))

    def decoy(self, customer: int, kind: str) -> None:
        self._send(DECOYS[kind](self.customers[customer]))

    def block(self, customer: int) -> None:
        self._send({"to": TOKENS["BLK"], "data": call_data("blockAddress(address)", self.customers[customer])})

    def cheat(self, customer: int, asset: str) -> str:
        """Makes a deposit that does not return after a reorganisation. Returns its transaction."""
        fields = payment(self.customers[customer], asset, 5 * THRESHOLDS[asset])
        return str(self.anvil.rpc("eth_sendTransaction", fields | FEES | {"from": VENDOR}))

    def set_base_fee(self, wei: int) -> None:
        self._base_fee = wei

    def mine(self, blocks: int) -> None:
        with self.turn:
            for transaction in self._sent[self.anvil.nonce(FAUCET) :]:
                self.anvil.rpc("eth_sendTransaction", transaction)
            for _ in range(blocks):
                self.anvil.rpc("anvil_setNextBlockBaseFeePerGas", hex(self._base_fee))
                super().mine(1)

    def _send(self, fields: dict[str, Any]) -> None:
        """The transaction is in the next block."""
        self._sent.append(fields | FEES | {"from": FAUCET, "nonce": hex(len(self._sent))})
