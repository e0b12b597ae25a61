"""Random histories of payments and faults: each payment is made once, and what the programs report is true.

Run it from the repository's root:

    PYTHONPATH=clients/test python tests/settlement/payments.py PROGRAMS EMPTY_FOLDER

The variable ANVIL names the anvil program, and LIBFAKETIME the library libfaketimeMT. docs/internals/testing.md
describes the test, and the variables that select its seeds.
"""

import itertools
import os
import secrets
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import payments_runner
from payments_generator import EPISODES, EPISODES_PER_HISTORY, generate


def covering_seeds() -> Iterator[int]:
    """The fewest seeds that together have every kind of episode, whatever has changed in the generator."""
    missing = {episode.__name__ for episode in EPISODES}
    for seed in itertools.count():
        new = missing.intersection(generate(seed).episodes)
        if len(new) == min(len(missing), EPISODES_PER_HISTORY):
            yield seed
            missing -= new
        if not missing:
            return


def seeds() -> Iterator[int]:
    first = os.environ.get("TALLY_PAYMENTS_SEED")
    seconds = os.environ.get("TALLY_PAYMENTS_SECONDS")
    if first is None and seconds is None:
        yield from covering_seeds()
        return
    until = time.monotonic() + int(seconds or 0)
    # Each long run explores other histories.
    for seed in itertools.count(secrets.randbits(32) if first is None else int(first)):
        yield seed
        if time.monotonic() >= until:
            return


def main() -> None:
    programs, folder = map(Path, sys.argv[1:])
    for seed in seeds():
        started = time.monotonic()
        journal: list[str] = []
        try:
            summary = payments_runner.run(generate(seed), programs, folder / str(seed), journal)
        except BaseException:
            print(f"seed {seed} has failed after this history:", *journal, sep="\n", flush=True)
            raise
        print(f"seed {seed} passed in {time.monotonic() - started:.0f} s: {summary}", flush=True)
        shutil.rmtree(folder / str(seed))


if __name__ == "__main__":
    main()
