"""Reasons why a job has no result."""

from headrace.errors import HeadraceError


class WorkerError(HeadraceError):
    """A job did not run to completion."""


class LimitError(WorkerError):
    """The job exceeded its CPU time or memory limit. Retrying does not help."""

    http_status = 413


class BusyError(WorkerError):
    """The queue is full, or a worker failed for a reason other than the job. Retry later."""

    http_status = 503
