"""WebAssembly transforms, including the unmodified examples of Redpanda's Rust SDK."""

from __future__ import annotations

import pytest

from support.inputs.guests import GUESTS

SAMPLES = [b'{"a": 1}', b"no json", None, b"a,b\nx,1\ny,2\n", b"", "grüße".encode()]
UNCHANGED = [[value] for value in SAMPLES]


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        ("identity", UNCHANGED),
        ("identity_logging", UNCHANGED),
        ("tee", [[value, value] for value in SAMPLES]),
        ("validation_filter", [[SAMPLES[0]], [], [], [], [], []]),
        ("transcoder", [[], [], [], [b'{"a":"x","b":1}', b'{"a":"y","b":2}'], [], []]),
    ],
)
@pytest.mark.integration
def test_examples_run_unchanged(run, module, expected):
    outcomes = run(GUESTS / f"{module}.wasm", *SAMPLES)
    assert not any(outcome.error for outcome in outcomes)
    assert [outcome.values for outcome in outcomes] == expected
    for outcome in outcomes:
        assert {result[1] for result in outcome.results} <= {b"key"}
    if module == "identity_logging":
        assert (True, 'key:{"a": 1}') in outcomes[0].log


@pytest.mark.parametrize("module", ["workload", "workload_go"])
@pytest.mark.parametrize(("limit_mib", "fits_mib"), [(16, 6), (70, 60), (128, 116)])
@pytest.mark.integration
def test_a_module_gets_its_memory_limit_and_no_more(run, module, limit_mib, fits_mib):
    def hold(mib: int) -> list:
        setup = {"memory_bytes": limit_mib << 20, "environment": {"MIB": str(mib)}}
        return run(GUESTS / f"{module}.wasm", b"a", b"bad", b"bad", b"b", **setup)

    # Each failure starts a new instance, which needs the memory again.
    assert [outcome.values for outcome in hold(fits_mib)] == [[b"a"], [], [], [b"b"]]
    with pytest.raises(ValueError, match="exited before reading a record"):
        hold(limit_mib + 1)
