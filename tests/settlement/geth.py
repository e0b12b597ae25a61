"""geth in development mode, as chain 1 with the test token, on a private port and without peers."""

import functools
import json
import subprocess
from typing import Any, Self

import cluster
import settlement
from eth_abi import encode
from eth_utils import keccak, to_checksum_address
from settlement import ETHER, GWEI, TOKEN, USDC

# `geth --dev` signs for this account. It owns all coins and tokens.
DEVELOPER = "0x71562b71999873DB5b286dF957af199Ec94617F7"
DISPERSE = to_checksum_address("0x" + "d15e" * 10)
# `geth --dev` finalises each block whose number is a multiple of this.
EPOCH_BLOCKS = 32
# Long enough for a test to fetch the receipt of its own transaction.
SHORT_INDEX_BLOCKS = 16


@functools.cache
def program() -> str:
    script = cluster.ROOT / "xtask/scripts/geth"
    return subprocess.run([script], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def _code(contract: str) -> str:
    return "".join((cluster.ROOT / f"tools/devtools/src/dev/chain/{contract}.hex").read_text().split())


def _accounts() -> dict[str, Any]:
    # The token's constructor ends with RETURN and INVALID, and the deployed code follows. The balances are in slot 0.
    _, token = _code("Token").split("f3fe")
    slot = "0x" + keccak(encode(["address", "uint256"], [DEVELOPER, 0])).hex()
    return {
        DEVELOPER: {"balance": hex(10**6 * ETHER)},
        USDC: {"balance": "0x0", "code": "0x" + token, "storage": {slot: f"0x{10**6 * TOKEN:064x}"}},
        DISPERSE: {"balance": "0x0", "code": "0x" + _code("Disperse")},
    }


class Geth(settlement.EvmNode):
    """A new chain that mines a block each second. Its fork is Osaka, unless `forks` has the time of a later one."""

    def __init__(self, *options: str, **forks: int) -> None:
        super().__init__()
        self._options, self._forks = options, forks
        self._folder, self._port = settlement.new_folder(), cluster.free_port()
        self.url = f"http://127.0.0.1:{self._port}"
        self._log = self._folder / "geth.log"
        # This scheme keeps the state of block 0, so no result depends on how many blocks a test takes.
        self._command = [program(), f"--datadir={self._folder}", "--state.scheme=hash"]

    def __enter__(self) -> Self:
        genesis = json.loads(subprocess.check_output([program(), "--verbosity=1", "--dev", "dumpgenesis"]))
        genesis["config"].pop("bogotaTime", None)
        genesis["config"].update(chainId=1, **self._forks)
        genesis["alloc"] |= _accounts()
        file = self._folder / "genesis.json"
        file.write_text(json.dumps(genesis))

        subprocess.run([*self._command, "--verbosity=1", "init", file], check=True)
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._session.close()
        self.process.kill()
        self.process.wait()

    def start(self, *further_options: str) -> None:
        """Starts with an empty pool, and waits for a new block."""
        options = ["--dev", "--dev.period=1", "--nodiscover", "--maxpeers=0", "--nat=none", "--ipcdisable"]
        options += ["--http", "--http.addr=127.0.0.1", f"--http.port={self._port}", "--http.api=eth,txpool,miner,debug"]
        options += ["--cache=128", "--txpool.nolocals", f"--gpo.maxprice={GWEI}", *self._options, *further_options]
        with self._log.open("w") as errors:
            self.process = subprocess.Popen([*self._command, *options], stderr=errors)

        def is_ready() -> bool:
            text = self._log.read_text()
            assert self.process.poll() is None, f"geth has exited: {text}"
            # It counts as syncing until it has indexed its transactions, and cannot look for a receipt until then.
            return "HTTP server started" in text and "Chain head was updated" in text and not self.rpc("eth_syncing")

        try:
            cluster.wait_for("geth", is_ready)
        except BaseException:
            self.__exit__()
            raise

    def restart(self, *further_options: str) -> None:
        self._session.close()
        self.process.terminate()
        self.process.wait(cluster.DEADLINE_SECONDS)
        self.start(*further_options)

    def kill(self) -> None:
        """Ends geth with SIGKILL. Only an archive node can start again afterwards."""
        # No peer could restore a final block, so all of them must be on the disk, and the next one far away.
        cluster.wait_for("the first half of an epoch", lambda: self.head() % EPOCH_BLOCKS < EPOCH_BLOCKS // 2)
        self.rpc("debug_chaindbCompact")
        self.__exit__()

    def transact(self, **fields: Any) -> str:
        """Has DEVELOPER send a transaction, and returns its hash once it has succeeded."""
        defaults = {"from": DEVELOPER, "maxPriorityFeePerGas": hex(GWEI), "maxFeePerGas": hex(10 * GWEI)}
        receipt = self.receipt(self.rpc("eth_sendTransaction", defaults | fields))
        assert receipt["status"] == "0x1", receipt
        return str(receipt["transactionHash"])

    def shorten_index(self) -> None:
        """Restarts with a transaction index that has none of the present blocks."""
        head = self.head()
        self.restart(f"--history.transactions={SHORT_INDEX_BLOCKS}")
        # Asking for a receipt would not do, because geth caches it beyond the index.
        cluster.wait_for("the shorter index", lambda: int(self.rpc("debug_dbGet", "TransactionIndexTail"), 16) > head)

    def pool(self, sender: str) -> set[str]:
        """The hashes of an address's pending transactions."""
        return {transaction["hash"] for transaction in self.rpc("txpool_contentFrom", sender)["pending"].values()}
