"""Confidence intervals for the ratios of alternating measurements."""

from __future__ import annotations

import math
import statistics
from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from collections.abc import Sequence

# The 0.975 quantile of Student's t, by degrees of freedom. Between two entries, the smaller
# number of degrees applies, which widens the interval by at most 3%.
T_QUANTILES = {
    1: 12.706, 2: 4.303, 3: 3.182, 4: 2.776, 5: 2.571, 6: 2.447, 7: 2.365, 8: 2.306, 9: 2.262,
    10: 2.228, 12: 2.179, 15: 2.131, 20: 2.086, 30: 2.042, 60: 2.000,
}  # fmt: skip


class Estimate(TypedDict):
    """A geometric mean. A single repetition has no interval."""

    ratio: float
    interval: tuple[float, float] | None
    repetitions: int


def estimate(ratios: Sequence[float]) -> Estimate | None:
    """Return the geometric mean and its 95% confidence interval.

    Returns None if there is no ratio or one is not positive. Leaving it out would bias the mean.
    """
    if not ratios or min(ratios) <= 0:
        return None
    logarithms, count = [math.log(ratio) for ratio in ratios], len(ratios)
    mean, interval = statistics.fmean(logarithms), None
    if count > 1:
        quantile = T_QUANTILES[max(degrees for degrees in T_QUANTILES if degrees < count)]
        margin = quantile * statistics.stdev(logarithms) / math.sqrt(count)
        interval = math.exp(mean - margin), math.exp(mean + margin)
    return {"ratio": math.exp(mean), "interval": interval, "repetitions": count}


def compare(ours: Sequence[float | None], theirs: Sequence[float | None]) -> Estimate | None:
    """Estimate the ratio of two sides from the repetitions in which both have a value."""
    # After an interruption, one side can have a repetition more.
    pairs = [(a, b) for a, b in zip(ours, theirs, strict=False) if a is not None and b is not None]
    return estimate([a / b if b > 0 else 0 for a, b in pairs])


def describe(result: Estimate) -> str:
    """Format an estimate as the performance page shows it."""
    interval = result["interval"]
    spread = "{:.2f} to {:.2f}".format(*interval) if interval else "one repetition"
    return f"{result['ratio']:.2f}\N{MULTIPLICATION SIGN} ({spread})"
