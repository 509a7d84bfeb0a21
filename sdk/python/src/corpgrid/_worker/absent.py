"""Finds the failed imports of modules that only the client has. They fail as usual, but no result may come of going on without them."""

import os
import sys
import types
from collections.abc import Iterator, Mapping
from typing import Any

from .._errors import NotReproducibleError
from .processes import WORKER_VARIABLE
from .startup import sitecustomize

_NOTES = os.path.join(".packages", ".failed-imports")
_IMPORTERS = ("importlib", "_frozen_importlib", "cloudpickle")


class AbsentModules(sitecustomize.Notes):
    def __init__(self, reasons: Mapping[str, str], top: str) -> None:
        """Watches the Pythons that this process starts from now on. `top` is the job's folder."""
        super().__init__(notes := os.path.join(top, _NOTES))
        self._reasons = reasons
        self._missed: set[str] = set()
        self._in_call: set[str] = set()
        self._at_import: dict[str, set[str]] = {}
        """By the name of a module that was being imported. Its state lasts longer than a call."""
        self._descriptor: int | None = None
        if reasons:
            os.makedirs(os.path.dirname(notes), exist_ok=True)
            self._descriptor = os.open(notes, os.O_RDONLY | os.O_CREAT, 0o666)
            os.environ.update({sitecustomize.NOTES_VARIABLE: notes, sitecustomize.PREFIX_VARIABLE: sys.prefix})
            os.environ["PYTHONPATH"] = os.path.dirname(sitecustomize.__file__) + os.pathsep + os.environ.get("PYTHONPATH", "")

    def find_spec(self, name: str, *_: Any) -> None:
        """As the last of the finders, it also watches this process and its forked children."""
        if not (absent := self._reasons.keys() & sitecustomize.names_of(name)):
            return
        frame: types.FrameType | None = sys._getframe(1)
        while frame and str(frame.f_globals.get("__name__")).split(".")[0] in _IMPORTERS:
            frame = frame.f_back
        if frame and frame.f_globals.get("__package__") == __package__:
            return
        if os.environ.get(WORKER_VARIABLE) != str(os.getpid()):
            super().find_spec(name)
        outermost = ""
        while frame:
            if frame.f_globals.get("__package__") != __package__ and (module := str(frame.f_globals.get("__name__"))) != "runpy":
                outermost = module
                if frame.f_code.co_name == "<module>":
                    self._at_import.setdefault(module, set()).update(absent)
            frame = frame.f_back
        # If the worker itself imports, only a module can catch the error.
        if outermost.split(".")[0] not in _IMPORTERS:
            self._in_call |= absent

    def iter_modules(self, prefix: str) -> Iterator[tuple[str, bool]]:
        """For `pkgutil`, with which libraries look for plugins by their names."""
        return ((prefix + name, True) for name in self._reasons if "." not in name)

    def forget_call(self) -> None:
        """Forgets the imports whose errors have reached the worker."""
        self._in_call.clear()

    def read_notes(self) -> None:
        noted = b""
        while self._descriptor is not None and (block := os.read(self._descriptor, 2**16)):
            noted += block
        if noted:
            self._in_call |= self._reasons.keys() & os.fsdecode(noted).split()

    def raise_if_missed(self) -> None:
        """Once it has raised, it always does, because the process may remember that the module is missing."""
        self.read_notes()
        if self._in_call or self._at_import:
            self._missed.update(self._in_call, *(names for importer, names in self._at_import.items() if importer in sys.modules))
        if self._missed:
            name = min(self._missed)
            message = f"The program or a library has gone on without the module {name}. {self._reasons[name]}"
            error = NotReproducibleError("NOT_SENT", message, fix="Make it available, or remove the import or the package.")
            error.modules = sorted(self._missed)
            raise error
