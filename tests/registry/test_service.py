"""Registration during a rolling upgrade, and the scope of the write lock."""

from __future__ import annotations

import asyncio

import pytest

from headrace import workers
from headrace.bridge.generated.operations import Operations
from headrace.errors import DeadlineError
from headrace.registry.errors import RegistryError
from headrace.registry.models import SchemaBody
from headrace.registry.service import Registry


class InMemoryEngine(Operations):
    """A test double, because a cluster of this release cannot start at an older feature level."""

    def __init__(self, feature_level):
        self.feature_level = feature_level
        self.records = []

    async def call(self, operation, arguments=None, _timeout_s=None):
        end = len(self.records)
        if operation == "cluster_info":
            return {"feature_level": self.feature_level}
        if operation == "advance_schema_id":
            return arguments["highest_used"] + 1
        if operation == "append_schema_log":
            self.records += [(end + i, *change) for i, change in enumerate(arguments["changes"])]
            return True
        records = self.records[arguments["offset"] :]
        return {"topic": "id", "records": records, "next": end, "end": end}


async def register(registry, subject, text, **fields):
    return await registry.register(subject, SchemaBody(schema=text, **fields), normalize=False)


def test_records_stay_usable_by_release_0_2_until_the_upgrade_is_finished():
    async def scenario():
        engine = InMemoryEngine(feature_level=2)
        registry, text = Registry(engine), '{"type":"int","doc":"d"}'
        before = await register(registry, "a", text)
        assert before.content.text == text
        with pytest.raises(RegistryError, match="feature level 3"):
            await register(registry, "b", text, ruleSet={"enableAt": "CLIENT"})
        engine.feature_level = 3
        assert (await register(registry, "c", text)).id == before.id
        assert (await register(registry, "d", text.replace("int", "long"))).content.text == '"long"'

    asyncio.run(scenario())


def test_registration_survives_a_controller_that_fails_during_the_request():
    failures = [DeadlineError("timed_out", "the controller request timed out")]

    class FailingOnce(InMemoryEngine):
        async def call(self, operation, arguments=None, _timeout_s=None):
            if operation == "advance_schema_id" and failures:
                raise failures.pop()
            return await super().call(operation, arguments)

    assert asyncio.run(register(Registry(FailingOnce(feature_level=3)), "a", '"int"')).id == 1
    assert not failures


def test_other_subjects_can_be_written_while_a_job_is_pending(monkeypatch):
    registry, run, jobs = Registry(InMemoryEngine(feature_level=3)), workers.run, []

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

    assert asyncio.run(register(Registry(SlowCommit(feature_level=3)), "a", '"int"')).id == 1
