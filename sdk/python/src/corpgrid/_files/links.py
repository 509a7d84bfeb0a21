"""Finds the symbolic links on the way to a sent path, so that workers have them as links."""

import os
from pathlib import Path

_MAX_LINKS = 40


class Links:
    def __init__(self, project: Path) -> None:
        self._project = project
        self._real: dict[Path, Path] = {}
        self.found: dict[Path, tuple[str, Path]] = {}
        """Each with its text, and the path to which it leads in the end."""

    def follow(self, path: Path, depth: int = 0) -> Path:
        """The same file by a path that has no link below the project."""
        if os.name != "posix" or self._project not in path.parents or depth > _MAX_LINKS:
            return path
        if path not in self._real:
            self._real[path] = own = self.follow(path.parent, depth) / path.name
            if self._project in own.parents and own.is_symlink():
                target = Path(os.path.normpath(own.parent / (text := os.readlink(own))))
                # After a link, `..` leads elsewhere than it seems to.
                target = target if target.resolve() == own.resolve() else own.resolve()
                self._real[path] = self.follow(target, depth + 1)
                self.found[own] = text, self._real[path]
        return self._real[path]
