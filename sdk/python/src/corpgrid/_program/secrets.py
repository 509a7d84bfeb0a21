"""Recognizes values and files that look like secrets, which are sent only if the user names them."""

from __future__ import annotations

import pickletools

from .._file_patterns import shared_pattern


def is_secret_file(path: str) -> bool:
    return any(shared_pattern(name).search(path) for name in ("credentialFile", "secretWord", "maybeSecretFile", "variablesFile"))


def _is_secret(name: str, text: str) -> bool:
    return bool(shared_pattern("secretName").search(name) or shared_pattern("secretAssignment").search(f"{name}={text}"))


def _is_secret_value(text: str) -> bool:
    return any(shared_pattern(name).search(text) for name in ("secretValue", "secretParameter", "accessToken"))


def holds_secret(name: str, pickled: bytes) -> bool:
    """Examines each text under the variable's name, and under the text before it, which is its key if it is in a dict or an object."""
    previous, memo = "", list[object]()
    value: object = None
    for opcode, argument, _ in pickletools.genops(pickled):
        if opcode.name == "MEMOIZE":
            memo.append(value)
        elif opcode.name in ("EMPTY_LIST", "EMPTY_SET", "MARK"):
            value = None  # The first item of a container belongs to the container's key.
        elif opcode.name not in ("PROTO", "FRAME"):
            value = memo[argument] if "GET" in opcode.name and isinstance(argument, int) else argument
            text = value.decode("latin-1") if isinstance(value, bytes) else value if isinstance(value, str) else ""
            if text and (_is_secret(name, text) or _is_secret(previous, text) or _is_secret_value(text)):
                return True
            previous = text[-100:]
    return False
