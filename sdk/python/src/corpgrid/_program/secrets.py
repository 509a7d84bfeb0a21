"""Recognizes values and files that look like secrets, which are sent only if the user names them."""

from __future__ import annotations

import pickletools
import re

_NAME = re.compile(
    r"(pass(word|wd|phrase)|(^|_)pwd|_pass|secret|credential|authorization|(^|_)auth|(api|access|private|secret)[_-]?key)s?"
    r"(_?(\d+|prod|production|dev|test|staging|value))?$",
    re.I,
)
_VALUE = re.compile(
    r"-----BEGIN [A-Z ]*PRIVATE KEY|\w://[^/\s:@]*:[^/\s@]+@|\bBearer \S{8}"
    r"|\b(sk-|sk_live_|gh[opsu]_|glpat-|hf_|xox[abp]-|AKIA|eyJ)[\w-]{16}"
    r"|(?i:(password|pwd|secret|api_?key|accountkey|[?&]\w*token|[?&]sig)=[^\s&;{%])"
)
_FILE = re.compile(
    r"(^|[/_.-])(secrets?|credentials?|creds|passwords?|api[_-]?keys?|token|service[_-]?account|id_(rsa|ecdsa|ed25519))([/_.-]|$)"
    r"|\.(pem|key|p12|pfx|ppk|jks|keytab|kdbx|env)(\.(bak|old|orig|local)|~)?$|(^|/)(kubeconfig|kaggle\.json)$",
    re.I,
)


def is_secret_file(path: str) -> bool:
    return _FILE.search(path) is not None


def _is_secret(name: str, text: str) -> bool:
    if _NAME.search(name):
        return bool(text)
    # A tokenizer's tokens, such as </s>, and the keys of tables are no secrets.
    pattern = r"[\w+/=.:-]{8,}" if name.lower().endswith("token") else r"(?=.*\d)[\w+/=-]{16,}" if name.lower().endswith("key") else None
    return pattern is not None and re.fullmatch(pattern, text) is not None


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
            if text and (_is_secret(name, text) or _is_secret(previous, text) or _VALUE.search(text)):
                return True
            previous = text[-100:]
    return False
