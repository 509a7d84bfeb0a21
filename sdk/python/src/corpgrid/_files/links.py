"""Finds the symbolic links on the way to a sent path, so that workers have them as links."""

import os
from collections.abc import Iterable, Set
from pathlib import Path

_MAX_LINKS = 40


def is_dangling(path: Path) -> bool:
    return os.name == "posix" and os.path.islink(path) and not os.path.exists(path)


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
                target = target if os.path.realpath(target) == os.path.realpath(own) else Path(os.path.realpath(own))
                self._real[path] = self.follow(target, depth + 1)
                self.found[own] = text, self._real[path]
        return self._real[path]

    def add_unfollowed(self, path: Path) -> None:
        """Adds a link whose target is not sent with it."""
        if self._project in (own := self.follow(path.parent) / path.name).parents:
            text = os.readlink(own)
            self.found.setdefault(own, (text, Path(os.path.normpath(own.parent / text))))


class SentPaths(set[Path]):
    """The files and folders that workers have. A path through one of their links is among them if its target is."""

    def __init__(self, paths: Iterable[Path] = ()) -> None:
        super().__init__(paths)
        self.links: dict[Path, tuple[str, Path]] = {}
        """As in `Links.found`."""

    def __contains__(self, path: object) -> bool:
        has = super().__contains__
        if has(path) or not self.links or not isinstance(path, Path):
            return has(path)
        return any(has(self.links[each][1] / path.relative_to(each)) for each in path.parents if each in self.links)

    def forget_links(self, changed: Iterable[Path]) -> None:
        """Of those that are links, with the paths through them."""
        for link in self.links.keys() & changed:
            del self.links[link]
            self.difference_update([path for path in self if link in path.parents])

    def note_delivered(self, paths: Set[Path], made: Set[Path], project: Path) -> None:
        """A single worker keeps what its calls have written, also the links that they have `made`."""
        self.forget_links(path for path in self.links.keys() & paths if path in made or not path.is_symlink())
        self.update(paths)
        for link in paths & made:
            (links := Links(project)).follow(link)
            self.links.update({link: links.found[link]} if link in links.found else {})
