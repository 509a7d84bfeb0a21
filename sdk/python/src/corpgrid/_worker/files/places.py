"""Says what a path of the worker is to the client."""

import contextlib
import os
import sys
import tempfile

from .. import paths
from ..patterns import is_cache, is_home_cache


def _own_home() -> str | None:
    """The sandbox's /tmp, which is also its home. Temporary files move to a hidden folder in it, so that the others can be reported."""
    home = os.environ.get("HOME")
    if not home or home != os.environ.get("TMPDIR"):
        return None
    with contextlib.suppress(OSError):
        os.environ["TMPDIR"] = tempfile.tempdir = paths.temporary = tempfile.mkdtemp(prefix=".", dir=home)
        return home
    return None


class Places:
    def __init__(self, top: str, cwd: str) -> None:
        self.cwd = cwd
        self.folders = (*paths.mounts.values(), top)
        scratch = {tempfile.gettempdir(), *(os.environ[name] for name in ("HOME", "TEMP") if name in os.environ)}
        self.transient = {*self.folders, *map(os.path.realpath, scratch), *(["/dev/shm"] if "/tmp" in scratch else [])}
        """The folders that end with the worker."""
        self.memories: set[str] = set()
        """The folders of the functions that `joblib.Memory` has cached. It does not mark a cleared one again."""
        self.home = _own_home()
        self.own = sys.prefix, os.path.join(top, ".packages"), tempfile.gettempdir() if self.home else sys.prefix, "/proc/", "/dev/"

    def is_inside(self, path: str) -> bool:
        return any(f"{path}{os.sep}".startswith(os.path.join(each, "")) for each in self.folders)

    def is_private(self, path: str) -> bool:
        """Whether it is a hidden file of the home that is no cache, or lies directly in the temporary folder."""
        if not (self.home and path.startswith(f"{self.home}/.")) or self.is_inside(path):
            return False
        return os.path.dirname(path) == paths.temporary if path.startswith(self.own) else not self.is_cache(path)

    def is_cache(self, path: str) -> bool:
        if os.path.dirname(os.path.dirname(path)) in self.memories:
            return True
        folder = next(each for each in (self.cwd, *self.folders, self.home or "/", "/") if path.startswith(os.path.join(each, "")))
        return (is_cache if self.is_inside(path) else is_home_cache)(folder, os.path.relpath(path, folder).replace(os.sep, "/"))

    def name_of(self, path: str) -> str:
        """Relative to the working directory, unless it is an absolute path that stands for none of the client's folders."""
        if not os.path.isabs(path):
            return os.path.normpath(os.path.join(os.path.relpath(os.getcwd(), self.cwd), path)).replace(os.sep, "/")
        path = paths.visible(path)
        is_known = f"{path}{os.sep}".startswith(tuple(os.path.join(each, "") for each in (self.cwd, *paths.mounts.values())))
        is_known = is_known or paths.client_path(path) != path
        return os.path.relpath(path, self.cwd).replace(os.sep, "/") if is_known else path
