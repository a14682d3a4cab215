"""Reasons why a job has no result."""


class WorkerError(Exception):
    """A job did not run to completion."""


class LimitError(WorkerError):
    """The job exceeded its CPU time or memory limit. Retrying does not help."""


class BusyError(WorkerError):
    """The queue is full, or a worker failed for a reason other than the job. Retry later."""
