"""Property-based tests are reproducible."""

from hypothesis import given, strategies


def test_hypothesis_draws_the_same_examples_each_time():
    @given(value=strategies.binary(min_size=8))
    def collect(examples, value):
        examples.append(value)

    first, second = [], []
    collect(first)
    collect(second)
    assert first == second
