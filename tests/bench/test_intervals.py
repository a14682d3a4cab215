"""The confidence intervals of the benchmark's ratios."""

import math
import random

import pytest

from intervals import compare, describe, estimate


def test_the_interval_is_students_t_on_the_logarithms():
    # The logarithms have mean 1 and standard deviation 1.
    result = estimate([1, math.e, math.e**2])
    margin = 4.303 / math.sqrt(3)
    assert result["ratio"] == pytest.approx(math.e)
    assert result["interval"] == pytest.approx((math.exp(1 - margin), math.exp(1 + margin)))


@pytest.mark.parametrize("repetitions", [2, 3, 5, 12, 40])
def test_95_of_100_intervals_contain_the_true_ratio(repetitions):
    noise, trials = random.Random(1), 2000
    intervals = [
        estimate([2 * noise.lognormvariate(0, 0.3) for _ in range(repetitions)])["interval"]
        for _ in range(trials)
    ]
    assert 0.935 < sum(low < 2 < high for low, high in intervals) / trials < 0.965


def test_drift_that_affects_both_sides_cancels():
    assert compare([2, 20, 200], [1, 10, 100])["interval"] == pytest.approx((2, 2))


def test_swapping_the_sides_inverts_the_interval():
    low, high = compare([3, 5, 4], [2, 2, 3])["interval"]
    assert compare([2, 2, 3], [3, 5, 4])["interval"] == pytest.approx((1 / high, 1 / low))


def test_a_failed_repetition_drops_its_pair():
    assert compare([None, 4, 6, 9, 1], [1, 2, 3, None]) == estimate([2, 2])


@pytest.mark.parametrize(
    ("ours", "theirs"), [([], []), ([1, None], [None, 1]), ([1, 0], [1, 1]), ([-1, 1], [-1, 1])]
)
def test_there_is_no_ratio_without_positive_pairs(ours, theirs):
    assert compare(ours, theirs) is None


def test_one_repetition_has_no_interval():
    assert describe(estimate([1.5])) == "1.50\N{MULTIPLICATION SIGN} (one repetition)"
