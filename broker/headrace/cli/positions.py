"""Positions in a log, as options spell them."""

import re

from headrace.cli.errors import USAGE, CliError
from headrace.cluster.group_offsets import Target
from headrace.readers.dates import parse_time_ms
from headrace.readers.units import InvalidValueError, parse_count


def parse_target(option: str, text: str) -> Target:
    text = text.strip().replace("\N{MINUS SIGN}", "-")
    if text.lower() in {"start", "earliest"}:
        return Target("start")
    if text.lower() in {"end", "latest"}:
        return Target("end")
    if match := re.fullmatch(r"([+-]?)([\d,_ ]+)", text):
        number = parse_count(option, match[2])
        return Target("shift" if match[1] else "offset", -number if match[1] == "-" else number)
    if re.fullmatch(r"@[0-9]{1,8}", text):
        return Target("time", int(text[1:]))
    try:
        return Target("time", parse_time_ms(text.removeprefix("@")))
    except InvalidValueError as error:
        raise CliError(
            f"{option}: expected start, end, an offset or a time: {error}", USAGE
        ) from error
