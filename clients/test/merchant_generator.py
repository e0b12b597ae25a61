"""Draws a merchant's history from a seed. The seed fixes the steps, but not how concurrent processes interleave."""

from dataclasses import dataclass
from random import Random
from typing import Literal

HOME = "node-1"
VICTIMS = (HOME, HOME, "agent", "shop")
PROCESSORS = ("stripe", "adyen")
CUSTOMERS = 3  # Few, so that they come back with a card that is saved.

# The test processor's cards. Their last four digits differ, which lets the checker tell them apart.
GOOD = ("4242424242424242", "5555555555554444")
DECLINED = ("4000000000000002",)
CHALLENGED = ("4000000000003220", "4000000000090029")
PAID_IN_DOUBT = ("4000000000000119", "4000000000005126")
EXPIRY = "2035-04"
CODE = "737"
# The test processor declines these.
MISTYPED_EXPIRY = "2053-04"
WRONG_CODE = "999"


def with_check_digit(digits: str) -> str:
    products = (int(digit) * (2 - place % 2) for place, digit in enumerate(reversed(digits)))
    return digits + str(-sum(product // 10 + product % 10 for product in products) % 10)


# One for each further error and status that the test processor knows.
UNUSUAL = tuple(with_check_digit(f"400000000009{index:03}") for index in range(1, 24))


@dataclass(frozen=True)
class Crash:
    """Kills a process this long after a forward has set out for the agent. It starts again at once."""

    victim: str
    seconds: float


@dataclass(frozen=True)
class Import:
    seed: int
    beside: Literal["nothing", "rotations", "import", "kill"]


@dataclass(frozen=True)
class Rotate:
    key: str


@dataclass(frozen=True)
class Attempt:
    number: str
    expiry: str = EXPIRY
    code: str = CODE
    second_press: Literal["at once", "afterwards"] | None = None
    challenge: Literal["pass", "fail", "pass and leave", "leave"] = "pass"


@dataclass(frozen=True)
class Checkout:
    """The customer makes the attempts for as long as the shop offers its form."""

    customer: int
    processor: str
    attempts: tuple[Attempt, ...]
    orders_again: bool = False
    crash: Crash | None = None


@dataclass(frozen=True)
class Forward:
    """A billing job calls the agent directly."""

    processor: str
    number: str
    has_code: bool
    names_first_attempt: bool
    cancels_after_error: bool
    crash: Crash | None


@dataclass(frozen=True)
class FollowUp:
    """Calls about one of the job's forwards. The latest has the age 0."""

    age: int
    calls: tuple[Literal["retry", "cancel", "lookup"], ...]


@dataclass(frozen=True)
class Webhooks:
    timing: str


@dataclass(frozen=True)
class Outage:
    victim: str
    steps: tuple["Step", ...]


@dataclass(frozen=True)
class Restore:
    """Copies the home node's disk, runs the steps, and goes back to the copy."""

    steps: tuple["Step", ...]
    restarts_agent: bool


Step = Import | Rotate | Checkout | Forward | FollowUp | Webhooks | Outage | Restore


# These precede each history and must all be paid, because a world that refuses everything breaks no promise.
OPENING = (
    Checkout(0, "stripe", (Attempt(GOOD[0]),)),
    Checkout(1, "adyen", (Attempt(GOOD[1]),)),
    Forward("stripe", GOOD[0], has_code=True, names_first_attempt=False, cancels_after_error=False, crash=None),
    Forward("adyen", GOOD[1], has_code=True, names_first_attempt=True, cancels_after_error=False, crash=None),
)


def generate(seed: int) -> list[Step]:
    random = Random(seed)
    steps = draw_steps(random, 40)

    # A restore comes late, because the shop's new forwards are in doubt for minutes afterwards.
    if random.random() < 0.6:
        lost = (*draw_steps(random, 5), draw_forward(random), draw_forward(random))
        steps.append(Restore(lost, restarts_agent=random.random() < 0.7))
        steps += [draw_follow_up(random) for _ in range(5)]
        steps += draw_steps(random, 5)
    return steps


def draw_steps(random: Random, count: int) -> list[Step]:
    weights = {draw_checkout: 8, draw_forward: 5, draw_follow_up: 6, draw_outage: 2, draw_import: 1.5, draw_upkeep: 2}
    return [draw(random) for draw in random.choices(list(weights), list(weights.values()), k=count)]


def draw_number(random: Random) -> str:
    return random.choice(random.choice([GOOD, GOOD, GOOD, DECLINED, CHALLENGED, PAID_IN_DOUBT, UNUSUAL, UNUSUAL]))


def draw_crash(random: Random) -> Crash | None:
    # A forward takes some tens of milliseconds.
    return Crash(random.choice(VICTIMS), random.randrange(60) / 1000) if random.random() < 0.2 else None


def draw_checkout(random: Random) -> Checkout:
    attempts = []
    number = draw_number(random)
    for _ in range(random.randint(1, 3)):
        expiry, code = random.choices([(EXPIRY, CODE), (MISTYPED_EXPIRY, CODE), (EXPIRY, WRONG_CODE)], [4, 2, 1])[0]
        second_press = random.choice([None, "at once", "afterwards"])
        challenge = random.choice(["pass", "fail", "pass and leave", "leave"])
        attempts.append(Attempt(number, expiry, code, second_press, challenge))
        number = random.choice([number, draw_number(random)])

    customer = random.randrange(CUSTOMERS)
    return Checkout(customer, random.choice(PROCESSORS), tuple(attempts), random.random() < 0.3, draw_crash(random))


def draw_forward(random: Random) -> Forward:
    return Forward(
        random.choice(PROCESSORS),
        random.choice([draw_number(random), random.choice(PAID_IN_DOUBT)]),
        has_code=random.random() < 0.7,
        names_first_attempt=random.random() < 0.5,
        cancels_after_error=random.random() < 0.7,
        crash=draw_crash(random),
    )


def draw_follow_up(random: Random) -> FollowUp:
    calls = random.sample(["retry", "cancel", "lookup"], random.randint(1, 3))
    return FollowUp(random.choice([0, 0, 0, 1, 1, 2, 5]), tuple(calls))


def draw_outage(random: Random) -> Outage:
    draws = random.choices([draw_follow_up, draw_forward, draw_checkout], [5, 1, 1], k=3)
    return Outage(random.choice(VICTIMS), tuple(draw(random) for draw in draws))


def draw_import(random: Random) -> Import:
    return Import(random.getrandbits(24), random.choice(["nothing", "rotations", "rotations", "import", "kill"]))


def draw_upkeep(random: Random) -> Rotate | Webhooks:
    rotation = Rotate(random.choice(["data", "index", "kek"]))
    return random.choice([rotation, Webhooks(random.choice(["mixed", "early", "late", "twice", "held"]))])


@dataclass(frozen=True)
class Line:
    subject: str
    number: str
    expiry: str


def draw_file(seed: int) -> list[Line]:
    """Several messages' worth of cards. Most copies of a card are neighbours, and some are far apart."""
    random = Random(seed)
    lines: list[Line] = []
    for customer in range(random.randint(8, 16)):
        for card in random.sample(range(1000), 60):
            number = with_check_digit(f"424242424242{card:03}")
            for _ in range(random.choice([1, 2, 2, 3])):
                expiry = f"{random.randint(2024, 2038)}-{random.randint(1, 12):02}"
                place = len(lines) if random.random() < 0.9 else random.randint(0, len(lines))
                lines.insert(place, Line(f"file{seed}customer{customer}", number, expiry))
    return lines
