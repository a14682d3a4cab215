"""Text helpers for user-facing messages."""


def plural(noun: str, number: int) -> str:
    """Inflect a regular noun for a count: 1 record, 2 records."""
    return noun if number == 1 else f"{noun}s"
