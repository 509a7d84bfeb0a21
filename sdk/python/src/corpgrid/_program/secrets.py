"""Recognizes values and files that look like secrets, which are sent only if the user names them."""

from __future__ import annotations

import ast
import os
import pickletools
import re
from collections.abc import Iterator
from pathlib import Path

from .._file_patterns import shared_pattern


def is_secret_file(path: str) -> bool:
    return any(shared_pattern(name).search(path) for name in ("credentialFile", "secretWord", "maybeSecretFile", "variablesFile"))


def has_secret_content(file: Path) -> bool:
    """By its start, as `isSecretFile` of the command line."""
    with file.open("rb") as opened:
        data = opened.read(16 * 2**10)
    start = data.decode("utf-16" if data.startswith(b"\xff\xfe") else "utf-8", errors="replace")
    if shared_pattern("privateKey").search(start) or ("\0" not in start and shared_pattern("accessToken").search(start)):
        return True
    assignment = r"""(?m)^(?:export )?([A-Z][A-Z\d_]*) ?= ?(?!["']?(?:\$|(?:true|false|[ynm01]|yes|no|on|off)["']?\r?$))([^\r\n]+)"""
    assignments = re.findall(assignment, start) if file.name.startswith(".") else []
    if any(is_secret_variable(name, value.strip("\"' ")) for name, value in assignments):
        return True
    is_settings = any(shared_pattern(name).search(file.name) for name in ("secretCode", "settingsCode", "settingsFile"))
    if is_settings and shared_pattern("quotedPassword").search(start):
        return True
    if shared_pattern("secretCode").search(file.name):
        return any(shared_pattern("secretSetting").search("=".join(pair)) for pair in shared_pattern("textAssignment").findall(start))
    settings = re.sub(r"(?m)^[ \t]*#.*", "", start)
    return bool(shared_pattern("settingsFile").search(file.name) and shared_pattern("secretSetting").search(settings))


def is_secret_variable(name: str, value: str, may_look_random: bool = False) -> bool:
    """As `isSecretVariable` of the command line."""
    is_announced = len(value) >= 8 and shared_pattern("secretWord").search(name)
    return bool(value) and bool(
        is_announced or _is_secret(name, value) or _is_secret_value(value) or (not may_look_random and _looks_generated(value))
    )


def is_secret_source(word: str) -> bool:
    """For a name of the script, or one of its texts after a quote: whether it leads to a secret."""
    if word[0] != "'":
        return word in ("getpass", "keyring", "netrc", "dotenv_values")
    text = word[1:]
    if text.isidentifier():
        return is_secret_variable(text, os.environ.get(text, ""))
    return bool(re.fullmatch(r"[\w~/.-]{1,200}", text)) and is_secret_file(text)


def _looks_generated(value: str) -> bool:
    """As in runtime/secrets/random-values.ts."""
    words = [word[:2000] for word in value.split()]
    plain = r"(^(-\w)?|[=:,])(~|\.*|[A-Z]:)[/\\](?!/)[^+]*(?<!=)$|^sha\d+[-:]"
    is_password = re.fullmatch(r"(?=.*[a-z])(?=.*[A-Z])(?=.*\d)(?=.*[!@#$&^])[\w!@#$%&^*+?-]{10,64}", value, re.A)
    texts = (text for word in words if not re.search(plain, word) for text in re.split(r"(?a)[^\w+/-]", word))
    return bool(is_password) or any(re.search(r"\w://[\w-]{20,}@", word) for word in words) or any(map(_is_random, texts))


def _is_random(text: str) -> bool:
    parts = [part for part in re.findall(r"[A-Za-z0-9]{5,}", text) if not re.fullmatch(r"(?i)(0x)?[\da-f]+", part)]
    joined = "".join(parts)
    has_lower = joined != joined.upper()
    if not (has_lower and joined != joined.lower()) and joined.isalpha():
        return False
    readable = r"(?i:(?!.*[^aeiouy]{4})(?=.*[aeiouy])[a-z]{3,}|\d{2,})" + ("|[A-Z]{3,4}" if has_lower else "")
    words = (word for part in parts for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+", part))
    unreadable = sum(len(word) for word in words if not re.fullmatch(readable, word))
    return any(len(part) >= 10 for part in parts) and len(set(joined)) >= 13 and unreadable >= max(9, len(joined) / 4)


def secret_lines(source: str) -> Iterator[int]:
    """Those with a token, or with a text under a name such as `password`."""
    yield from (number for number, line in enumerate(source.split("\n"), 1) if shared_pattern("accessToken").search(line))
    for node in ast.walk(ast.parse(source)):
        text = str(node.value) if isinstance(node, ast.Constant) else ""
        if shared_pattern("privateKey").search(text) or re.search(r"\w://[^/\s:@{]*:[^/\s@{%$]+@", text):
            yield getattr(node, "lineno", 1)
        texts = [(name, value) for name, value in _named_values(node) if isinstance(value, ast.Constant) and type(value.value) is str]
        yield from (
            value.lineno for name, value in texts if shared_pattern("secretSetting").search(f"{name}={value.value!s}".partition("://")[0])
        )


def _named_values(node: ast.AST) -> Iterator[tuple[str, ast.AST | None]]:
    pairs: list[tuple[ast.AST | None, ast.AST | None]] = []
    if isinstance(node, ast.keyword):
        yield node.arg or "", node.value
    elif isinstance(node, ast.Dict):
        pairs += zip(node.keys, node.values, strict=True)
    elif isinstance(node, ast.Assign | ast.AnnAssign):
        pairs += [(target, node.value) for target in (node.targets if isinstance(node, ast.Assign) else [node.target])]
    for target, value in pairs:
        yield "".join(re.findall(r"\w+", ast.unparse(target))[-1:]) if target else "", value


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
