"""Makes the client's symbolic links."""

import contextlib
import os
import shutil

from .. import paths


def make_link(path: str, text: str, target: str) -> None:
    """It has the client's text if that leads to the target here too. Where links need a privilege, as on Windows, a file is copied."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with contextlib.suppress(OSError):  # A call that needs a folder then misses its files.
        for each in (paths.in_mirror(text), target):
            if os.path.islink(path):
                os.remove(path)
            os.symlink(each, path, target_is_directory=os.path.isdir(target))
            if os.path.realpath(path) == os.path.realpath(target) or os.path.lexists(os.path.join(os.path.dirname(path), each)):
                return
    if not os.path.lexists(path) and os.path.isfile(target):
        shutil.copy2(target, path)
