"""Makes the client's symbolic links."""

import contextlib
import os
import shutil

from .. import paths


def make_link(path: str, text: str, target: str) -> None:
    """It has the client's text if that leads to the target here too. Where links need a privilege, as on Windows, a file is copied."""
    os.makedirs(folder := os.path.dirname(path), exist_ok=True)
    with contextlib.suppress(OSError):  # A call that needs a folder then misses its files.
        for each in (paths.in_mirror(text), target):
            if os.path.islink(path):
                os.remove(path)
            os.symlink(each, path, target_is_directory=os.path.isdir(target))
            is_dangling = os.path.isabs(each) and not os.path.lexists(target)
            if is_dangling or os.path.realpath(path) == os.path.realpath(target) or os.path.lexists(os.path.join(folder, each)):
                return
    if not os.path.lexists(path) and os.path.isfile(target):
        shutil.copy2(target, path)
