"""Makes a history of payments and faults from a seed.

A history is a series of *episodes*. Each leads the programs into one kind of situation, while unrelated faults begin
and end. An episode does not wait for its payments, so the next one finds them in flight.
"""

import itertools
import random
from dataclasses import dataclass, field
from typing import Any

from cluster import NODES
from payments_endpoints import FAULTS, READING_FAULTS, SENDING_FAULTS

# A history of this length takes about half a minute.
EPISODES_PER_HISTORY = 4
DEPOSIT_PATHS = ("m/0/0", "m/0/1", "m/0/2", "m/0/3")
WRITES = ("request", "signed", "broadcast", "mined", "settle", "report")


@dataclass(frozen=True)
class Step:
    """A call of a method of the runner, or of one of its attributes."""

    action: str
    arguments: tuple[Any, ...]

    def __str__(self) -> str:
        return " ".join([self.action, *map(str, self.arguments)])


@dataclass
class History:
    endpoints: int
    bump_after: str
    episodes: list[str] = field(default_factory=list)
    steps: list[Step] = field(default_factory=list, repr=False)


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.history = History(endpoints=self.pick(1, 2), bump_after=self.pick("2s", "8s"))
        self.numbers = itertools.count(1)
        # A finding about a balance names no transaction, so the checker can match only one for each address.
        self.unscaled = self.random.sample(["m", *DEPOSIT_PATHS], 1 + len(DEPOSIT_PATHS))

    def pick(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def add(self, action: str, *arguments: Any) -> None:
        self.history.steps.append(Step(action, arguments))

    def maybe(self, probability: float, action: str, *arguments: Any) -> None:
        if self.chance(probability):
            self.add(action, *arguments)

    def name(self, kind: str) -> str:
        return f"{kind}-{next(self.numbers)}"

    def pay(self, *assets: str) -> str:
        payment = self.name("payment")
        self.add("order", payment, self.pick(*(assets or ("ETH", "USDC"))))
        self.add("first.add", payment)
        return payment

    def break_endpoint(self, *faults: str) -> None:
        everywhere = list(range(self.history.endpoints))
        self.add("endpoints.impair", self.pick(*faults), self.pick(everywhere, [self.pick(*everywhere)]))

    def disturb(self) -> None:
        """Adds at most one event that is unrelated to the episode."""
        match self.random.randrange(16):
            case 0:
                self.add("first.kill")
            case 1:
                self.add("chain.drop_pool")
            case 2:
                self.add("chain.reorganise", self.pick(1, 2))
            case 3:
                self.add("chain.mine", self.pick(1, 3))
            case 4:
                self.add("nodes_down", self.pick(*NODES))
            case 5:
                self.break_endpoint(*FAULTS)
            case 6:
                self.add("chain.pester", self.pick("m", *DEPOSIT_PATHS))
            case 7 | 8:
                self.add("books.follow")
            case 9:
                self.pay("ETH", "USDC", "QRK", "ODD")

    def advance(self, blocks: int | None = None) -> None:
        self.add("work")
        self.disturb()
        self.add("chain.mine", blocks or self.pick(1, 2, 3))
        self.add("work")

    def crashes(self) -> None:
        for _ in range(3):
            self.add("first.kill", f"{self.pick(*WRITES)}.{self.pick('before', 'after')}")
            self.pay()
            self.advance()

    def outage(self) -> None:
        """One node alone learns of a request, and may be silent when the payment is added again."""
        alone = self.pick(*NODES)
        self.add("first.kill", "request.after")
        self.pay()
        self.add("work")
        self.add("nodes_down", *(node for node in NODES if node != alone))
        self.add("work")
        self.maybe(0.7, "let_intents_expire")
        self.add("work")
        self.add("nodes_down")
        self.advance()
        if self.chance(0.7):
            self.add("nodes_down", self.pick(alone, self.pick(*NODES)))
            self.add("first.lose")
            self.advance(3)

    def lost_outbox(self) -> None:
        self.add("first.kill", self.pick(None, "request.after", "signed.after"))
        payment = self.pay()
        self.maybe(0.6, "work")
        self.add("first.back_up")
        self.pay()
        self.maybe(0.3, "first.cancel", payment)
        self.advance()
        self.maybe(0.5, "nodes_down", self.pick(*NODES))
        self.add(self.pick("first.lose", "first.restore", "first.restore"))
        self.maybe(0.3, "first.cancel", payment)
        self.pay()
        self.advance()

    def second_outbox(self) -> None:
        for _ in range(self.pick(1, 2)):
            # Both outboxes take the same nonce if the first stops before its broadcast.
            self.add("first.kill", self.pick(None, "request.after", "signed.after"))
            payment = self.pay()
            other = self.name("payment")
            match self.pick("same terms", "same terms", "same ID", "unrelated"):
                case "same terms":
                    self.add("order_like", other, payment)
                case "same ID":
                    other = payment
                case _:
                    self.add("order", other, self.pick("ETH", "USDC"))
            self.add("second.add", other)
            self.add("work")
            self.advance(3)

    def freeze(self) -> None:
        payments = [self.pay() for _ in range(self.pick(1, 2))]
        self.add("work")
        self.maybe(0.3, "chain.mine", 1)
        self.maybe(0.5, "first.kill")
        self.add("freeze")
        self.maybe(0.7, "first.cancel", self.pick(*payments))
        self.add(*self.pick(["chain.drop_pool"], ["chain.reorganise", 1]))
        self.pay()
        self.advance()
        self.add("unfreeze")
        self.advance()

    def cancellations(self) -> None:
        self.add("first.kill", self.pick(None, "request.after", "signed.before", "signed.after"))
        payments = [self.pay() for _ in range(3)]
        for payment in self.random.sample(payments, 2):
            self.maybe(0.8, "work")
            self.maybe(0.3, "chain.mine", 1)
            self.add("first.cancel", payment)
            self.disturb()
        self.maybe(0.5, "chain.reorganise", 1)
        self.advance()

    def reorganisations(self) -> None:
        for _ in range(2):
            self.pay()
            self.advance(self.pick(1, 2))
            self.maybe(0.5, "books.reconcile")
            self.add("chain.reorganise", self.pick(1, 2))

    def bad_endpoints(self) -> None:
        for _ in range(2):
            self.pay()
            self.maybe(0.5, "work")
            self.break_endpoint(*SENDING_FAULTS)
            self.maybe(0.5, "chain.drop_pool")
            self.pay()
            self.advance()

    def odd_tokens(self) -> None:
        self.pay("FEE", "QRK", "ODD")
        self.add("work")
        self.add("chain.scale", self.unscaled.pop(), self.pick(0, 0, 99, 101))
        self.advance(3)
        self.add("books.reconcile")

    def theft(self) -> None:
        self.pay()
        self.add("work")
        if self.chance(0.5):
            self.break_endpoint(*READING_FAULTS)
        means = self.pick("coin", "coin", "token", "permit", "authorization", "seizure")
        self.add("chain.steal", self.pick("m", "m", *DEPOSIT_PATHS), means)
        self.advance(self.pick(1, 3, 8))
        self.add("books.reconcile")

    def retries(self) -> None:
        """A caller of the agent loses a response, and repeats its call at other nodes."""
        withdrawal = self.name("withdrawal")
        absent = self.pick(*NODES)
        self.maybe(0.7, "nodes_down", absent)
        self.add("withdrawals.call", withdrawal, self.pick(*NODES))
        self.add("chain.mine", 1)
        others = [node for node in NODES if node != absent]
        self.add("nodes_down")
        self.add(self.pick("freeze", "let_intents_expire", "work"))
        # An agent stays with the node that has answered, until that one fails.
        self.add("nodes_down", *self.random.sample(others, self.pick(0, 1, 1, 2)))
        for node in self.random.sample(NODES, len(NODES)):
            self.maybe(0.2, "agents.kill")
            self.add("withdrawals.call", withdrawal, node)
        self.add("nodes_down")
        self.add("unfreeze")

    def cards(self) -> None:
        orders = [self.name("order") for _ in range(2)]
        for order in orders:
            client = self.pick("tally", self.pick(*NODES))
            self.add("charge", order, client, self.pick(None, "lost response", "lost response", "killed node"))
            self.maybe(0.8, "nodes_down")
        self.maybe(0.2, "let_intents_expire")
        for _ in range(4):
            order, other = self.random.sample(orders, 2)
            if self.chance(0.3):
                self.add("shop.retry", order, self.pick(*NODES))
            else:
                self.add("shop.repeat", order, self.pick(order, other, "a mistyped ID"))
            self.maybe(0.3, "agents.kill")

    def end_episode(self) -> None:
        self.maybe(0.3, "books.reconcile")
        self.maybe(0.7, "endpoints.repair")
        if self.chance(0.7):
            self.add("nodes_down")
            self.add("books.accept")
            self.add("unfreeze")


EPISODES = (
    Generator.crashes,
    Generator.outage,
    Generator.lost_outbox,
    Generator.second_outbox,
    Generator.freeze,
    Generator.cancellations,
    Generator.reorganisations,
    Generator.bad_endpoints,
    Generator.odd_tokens,
    Generator.theft,
    Generator.retries,
    Generator.cards,
)


def generate(seed: int) -> History:
    generator = Generator(seed)
    for episode in generator.random.choices(EPISODES, k=EPISODES_PER_HISTORY):
        generator.history.episodes.append(episode.__name__)
        generator.disturb()
        episode(generator)
        generator.end_episode()
    return generator.history
