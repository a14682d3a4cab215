"""License files in the layers of both images."""

import json
import subprocess

import pytest

from support.nodes.devcluster import ROOT

GZIP_MAGIC = b"\x1f\x8b"


@pytest.mark.parametrize("options", [[], ["--dev"]], ids=["production", "development"])
def test_every_component_has_a_license_and_its_text(options, tmp_path):
    arch = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    archive = tmp_path / "image.tar"
    subprocess.run([ROOT / "packaging/image/build", *options, archive, arch], check=True)
    subprocess.run(["tar", "-xf", archive], cwd=tmp_path, check=True)
    for blob in tmp_path.glob("*" if options else "blobs/sha256/*"):
        if blob.is_file() and blob.read_bytes().startswith(GZIP_MAGIC):
            subprocess.run(["tar", "-xzf", blob, "usr/share"], cwd=tmp_path, check=True)

    docs = tmp_path / "usr/share/doc"
    texts = (docs / "headrace/THIRD-PARTY-LICENSES.txt").read_text()
    assert "pkg:deb/debian/libc6@" in texts
    assert (tmp_path / "usr/share/common-licenses/GPL-2").is_file()
    for part in json.loads((docs / "headrace/parts.cdx.json").read_text())["components"]:
        assert part["licenses"], part
        assert f"\n{part['purl']} (" in texts
        if part["purl"].startswith("pkg:deb/"):
            assert (docs / part["name"] / "copyright").is_file()
