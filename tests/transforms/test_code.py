"""What becomes of code that was damaged on its way."""

from __future__ import annotations

import io
import zipfile

from headrace.errors import InvalidArgumentError
from headrace.transforms.code import unpack


def test_a_damaged_zip_is_refused_or_whole(tmp_path):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("transform.py", "def transform(record):\n    return record\n" * 20)
    sound = packed.getvalue()
    refusals = set()
    for at in range(2, len(sound)):
        damaged = bytearray(sound)
        damaged[at] ^= 0xFF
        folder = tmp_path / str(at)
        try:
            unpack(bytes(damaged), folder)
        except InvalidArgumentError as error:
            refusals.add(str(error))
            assert not folder.exists()
    assert any("while decompressing" in why for why in refusals), refusals
