"""Benchmarks measure only the optimized engine."""

import pytest

from engine_build import require_optimized


def checkout_with(directory, engine):
    package = directory / "broker/headrace"
    package.mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "_engine.py").write_text(engine)
    return directory


def test_an_optimized_engine_is_accepted(tmp_path):
    assert require_optimized(checkout_with(tmp_path, "OPTIMIZED = True")) is None


@pytest.mark.parametrize(
    ("engine", "message"),
    [("OPTIMIZED = False", "is a development build"), ("raise ImportError", "cannot be loaded")],
)
def test_other_engines_are_refused(tmp_path, engine, message):
    with pytest.raises(SystemExit, match=f"{message}; run `make build`"):
        require_optimized(checkout_with(tmp_path, engine))
