"""The partition map: a heat map with one row per node and a bounded number of SVG shapes."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from headrace.bridge.generated.models import Measure, PartitionMap
    from headrace.console.context import RequestContext

COLUMNS_MAX, SHAPES_MAX = 200, 2400
MEASURES: dict[Measure, str] = {
    "leaders": "Leaders",
    "replicas": "Replicas",
    "size": "Size",
    "written": "Write rate",
}
# CSS classes, by the upper bound of a cell's load relative to the average.
HIGH, OVERLOADED = "l4", "l5"
SHADES = (
    (0.0, "l0"), (0.5, "l1"), (0.9, "l2"), (1.1, "l3"), (1.5, HIGH), (float("inf"), OVERLOADED),
)  # fmt: skip


@dataclass
class NodeRow:
    """A node's row, run-length encoded as (column, length, shade)."""

    node: int
    runs: list[tuple[int, int, str]] = field(default_factory=list)


def shade(ratio: float) -> str:
    return next(name for bound, name in SHADES if ratio <= bound)


def _rows(distribution: PartitionMap) -> list[NodeRow]:
    rows = [NodeRow(node) for node in distribution["nodes"]]
    for index, column in enumerate(distribution["columns"]):
        average = sum(column["amounts"]) / len(rows)
        for row, amount in zip(rows, column["amounts"], strict=True):
            name = shade(amount / average if average else 0.0)
            if name == OVERLOADED and column["partitions"] < len(rows):
                # Fewer partitions than nodes cannot be balanced.
                name = HIGH
            if row.runs and row.runs[-1][2] == name:
                start, length, _ = row.runs[-1]
                row.runs[-1] = (start, length + 1, name)
            else:
                row.runs.append((index, 1, name))
    return rows


async def partition_map(context: RequestContext, nodes: int) -> dict[str, Any]:
    """Return the template variables for the map."""
    measure: Measure = next((m for m in MEASURES if m == context.query("measure")), "leaders")
    columns = min(COLUMNS_MAX, SHAPES_MAX // max(1, nodes))
    distribution = await context.kafka.partition_map(measure, columns)
    return {
        "measure": measure,
        "measures": MEASURES,
        "columns": distribution["columns"],
        "map_rows": _rows(distribution),
    }
