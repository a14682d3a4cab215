"""The check that precedes a plugin's removal. e2e/test_connect.py runs it with real workers."""

import json
import zipfile

import pytest

from support.doubles.fakeworker import worker
from support.nodes.forkedcli import run_cli

CLASSES = ("com/acme/LedgerConnector", "com/acme/AvroConverter", "com/acme/Mask$Value")
STARTING = 503, {"message": "Worker is still starting up."}


@pytest.fixture
def check(tmp_path):
    """Return the error of a run that replaces the plugin `acme` with `directories`."""
    for directory, classes in {"acme-1": CLASSES, "acme-2": CLASSES, "other-1": ["b/Mask"]}.items():
        (tmp_path / directory / "lib").mkdir(parents=True)
        with zipfile.ZipFile(tmp_path / directory / "lib/a.jar", "w") as jar:
            for name in classes:
                jar.writestr(f"{name}.class", "")
    (tmp_path / "worker.properties").write_text(f"plugin.path={tmp_path}/acme-1,{tmp_path}/other-1")

    def run(*urls, directories=(), config=None, properties=None):
        files = [tmp_path / f"{number}.yaml" for number in range(len(urls) + 1)]
        for file, url in zip(files, urls, strict=False):
            file.write_text(json.dumps({"urls": url}))
        request = {
            "directories": [str(tmp_path / name) for name in ("other-1", *directories)],
            "worker": properties or {},
            "connectors": [{"name": "listed", "config": config or {}}],
        }
        arguments = (tmp_path / "worker.properties", *files)
        result = run_cli("connect", "check-plugins", *arguments, stdin=json.dumps(request))
        assert (result.returncode != 0) == bool(result.stderr)
        return " ".join(result.stderr.split())

    return run


def serving(config):
    """The connector has no status yet."""
    listing = {"registered": {"info": {"config": config}}}
    return worker(lambda path: (200, listing if path.endswith("?expand=info") else {}))


@pytest.mark.parametrize(
    ("key", "name"),
    [
        ("connector.class", "com.acme.LedgerConnector"),
        ("connector.class", "Ledger"),
        ("value.converter", "AvroConverter"),
        ("header.converter", "com.acme.AvroConverter"),
        ("transforms.hide.type", "com.acme.Mask$Value"),
        ("predicates.is-old.type", "com.acme.Mask$Value"),
    ],
)
def test_every_use_keeps_a_plugin_unless_another_has_the_class(check, key, name):
    use, cause = {key: name}, f" needs {name}; keep acme in"
    with serving(use) as url:
        assert f"connector registered{cause}" in check(url)
        assert f"connector listed{cause}" in check(url, config=use)
        assert f"the worker{cause}" in check(url, properties=use)
        assert check(url, directories=["acme-2"], config=use) == ""


def test_an_unused_plugin_is_removed(check):
    with serving({"connector.class": "org.other.LedgerConnector", "topics": "Ledger"}) as url:
        assert check(url, properties={"rest.extension.classes": ["a", "b"], "flag": True}) == ""


def test_only_a_healthy_worker_is_believed(check):
    with (
        worker(lambda path: STARTING if path == "/health" else (200, {})) as starting,
        worker(lambda _: (401, {})) as rotated,
        serving({"connector.class": "Ledger"}) as healthy,
    ):
        assert "registered needs Ledger" in check(starting, f"{starting},{rotated},{healthy}")
        error = check(starting, rotated)
        assert "cannot tell whether a connector needs acme" in error
        assert "still starting up" in error
        assert "authentication failed" in error
        assert check(starting, rotated, directories=["acme-2"]) == ""


def test_check_mode_expects_an_upgrade_to_have_the_same_classes(check):
    with serving({"connector.class": "Ledger"}) as url:
        assert check(url, directories=["acme-3"]) == ""
        assert "check mode cannot tell" in check(url, directories=["new-1"])
