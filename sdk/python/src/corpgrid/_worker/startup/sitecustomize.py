"""Each Python that a call or a rule starts finds this module on its path, and notes the imports that fail (see absent.py)."""

import os
import sys

NOTES_VARIABLE = "GRID_FAILED_IMPORTS"
PREFIX_VARIABLE = "GRID_PYTHON_PREFIX"
UNSENT = ".unsent"
"""Beside the notes. It has the metadata of the packages that only the client has."""


def names_of(module: str) -> "list[str]":
    """With that of its namespace, which other packages may have brought."""
    is_in_namespace = getattr(sys.modules.get(module.rpartition(".")[0]), "__file__", "") is None
    return [module, module.partition(".")[0]] if is_in_namespace else [module]


class Notes:
    """The last of the finders."""

    def __init__(self, file: str) -> None:
        self.file = file

    def install(self) -> None:
        sys.meta_path.append(self)
        sys.path.append(os.path.join(os.path.dirname(self.file), UNSENT))

    def find_spec(self, name: str, *_: object) -> None:
        try:
            with open(self.file, "ab") as notes:
                notes.write(os.fsencode(" ".join(names_of(name)) + "\n"))
        except OSError:  # The process has given up its permissions.
            pass


if __name__ == "sitecustomize":
    # Another Python, such as the system's, would not have the client's packages either.
    if os.environ.get(PREFIX_VARIABLE) == sys.prefix:
        Notes(os.environ[NOTES_VARIABLE]).install()
    # This module hides any other of its name. Python ignores the error if there is none.
    sys.path[:] = [entry for entry in sys.path if entry != os.path.dirname(__file__)]
    del sys.modules[__name__]
    __import__(__name__)
