"""The names under which Windows and macOS store outputs. The rules are those of runtime/files/windows-names.ts."""

import posixpath
import re
import sys
import unicodedata

_REFUSED = re.compile(r'[<>:"|?*]|[. ]\Z')
_DEVICE = re.compile(r"\A(?=(con(in\$|out\$)?|prn|aux|nul|(com|lpt)[\d¹²³]) *(\.|\Z))", re.I)


class StoredNames:
    """Of names that the system cannot tell apart, the one that arrives first keeps its name."""

    def __init__(self, system: str = sys.platform) -> None:
        self._system = system
        self._owners: dict[str, str] = {}

    def path_of(self, path: str) -> str:
        if self._system not in ("win32", "darwin") or not path:
            return path
        folder, name = posixpath.split(path)
        allowed = _DEVICE.sub("_", _REFUSED.sub("_", name)) if self._system == "win32" else name
        place, number = posixpath.join(self.path_of(folder), allowed), 1
        stem, extension = posixpath.splitext(place)
        while self._owners.setdefault(unicodedata.normalize("NFC", place).lower(), path) != path:
            number += 1
            place = f"{stem} ({number}){extension}"
        return place
