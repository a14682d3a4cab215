"""Text helpers for messages and option values."""


def plural(noun: str, number: int) -> str:
    """Inflect a regular noun for a count: 1 record, 2 records."""
    return noun if number == 1 else f"{noun}s"


def counted(number: int, noun: str) -> str:
    return f"{number} {plural(noun, number)}"


def split_list(text: str) -> list[str]:
    """Split at commas, dropping white space and empty items."""
    return [item.strip() for item in text.split(",") if item.strip()]


def abridged(names: list[str], limit: int = 5) -> str:
    """Join names with commas: `a, b and 3 more`."""
    more = f" and {len(names) - limit} more" if len(names) > limit else ""
    return ", ".join(names[:limit]) + more
