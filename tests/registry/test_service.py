"""Registration when the controller fails, and the scope of the write lock."""

from __future__ import annotations

import asyncio

from headrace import workers
from headrace.bridge.generated.operations import Operations
from headrace.errors import DeadlineError
from headrace.registry.models import SchemaBody
from headrace.registry.service import Registry


class InMemoryEngine(Operations):
    """A test double, so that a test can delay or fail single requests."""

    def __init__(self):
        self.records = []

    async def call(self, operation, arguments=None, _timeout_s=None):
        end = len(self.records)
        if operation == "advance_schema_id":
            return arguments["highest_used"] + 1
        if operation == "append_schema_log":
            self.records += [(end + i, *change) for i, change in enumerate(arguments["changes"])]
            return True
        records = self.records[arguments["offset"] :]
        return {"topic": "id", "records": records, "next": end, "end": end}


async def register(registry, subject, text, **fields):
    return await registry.register(subject, SchemaBody(schema=text, **fields), normalize=False)


def test_registration_survives_a_controller_that_fails_during_the_request():
    failures = [DeadlineError("timed_out", "the controller request timed out")]

    class FailingOnce(InMemoryEngine):
        async def call(self, operation, arguments=None, _timeout_s=None):
            if operation == "advance_schema_id" and failures:
                raise failures.pop()
            return await super().call(operation, arguments)

    assert asyncio.run(register(Registry(FailingOnce()), "a", '"int"')).id == 1
    assert not failures


def test_other_subjects_can_be_written_while_a_job_is_pending(monkeypatch):
    registry, run, jobs = Registry(InMemoryEngine()), workers.run, []

    async def run_after_another_write(job, *arguments, key, **limits):
        if key == ("subject", "slow"):
            jobs.append(job.__name__)
            await register(registry, f"other-{len(jobs)}", '"string"')
        return await run(job, *arguments, key=key, **limits)

    async def scenario():
        # A job under the write lock would deadlock.
        async with asyncio.timeout(60):
            for text in ('"int"', '"long"'):
                await register(registry, "slow", text)

    monkeypatch.setattr(workers, "run", run_after_another_write)
    asyncio.run(scenario())
    assert {"canonicalize", "validate", "compare"} <= set(jobs)


def test_writer_waits_for_the_uncommitted_record_of_another_node():
    class SlowCommit(InMemoryEngine):
        commit = None

        async def call(self, operation, arguments=None, _timeout_s=None):
            if operation == "append_schema_log":
                self.commit = self.commit or asyncio.create_task(asyncio.sleep(0.5))
                if not self.commit.done():
                    return False
            return await super().call(operation, arguments)

    assert asyncio.run(register(Registry(SlowCommit()), "a", '"int"')).id == 1
