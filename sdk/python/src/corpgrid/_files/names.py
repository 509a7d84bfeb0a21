"""The names of outputs that Windows and macOS can store. The rules are those of runtime/files/windows-names.ts."""

import posixpath
import re
import sys
import unicodedata

_REFUSED = re.compile(r'[<>:"|?*]|[. ]\Z')
_DEVICE = re.compile(r"\A(?=(con(in\$|out\$)?|prn|aux|nul|(com|lpt)[\d¹²³]) *(\.|\Z))", re.I)


class StoredNames:
    """Of names that the system cannot tell apart, the one that arrives first can be stored."""

    def __init__(self, system: str = sys.platform) -> None:
        self._system = system
        self._owners: dict[str, str] = {}

    def can_store(self, path: str) -> bool:
        if self._system not in ("win32", "darwin") or not path:
            return True
        folder, name = posixpath.split(path)
        if self._system == "win32" and (_REFUSED.search(name) or _DEVICE.match(name)):
            return False
        return self.can_store(folder) and self._owners.setdefault(unicodedata.normalize("NFC", path).lower(), path) == path
