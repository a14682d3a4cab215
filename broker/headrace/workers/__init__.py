"""Worker processes for jobs whose cost a client controls, such as schemas, patterns and records.

A thread is not enough: it shares the node's interpreter lock and memory, and cannot be stopped.
Workers start on demand and exit when idle or with the node. They limit resources and are not a
sandbox: they only run Headrace's own functions.
"""

from headrace.workers.errors import BusyError, LimitError, WorkerError
from headrace.workers.pool import Pool

__all__ = ["BusyError", "LimitError", "Pool", "WorkerError", "run"]

# All services of a node share one pool, so that its limits apply to the node as a whole.
run = Pool().run
