"""Short random histories of an exchange whose chain nodes are imperfect, and whose operator changes the configuration.

Run it like payments.py. docs/internals/testing.md describes the test, and the variables that select its seeds.
"""

import itertools
import os
import secrets
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import cluster
import settlement
from hot_wallet_habits_generator import BUGS, CUSTOMERS, ENDPOINTS, generate
from hot_wallet_habits_ledger import Breach, Violation
from hot_wallet_habits_runner import Runner
from settlement import Key

DEFAULT_SEEDS = (7,)
# Each new state file reads the cluster's whole logs, so a cluster serves only this many histories.
KEYS = [f"wallet-{number}" for number in range(8)]
WALLET = '[[key]]\nname = "{}"\ntreasury = ["m"]\ndeposits = ["m/0/*"]\nmax_index = {}\n'

# The faults of 0.4.0, by their breach and the habit that provokes it. None stands for any habit.
KNOWN_FAULTS = {
    (Breach.FALSE_CREDIT, "repeated entries"): "a repeated entry is credited twice",
    (Breach.HELD_BACK, "discarded receipts"): "old receipts or a rescan stop credits",
    (Breach.HELD_BACK, "discarded logs"): "old receipts or a rescan stop credits",
    (Breach.HELD_BACK, "two blocks"): "a transaction in two blocks stops credits",
    (Breach.NEEDLESS_REVIEW, "late logs"): "late logs are not read again",
    (Breach.SILENT_WAIT, "stalled"): "the sender is silent about a stalled endpoint",
    (Breach.SILENT_WAIT, "rewinding"): "the sender is silent about a stalled endpoint",
    (Breach.FALSE_FINDING, "empty answers"): "an empty answer is a balance of zero",
    (Breach.UNREPORTED, None): "coins from a contract are lost",
    (Breach.SECOND_ID, None): "an increase is repeated under a new ID",
    (Breach.UNNAMED_PATHS, None): "declared paths give no event, and nothing says so",
}
KNOWN_FAULTS_MIN = 5


def seeds() -> Iterator[int]:
    first = os.environ.get("TALLY_EXCHANGE_SEED")
    seconds = os.environ.get("TALLY_EXCHANGE_SECONDS")
    if first is None and seconds is None:
        yield from DEFAULT_SEEDS
        return
    until = time.monotonic() + int(seconds or 0)
    # Each long run explores other histories.
    for seed in itertools.count(secrets.randbits(32) if first is None else int(first)):
        yield seed
        if time.monotonic() >= until:
            return


def release_seeds() -> Iterator[int]:
    """A history ends at its first violation, so each habit gets the first seed that begins with it."""
    missing = {"none", "stalled", *BUGS}
    for seed in itertools.count():
        _, habit, endpoints = next(step for step in generate(seed)[1] if step[0] == "impair")
        if habit in missing and (habit not in BUGS or len(endpoints) == ENDPOINTS):
            yield seed
            missing.remove(habit)
        if not missing:
            return


def new_keys(programs: Path, folder: Path) -> Iterator[Key]:
    """Each key's cluster runs until the next key is taken."""
    files = {"wallets.toml": "".join(WALLET.format(name, CUSTOMERS - 1) for name in KEYS)}
    while True:
        with (
            TemporaryDirectory(dir=folder) as own,
            cluster.share(cluster.Cluster(programs, Path(own), settlement.RULES, files=files)),
        ):
            yield from map(Key, KEYS)


def check_history(seed: int, key: Key) -> None:
    started = time.monotonic()
    setup, steps = generate(seed)
    journal = [str(setup)]
    try:
        with ExitStack() as stack:
            runner = Runner(stack, setup, key, journal)
            for step in steps:
                runner.step(step)
    except BaseException:
        print(f"seed {seed} has failed after this history:", *journal, sep="\n", flush=True)
        raise
    print(f"seed {seed} passed in {time.monotonic() - started:.0f} s: {dict(runner.ledger.events)}", flush=True)


def find_known_fault(seed: int, key: Key) -> str | None:
    """Runs a history up to its first violation, without the settings that 0.4.0 lacks."""
    setup, steps = generate(seed)
    with ExitStack() as stack:
        runner = Runner(stack, replace(setup, has_quorum=False, coin_transfers=None), key, [])
        try:
            for step in steps:
                runner.step(step)
        except Violation as violation:
            print(f"seed {seed}, with the habit `{runner.habit}`: {violation}", flush=True)
            return KNOWN_FAULTS.get((violation.breach, runner.habit)) or KNOWN_FAULTS.get((violation.breach, None))
    return None


def main() -> None:
    programs, folder = map(Path, sys.argv[1:])
    release = os.environ.get("RELEASED_PROGRAMS")
    with closing(new_keys(Path(release or programs), folder)) as keys:
        if release:
            found = {fault for seed in release_seeds() if (fault := find_known_fault(seed, next(keys)))}
            print("These faults were found:", *sorted(found), sep="\n  ")
            assert len(found) >= KNOWN_FAULTS_MIN, "the generator or the checker has become too weak"
        else:
            for seed in seeds():
                check_history(seed, next(keys))


if __name__ == "__main__":
    main()
