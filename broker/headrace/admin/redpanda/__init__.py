"""Routes in the format of Redpanda's admin API, based on its public documentation.

Paths common to both APIs are in `headrace.admin.routes` and return the fields of both.
"""
