"""Random histories of an exchange's wallet: deposits, sweeps and withdrawals under faults, and books that add up.

Run it like payments.py. docs/internals/testing.md describes the test, and the variables that select its seed and size.
"""

import os
import sys
import time
from pathlib import Path

import hot_wallet_runner
from hot_wallet_generator import FULL, SMALL


def main() -> None:
    programs, folder = map(Path, sys.argv[1:])
    size = FULL if os.environ.get("TALLY_LONG_RUN") else SMALL
    seed = int(os.environ.get("TALLY_EXCHANGE_SEED", "0"))
    started = time.monotonic()
    journal: list[str] = []
    try:
        summary = hot_wallet_runner.run(seed, size, programs, folder, journal)
    except BaseException:
        print(f"seed {seed} has failed after this history:", *journal, sep="\n", flush=True)
        raise
    print(f"seed {seed} passed in {time.monotonic() - started:.0f} s: {summary}")


if __name__ == "__main__":
    main()
