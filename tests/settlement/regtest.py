"""Bitcoin Core in regtest mode, on a private port and without peers. It also builds and signs the tests' PSBTs."""

import functools
import itertools
import json
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Self

import cluster
import requests
import settlement
from btclib import base58

FEE = Decimal("0.0001")

_rewards = itertools.count()


@functools.cache
def program() -> str:
    script = cluster.ROOT / "xtask/scripts/bitcoind"
    return subprocess.run([script], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def wif(secret: bytes) -> str:
    """A private key in the form that descriptors take."""
    return base58.encode(b"\xef" + secret + b"\x01").decode()


FAUCET, PAYEE, COSIGNER, OTHER_COSIGNER = (wif(bytes([number]) * 32) for number in (1, 2, 3, 4))


@dataclass
class Coin:
    txid: str
    vout: int
    amount: Decimal
    descriptor: str


class Bitcoind:
    """A new node. It mines only when it is told to, and only the transactions that it is given."""

    def __init__(self, copy_of: "Bitcoind | None" = None) -> None:
        self._source, self._faucet = copy_of, f"wpkh({FAUCET})"
        self.folder, self._port = settlement.new_folder(), cluster.free_port()
        self.url, self._cookie = f"http://127.0.0.1:{self._port}", self.folder / "regtest/.cookie"

    def __enter__(self) -> Self:
        options = ["-regtest", "-listen=0", "-connect=0", "-dnsseed=0", "-printtoconsole=0", "-checkblockindex=0"]
        options += ["-rpcbind=127.0.0.1", "-rpcallowip=127.0.0.1", f"-rpcport={self._port}", "-maxsigcachesize=1"]
        # The index gives PSBTs their previous transactions. The reconciler calls nothing that uses it.
        options += ["-txindex"]
        self.process = subprocess.Popen([program(), f"-datadir={self.folder}", *options])
        try:
            cluster.wait_for("bitcoind", self._is_ready)
            if self._source:
                self.copy_blocks(self._source)
            else:
                # A block's reward can be spent after 100 further blocks.
                first = self.rpc("generatetoaddress", 101, self.address(self._faucet))[0]
                self._change = Coin(self.rpc("getblock", first)["tx"][0], 0, Decimal(50), self._faucet)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, "bitcoind has exited"
        log = self.folder / "regtest/debug.log"
        return log.exists() and "Done loading" in log.read_text()

    def endpoint(self, name: str, url: str | None = None) -> dict[str, str]:
        """An entry of `rpc` in the reconciler's configuration."""
        return {"name": name, "url": url or self.url, "cookie_file": str(self._cookie)}

    def post(self, method: str, params: Any) -> requests.Response:
        call = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}, default=str)
        user, _, password = self._cookie.read_text().partition(":")
        with requests.Session() as session:
            session.trust_env = False
            return session.post(self.url, call, auth=(user, password), timeout=cluster.DEADLINE_SECONDS)

    def rpc(self, method: str, *params: Any, **named: Any) -> Any:
        """Returns the result, with exact amounts."""
        answer = self.post(method, named or params).json(parse_float=Decimal)
        assert not answer.get("error"), f"{method}: {answer}"
        return answer["result"]

    def height(self) -> int:
        return int(self.rpc("getblockcount"))

    def address(self, descriptor: str) -> str:
        checksum = self.rpc("getdescriptorinfo", descriptor)["checksum"]
        return str(self.rpc("deriveaddresses", f"{descriptor}#{checksum}")[0])

    def mine(self, *transactions: str, blocks: int = 1) -> list[str]:
        """Mines raw transactions in the first of the blocks, and returns their IDs."""
        for number in range(blocks):
            # Each block pays another script, so that it differs from one that was invalidated.
            payee = f"raw(04{next(_rewards):08x})"
            self.rpc("generateblock", payee, [] if number else transactions)
        return [self.rpc("decoderawtransaction", raw)["txid"] for raw in transactions]

    def invalidate(self, height: int) -> None:
        """Removes the blocks from a height upwards."""
        self.rpc("invalidateblock", self.rpc("getblockhash", height))

    def copy_blocks(self, source: "Bitcoind") -> None:
        """Takes the blocks that another node has beyond this node's height."""
        for height in range(self.height() + 1, source.height() + 1):
            self.rpc("submitblock", source.rpc("getblock", source.rpc("getblockhash", height), 0))

    def psbt(self, coins: Sequence[Coin], change: str | None = None, fee: Decimal = FEE, version: int = 0) -> str:
        """Pays 0.001 BTC to PAYEE and the rest to the descriptor `change`. Without change, PAYEE gets everything."""
        total, payee = sum(coin.amount for coin in coins) - fee, f"wpkh({PAYEE})"
        outputs = {payee: Decimal("0.001"), change: total - Decimal("0.001")} if change else {payee: total}
        return self._psbt(coins, outputs, version)

    def _psbt(self, coins: Sequence[Coin], outputs: Mapping[str, Any], version: int = 0) -> str:
        inputs = [{"txid": coin.txid, "vout": coin.vout} for coin in coins]
        amounts = [{self.address(descriptor): amount} for descriptor, amount in outputs.items()]
        psbt = self.rpc("createpsbt", inputs=inputs, outputs=amounts, psbt_version=version)
        # The first output is the payee's, whose keys a wallet does not know.
        known = [coin.descriptor for coin in coins] + list(outputs)[1:]
        return str(self.rpc("utxoupdatepsbt", psbt, known))

    def sign(self, psbt: str, *descriptors: str, sighash: str = "DEFAULT") -> str:
        """Completes a PSBT with the private keys in the descriptors, and returns the raw transaction."""
        signed = self.rpc("descriptorprocesspsbt", psbt, descriptors, sighash)
        assert signed["complete"], signed
        return str(signed["hex"])

    def fund(self, *descriptors: str, amount: Decimal = Decimal("0.12345678")) -> list[Coin]:
        """Mines a block that gives each descriptor a coin."""
        rest = self._change.amount - amount * len(descriptors) - FEE
        psbt = self._psbt([self._change], {self._faucet: rest} | dict.fromkeys(descriptors, amount))
        (txid,) = self.mine(self.sign(psbt, self._faucet))
        self._change = Coin(txid, 0, rest, self._faucet)
        return [Coin(txid, vout, amount, descriptor) for vout, descriptor in enumerate(descriptors, 1)]

    def balance(self, *descriptors: str) -> Decimal:
        return Decimal(self.rpc("scantxoutset", "start", descriptors)["total_amount"])
