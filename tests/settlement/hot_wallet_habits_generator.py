"""Draws a short history from a seed. Each episode combines a habit of the endpoints with a change by the operator."""

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from typing import Any

from settlement import ETHER, TOKEN

# So few that deposits meet at one address.
CUSTOMERS = 4
FIRST_CUSTOMERS = 2
ENDPOINTS = 3
EPISODES = 3
# The newest blocks of anvil, which are not final.
OPEN_BLOCKS = 2
# How many blocks a node keeps of what it discards.
KEPT_BLOCKS = 12
OUTAGES = ("stalled", "rewinding", "hanging", "down")
# Endpoints with the same software share these.
BUGS = ("late logs", "repeated entries", "two blocks", "empty answers", "discarded receipts", "discarded logs")
HABITS = ("none", "contradicting", *OUTAGES, *BUGS)
CHANGES = ("add_path", "add_customer", "advance_start", "skip_blocks", "lower_start", "replace_endpoint", "lose_state")
# These leave the old customers and their blocks as they are.
ADDITIONS = ("add_path", "add_customer", "replace_endpoint")
PAYERS = ("token", "coin", "contract", "destructed contract")

Step = tuple[Any, ...]
"""A method of the runner, and its arguments."""


@dataclass(frozen=True)
class Setup:
    has_quorum: bool
    coin_transfers: str | None
    coin_transfers_from: int
    discards_state: bool
    has_multicall: bool
    excludes_others: bool
    """Whether the customers outside `deposits` are not even watched."""
    follows: bool
    """Whether `--follow` runs between the checks, until it is killed for each."""


def generate(seed: int) -> tuple[Setup, list[Step]]:
    random = Random(seed)
    setup = Setup(
        has_quorum=random.random() < 0.6,
        coin_transfers=random.choice((None, None, "logs", "traces")),
        coin_transfers_from=random.choice((1, 1, 25)),
        discards_state=random.random() < 0.5,
        has_multicall=random.random() < 0.5,
        excludes_others=random.random() < 0.5,
        follows=random.random() < 0.25,
    )
    steps = [_deposit(random), _deposit(random), ("open",), _deposit(random), ("mine", OPEN_BLOCKS), ("check",)]
    for habit in random.sample(HABITS, EPISODES):
        steps += _episode(random, habit)
    return setup, [*steps, ("close",)]


def _deposit(random: Random, payers: tuple[str, ...] = PAYERS, customers: int = CUSTOMERS) -> Step:
    payer = random.choice(payers)
    least = 100 * TOKEN if payer == "token" else ETHER
    # No two sums of such amounts are equal, so an amount shows which transfers it includes.
    return "deposit", random.randrange(customers), payer, random.randrange(least, 9 * least)


def _episode(random: Random, habit: str) -> Iterator[Step]:
    is_shared = habit == "two blocks" or (habit in BUGS and random.random() < 0.7)
    yield "impair", habit, list(range(ENDPOINTS)) if is_shared else [random.randrange(ENDPOINTS)]

    parts = [[_deposit(random, (payer,), FIRST_CUSTOMERS)] for payer in ("token", "coin", "contract")]
    parts += [[_deposit(random)], [("mine", random.choice((OPEN_BLOCKS, KEPT_BLOCKS, KEPT_BLOCKS)))]]
    changes = ADDITIONS if habit == "discarded logs" else CHANGES
    parts += [[(change,)] for change in random.sample(changes, random.choice((0, 1, 1, 2)))]
    parts += random.choice(([], [[("sweep",)]], [[("reverted_deposit",)]]))
    if habit not in OUTAGES and random.random() < 0.2:
        parts.append([_deposit(random), ("check",), ("reorganise",)])
    # Each run waits ten seconds for an endpoint that hangs.
    if habit != "hanging":
        (parts[0] if habit == "late logs" else random.choice(parts)).append(("check",))
    random.shuffle(parts)
    for part in parts:
        yield from part

    if habit in OUTAGES:
        yield ("withdraw",)
    yield from (("mine", OPEN_BLOCKS), ("check",), ("repair",), ("mine", OPEN_BLOCKS), ("settle",))
