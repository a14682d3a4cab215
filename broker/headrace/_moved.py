"""Keeps the released import paths of modules that have moved."""

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType

_READERS = "acl_syntax client_properties dates quota_syntax textfile units yamlfile"
MOVED = {f"headrace.{name}": f"headrace.readers.{name}" for name in _READERS.split()}
MOVED["headrace.bridge.models"] = "headrace.bridge.generated.models"


class MovedModules:
    """A finder and loader for `sys.meta_path`."""

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        # Deriving from importlib.abc.Loader would slow down the start of every command.
        return ModuleSpec(name, self) if name in MOVED else None  # type: ignore[arg-type]

    def create_module(self, _: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = importlib.import_module(MOVED[module.__name__])
