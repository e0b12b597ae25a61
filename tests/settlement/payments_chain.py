"""What miners, thieves, token issuers and strangers do in a random history."""

import secrets
import threading
from typing import Any

import cluster
from eth_account import Account
from eth_account.signers.local import LocalAccount
from eth_utils import to_checksum_address
from settlement import ETHER, FAUCET, GWEI, QUIRKY, TOKEN, UNLISTED, USDC, Anvil, Key, call_data, transfer
from settlement_evm import AUTHORIZATION, PERMIT, typed_data

# Both have the code of token/OddToken.sol. FEE keeps 1 % of each transfer.
ODD = to_checksum_address("0x" + "0dd0" * 10)
FEE = to_checksum_address("0x" + "fee0" * 10)
TOKENS = {"USDC": USDC, "QRK": QUIRKY, "ODD": ODD, "FEE": FEE}
THIEF = to_checksum_address("0x" + "bad0" * 10)
FUNDS = 10_000 * TOKEN
# A thief outbids any transaction that fits the sender's `max_fee`.
THIEF_FEES = {"maxFeePerGas": 1_000 * GWEI, "maxPriorityFeePerGas": 1_000 * GWEI}
NEVER = 2**40
PERMIT_CALL = "permit(address,address,uint256,uint256,uint8,bytes32,bytes32)"
AUTHORIZATION_CALL = "transferWithAuthorization(address,address,uint256,uint256,uint256,bytes32,uint8,bytes32,bytes32)"


class Miner:
    """Blocks are made only by this class."""

    def __init__(self, anvil: Anvil, key: Key) -> None:
        self.anvil = anvil
        self.key = key
        self.turn = threading.RLock()
        """Endpoints wait for it, because anvil shows a block or a reorganisation before it is complete."""
        anvil.automine(False)

    def place(self, address: str, contract: str) -> None:
        code = "".join((cluster.ROOT / f"tests/e2e/token/{contract}.hex").read_text().split())
        self.anvil.rpc("anvil_setCode", address, f"0x{code}")

    def mine(self, blocks: int) -> None:
        with self.turn:
            self.anvil.mine(blocks)

    def drop_pool(self) -> None:
        with self.turn:
            self.anvil.rpc("anvil_dropAllTransactions")

    def reorganise(self, depth: int) -> None:
        with self.turn:
            # anvil would keep transactions as executable although their predecessors are gone.
            self.drop_pool()
            self.anvil.reorganise(depth)


class Chain(Miner):
    """Funds the key's addresses."""

    def __init__(self, anvil: Anvil, key: Key, paths: list[str]) -> None:
        super().__init__(anvil, key)
        for token in (ODD, FEE):
            self.place(token, "OddToken")
        self._call(FEE, "setFee(uint256)", 1)
        for address in map(key.address, paths):
            anvil.rpc("anvil_setBalance", address, hex(10 * ETHER))
            for token in (USDC, QUIRKY, UNLISTED):
                self._call(token, "transfer(address,uint256)", address, FUNDS)
            for token in (ODD, FEE):
                self._call(token, "mint(address,uint256)", address, FUNDS)
        # The funds are final even for an endpoint that lags.
        self.mine(8)
        self.starting_block = anvil.head()
        self.mine(2)

    def scale(self, path: str, percent: int) -> None:
        self._call(ODD, "scale(address,uint256)", self.key.address(path), percent)
        self.mine(1)

    def pester(self, path: str) -> None:
        """A stranger sends dust, and whatever else looks like activity of the address and takes nothing from it."""
        address = self.key.address(path)
        self.anvil.rpc("eth_sendTransaction", {"from": FAUCET, "to": address, "value": "0x1"})
        self._call(USDC, "transfer(address,uint256)", address, 1)
        self._call(USDC, "transferFrom(address,address,uint256)", address, THIEF, 0)
        self._call(UNLISTED, "seize(address,address,uint256)", address, THIEF, TOKEN)
        self._permit(address, Account.create())
        self.mine(1)

    def steal(self, path: str, means: str) -> None:
        thief = self.key.steal(path)
        with self.turn:
            match means:
                case "coin":
                    self.anvil.spend(thief, to=THIEF, value=ETHER, **THIEF_FEES)
                case "token":
                    self.anvil.spend(thief, **transfer(THIEF, TOKEN), **THIEF_FEES)
                case "permit":
                    self._permit(thief.address, thief)
                    self._call(QUIRKY, "transferFrom(address,address,uint256)", thief.address, THIEF, TOKEN)
                case "authorization":
                    values = (thief.address, THIEF, TOKEN, 0, NEVER, secrets.token_bytes(32))
                    signature = _sign(thief, typed_data("TransferWithAuthorization", AUTHORIZATION, *values))
                    self._call(QUIRKY, AUTHORIZATION_CALL, *values, *signature)
                case "seizure":
                    everything = self.anvil.balance(thief.address, QUIRKY)
                    self._call(QUIRKY, "seize(address,address,uint256)", thief.address, THIEF, everything)
            self.mine(1)

    def _permit(self, owner: str, signer: LocalAccount) -> None:
        nonce = int(self.anvil.rpc("eth_call", {"to": QUIRKY, "data": call_data("nonces(address)", owner)}), 16)
        signature = _sign(signer, typed_data("Permit", PERMIT, owner, FAUCET, TOKEN, nonce, NEVER))
        self._call(QUIRKY, PERMIT_CALL, owner, FAUCET, TOKEN, NEVER, *signature)

    def _call(self, token: str, function: str, *arguments: Any) -> None:
        """Puts a call into the pool, with a fee that places it before the payments there."""
        call = {"from": FAUCET, "to": token, "data": call_data(function, *arguments), "gas": hex(200_000)}
        self.anvil.rpc("eth_sendTransaction", call | {name: hex(fee) for name, fee in THIEF_FEES.items()})


def _sign(signer: LocalAccount, document: Any) -> tuple[int, bytes, bytes]:
    signature = signer.sign_typed_data(full_message=document).signature
    return signature[64], signature[:32], signature[32:64]
