"""Repeats measurements, and prints them as Markdown tables."""

import statistics
from collections.abc import Iterable, Sequence

# Each figure is the median of this many runs.
RUNS = 3


def medians(runs: Iterable[Sequence[float]]) -> list[float]:
    """The median of each figure over several runs."""
    return [statistics.median(column) for column in zip(*runs, strict=True)]


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}" if value else ""


def header(title: str, *columns: str) -> None:
    print(f"\n## {title}\n")
    row(*columns)
    print("|---|" + "---:|" * (len(columns) - 1))


def row(*cells: str | float) -> None:
    print("|", " | ".join(cell if isinstance(cell, str) else number(cell) for cell in cells), "|", flush=True)
