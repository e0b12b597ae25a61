"""Random histories of a merchant: imports, checkouts and forwards, with kills and restores.

Run it as `python merchant.py PROGRAMS EMPTY_FOLDER`. docs/internals/testing.md describes the test, and the variables
that select its seeds.
"""

import itertools
import os
import secrets
import shutil
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from merchant_checker import Breach, Violation, is_denial
from merchant_generator import OPENING, generate
from merchant_runner import Runner
from merchant_world import World

DEFAULT_SEEDS = (2,)  # It has concurrent imports, an outage of each process, and a restore.
KNOWN_FAULTS = {Breach.DEAD_TOKEN, Breach.FALSE_DENIAL_BY_PEERS}  # Of 0.4.0.
# A dead token needs a race, so no single history is sure to have one.
RELEASE_HISTORIES_MAX = 20


def seeds() -> Iterator[int]:
    first = os.environ.get("TALLY_MERCHANT_SEED")
    seconds = os.environ.get("TALLY_MERCHANT_SECONDS")
    if first is None and seconds is None:
        yield from DEFAULT_SEEDS
        return
    until = time.monotonic() + int(seconds or 0)
    # Each long run explores other histories.
    for seed in itertools.count(secrets.randbits(32) if first is None else int(first)):
        yield seed
        if time.monotonic() >= until:
            return


def report(world: World, violations: list[Violation]) -> None:
    states = Counter(order["state"] for order in world.orders())
    print(f"  orders: {dict(states)}; {len(world.charges())} charges, {len(world.issued)} returned tokens")
    print(f"  {len(world.answers)} answers, {sum(map(is_denial, world.answers))} denials, {world.restores} restores")
    for breach in Breach:
        if found := [each.evidence for each in violations if each.breach == breach]:
            print(f"  VIOLATED {len(found)} times: {breach.value}: {found[0]}")


def run_history(seed: int, programs: Path, folder: Path, is_release: bool) -> set[Breach]:
    started = time.monotonic()
    own = folder / f"seed-{seed}"
    journal: list[str] = []
    try:
        with ExitStack() as stack:
            world = World(stack, programs, own, is_release)
            runner = Runner(world, journal)
            runner.run(*OPENING)
            assert [charge["state"] for charge in world.charges()] == ["paid"] * len(OPENING), world.answers
            runner.run(*generate(seed))
            violations = runner.check()

            print(f"seed {seed} took {time.monotonic() - started:.0f} s")
            report(world, violations)
            assert is_release or not violations, "the checker has found violations"
    except BaseException:
        print(f"seed {seed} has failed in {own}, after this history:", *journal, sep="\n")
        raise
    shutil.rmtree(own)
    return {violation.breach for violation in violations}


def find_known_faults(programs: Path, folder: Path) -> None:
    missing = set(KNOWN_FAULTS)
    first = int(os.environ.get("TALLY_MERCHANT_SEED", "0"))
    for seed in range(first, first + RELEASE_HISTORIES_MAX):
        missing -= run_history(seed, programs, folder, is_release=True)
        if not missing:
            print("All known faults were found.")
            return
    raise AssertionError(f"the generator or the checker has become too weak to find {missing}")


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # So that the servers are stopped.
    sys.stdout.reconfigure(line_buffering=True)
    programs, folder = map(Path, sys.argv[1:])
    if release := os.environ.get("RELEASED_PROGRAMS"):
        find_known_faults(Path(release), folder)
    else:
        for seed in seeds():
            run_history(seed, programs, folder, is_release=False)


if __name__ == "__main__":
    main()
