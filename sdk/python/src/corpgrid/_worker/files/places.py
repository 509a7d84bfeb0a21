"""Says what a path of the worker is to the client."""

import contextlib
import os
import sys
import tempfile
from collections.abc import Sequence

from .. import paths
from ..messages import HOME_START, TEMPORARY_START
from ..patterns import is_cache, is_home_cache, is_of_joblib, matches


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
    def __init__(self, top: str, cwd: str, patterns: Sequence[str] | None) -> None:
        self.cwd = cwd
        self._patterns = patterns or ()
        self.links: dict[str, str] = {}
        """The sent links, with their real paths."""
        self.folders = (*paths.mounts.values(), top)
        scratch = {tempfile.gettempdir(), *(os.environ[name] for name in ("HOME", "TEMP") if name in os.environ)}
        self.transient = {*self.folders, *map(os.path.realpath, scratch), *(["/dev/shm"] if "/tmp" in scratch else [])}
        """The folders that end with the worker."""
        self.memories: set[str] = set()
        """The folders of the functions that `joblib.Memory` has cached. It does not mark a cleared one again."""
        self.home = _own_home()
        self.packages = os.path.join(top, ".packages")
        self.own = sys.prefix, self.packages, tempfile.gettempdir() if self.home else sys.prefix, "/proc/", "/dev/"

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

    def is_of_joblib(self, path: str) -> bool:
        return any(path.startswith(os.path.join(each, "")) for each in self.memories) or (
            path.endswith(".gitignore") and is_of_joblib(path)
        )

    def _starts(self) -> dict[str, str]:
        return {"": self.cwd, TEMPORARY_START: tempfile.gettempdir(), HOME_START: os.path.expanduser("~")}

    def leftover_name_of(self, path: str) -> str | None:
        """For a file that stays here. None if the client has no folder that stands for its place."""
        found = ((start, folder) for start, folder in self._starts().items() if path.startswith(os.path.join(folder, "")))
        return next((start + os.path.relpath(path, folder).replace(os.sep, "/") for start, folder in found), None)

    def path_of(self, name: str) -> str:
        """Takes what `name_of` or `leftover_name_of` has returned."""
        start = max(filter(name.startswith, self._starts()), key=len)
        return os.path.normpath(os.path.join(self._starts()[start], name.removeprefix(start)))

    def name_of(self, path: str) -> str:
        """A file that `outputs` names by a link has that name."""
        name = self.own_name_of(path)
        for link, target in self.links.items() if self._patterns else ():
            if f"{path}{os.sep}".startswith(target + os.sep) and os.path.islink(link) and os.path.realpath(link) == target:
                other = self.own_name_of(link + path[len(target) :])
                is_named = other in self._patterns or (self._is_wanted(other) and not self._is_wanted(name))
                if is_named and name not in self._patterns and os.path.exists(target):
                    return other
        return name

    def _is_wanted(self, name: str) -> bool:
        return any(matches(pattern, name) for pattern in self._patterns)

    def own_name_of(self, path: str) -> str:
        """Relative to the working directory, unless it is an absolute path that stands for none of the client's folders."""
        if not os.path.isabs(path):
            return os.path.normpath(os.path.join(os.path.relpath(os.getcwd(), self.cwd), path)).replace(os.sep, "/")
        path = paths.visible(path)
        is_known = f"{path}{os.sep}".startswith(tuple(os.path.join(each, "") for each in (self.cwd, *paths.mounts.values())))
        is_known = is_known or paths.client_path(path) != path
        return os.path.relpath(path, self.cwd).replace(os.sep, "/") if is_known else path
