"""The I/O that a call needs, as values.

Each call is written once, as a generator that yields these steps. `Client` performs them by blocking, and
`AsyncClient` by awaiting. A failed step is raised inside the generator as `grpc.RpcError` or `IntentSignerError`.
"""

from collections.abc import Generator
from dataclasses import dataclass
from typing import Any, TypeAlias, TypeVar

from .profile import Profile


@dataclass(frozen=True)
class Sleep:
    seconds: float


@dataclass(frozen=True)
class Wait:
    """Waits for the response to a call. Evaluates to its bytes, or to None if it has not arrived after `seconds`."""

    call: Any
    seconds: float | None = None


@dataclass(frozen=True)
class Read:
    """Waits for a stream's next message. Evaluates to its bytes, or to None at the end of the stream."""

    stream: Any


@dataclass(frozen=True)
class Sign:
    """Evaluates to the result of `Profile.sign`."""

    profile: Profile
    message: bytes


@dataclass(frozen=True)
class Close:
    transport: Any


Result = TypeVar("Result")
Step: TypeAlias = Sleep | Wait | Read | Sign | Close
Steps: TypeAlias = Generator[Step, Any, Result]
