"""Data transforms: user functions that process records in sandboxed worker processes.

User code imports `Record` from here. The rest of the package deploys and runs transforms.
"""

from headrace.transforms.record import Record

__all__ = ["Record"]
