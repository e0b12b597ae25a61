"""Recognizes card numbers."""

import json
import re
from importlib.resources import files

PREFIX_ADVICE = "Write any other number directly after a letter and without separators, as in c1234"

# The first and last six-digit prefix of each range, and its shortest and longest number. The first match counts.
_RANGES: list[list[int]] = json.loads((files("tigertally") / "card-ranges.json").read_text())

# Nodes do not search text for cards of 12 digits, which look like parts of UUIDs.
_TEXT_DIGITS_MIN = 13


def digits_of(text: str) -> str:
    return re.sub("[ -]", "", text)


def is_card_number(text: str) -> bool:
    """Card tokens that have only digits fail the Luhn check."""
    if not re.fullmatch("[0-9]{12,19}", digits := digits_of(text)):
        return False
    return sum(sum(divmod(int(digit) * (1 + index % 2), 10)) for index, digit in enumerate(digits[::-1])) % 10 == 0


def nodes_refuse(text: str) -> bool:
    """Whether nodes take the whole text for a card number. They also search within a text."""
    if not is_card_number(text) or not re.fullmatch("[0-9]+|[0-9]{2,6}([ -][0-9]{2,6})+", text.strip()):
        return False
    digits = digits_of(text)
    for first, last, shortest, longest in _RANGES:
        if first <= int(digits[:6]) <= last:
            return max(shortest, _TEXT_DIGITS_MIN) <= len(digits) <= longest
    return False
