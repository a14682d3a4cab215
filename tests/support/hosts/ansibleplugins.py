"""Import the Ansible plugins, to test their decisions without a playbook."""

import importlib
import sys
import types
from pathlib import Path

PACKAGE = "headrace_plugins"
ROOT = Path(__file__).parents[3]


def load(name):
    """Return a module of plugins/, such as `plugin_utils.restart`."""
    if PACKAGE not in sys.modules:
        sys.modules[PACKAGE] = types.ModuleType(PACKAGE)
        sys.modules[PACKAGE].__path__ = [str(ROOT / "plugins")]
    return importlib.import_module(f"{PACKAGE}.{name}")


def variables(**values):
    """Return a host's variables. Each name gets the prefix `headrace_`."""
    prefixed = {f"headrace_{name}": value for name, value in values.items()}
    return load("plugin_utils.variables").Variables({"playbook_dir": str(ROOT), **prefixed})
