"""A data transform that removes the email address from each reaction."""

import json

from headrace.transforms import Record


def transform(record: Record) -> Record | None:
    if record.value is None:
        return None
    schema_prefix, reaction = record.value[:5], json.loads(record.value[5:])
    reaction.pop("email", None)
    return record.replace(value=schema_prefix + json.dumps(reaction).encode())
