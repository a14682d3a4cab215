"""Unpacking of corrupt code archives."""

from __future__ import annotations

import io
import zipfile

from headrace.errors import InvalidArgumentError
from headrace.transforms.code import unpack


def test_corrupt_zip_is_never_partially_unpacked(tmp_path):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("transform.py", "def transform(record):\n    return record\n" * 20)
    intact = packed.getvalue()
    errors = set()
    for position in range(2, len(intact)):
        damaged = bytearray(intact)
        damaged[position] ^= 0xFF
        directory = tmp_path / str(position)
        try:
            unpack(bytes(damaged), directory)
        except InvalidArgumentError as error:
            errors.add(str(error))
            assert not directory.exists()
    assert any("while decompressing" in message for message in errors), errors
