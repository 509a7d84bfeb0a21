"""Finds the values that a Snakemake rule uses, and carries them from the client to the worker."""

import dis
import hashlib
import inspect
import io
import os
import pickle
import re
import sys
import types
from collections.abc import Callable, Iterator, Mapping
from pathlib import PurePath
from typing import Any

import cloudpickle

Move = Callable[[str], str]


class OrderedSet(set[Any]):
    """Keeps the order that a set has in the client's process."""

    def __init__(self, items: list[Any]) -> None:
        super().__init__(items)
        self._items = items

    def __iter__(self) -> Iterator[Any]:
        return iter(self._items)


def mover(places: Mapping[str, str]) -> Move:
    """Returns a function that replaces these absolute paths wherever a text has them, also directly after an option such as `-I`."""
    paths = "|".join(map(re.escape, sorted(places.keys() - {"/"}, key=len, reverse=True)))
    pattern = re.compile(rf"""(?:(?<![\w.}}*)/-])(?<![\w}})]["'])|(?<=file://)|(?<=(?<!\S)-\w)|(?<=(?<!\S)-\w["']))({paths})(?![\w.-])""")
    return lambda text: pattern.sub(lambda found: places[found[1]], text)


def _codes(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _codes(constant)


def used_by(rule: Any, functions: list[Any], root: str) -> tuple[dict[tuple[str, str], Any], set[str]]:
    """The global variables that the functions can reach, by module and name, and the texts and names in their code.

    The Snakefile is the module "". Other modules count if they are below `root`, and belong to no installed package.
    """

    def module_of(scope: dict[str, Any]) -> str | None:
        file = scope.get("__file__") or ""
        is_own = file.startswith(root) and "-packages" not in file and not file.startswith(sys.base_prefix + "/lib")
        return "" if scope is rule.run_func.__globals__ else scope["__name__"] if is_own else None

    found: dict[tuple[str, str], Any] = {}
    texts: set[str] = {rule.shellcmd or ""}
    pending = list(functions)

    def note(scope: dict[str, Any], names: set[str], words: set[str]) -> None:
        for name in sorted(names & scope.keys()):
            if (module := module_of(scope)) is None:
                return
            if isinstance(value := scope[name], types.ModuleType):
                note(vars(value), words - {name}, words - {name})
            elif (module, name) not in found and not name.startswith("__") and not _is_snakemakes(value):
                found[module, name] = value
                members = value if isinstance(value, dict) else vars(value if isinstance(value, type) else type(value))
                pending.extend([value, *members.values(), inspect.getattr_static(value, "__wrapped__", None)])
                if isinstance(value, str):  # It may be the template of a command.
                    note(scope, set(re.findall(r"\{(\w+)", value)), words)

    for function in pending:
        if isinstance(function, types.FunctionType) and module_of(function.__globals__) is not None:
            codes = list(_codes(function.__code__))
            texts.update(each for code in codes for each in (*code.co_consts, *code.co_names) if isinstance(each, str))
            names = {each.argval for code in codes for each in dis.get_instructions(code) if each.opname in ("LOAD_GLOBAL", "LOAD_NAME")}
            fields = set(re.findall(r"\{(\w+)", " ".join(texts))) - set(function.__code__.co_varnames)
            note(function.__globals__, names | fields, set(re.findall(r"\w+", " ".join(texts))))
    return found, texts


def _is_snakemakes(value: Any) -> bool:
    """Such as `workflow`, `shell` and `os.environ`, of which the worker has its own."""
    if isinstance(value, type(os.environ)):
        return True
    if isinstance(value, types.FunctionType):  # The Snakefile shares its variables with a module of Snakemake.
        return value.__code__.co_filename.startswith(sys.modules["snakemake"].__path__[0] + os.sep)
    is_library = str(getattr(value, "__module__", "")).startswith(("snakemake.", "snakemake_interface", "logging"))
    return is_library and not isinstance(value, str | list | tuple | dict)


def dump(value: Any, scope: dict[str, Any], texts: set[str]) -> bytes:
    """Adds the value's strings to `texts`. Raises if the value cannot be sent."""

    def persistent_id(part: Any) -> tuple[Any, bytes] | None:
        if isinstance(part, PurePath) or type(part).__name__ in ("str", "_IOFile", "AnnotatedString"):
            texts.add(text := str(part))
            kind = type(part) if isinstance(part, PurePath) else str
            return (kind, text.encode(errors="surrogatepass")) if "/" in text or type(part) is not str else None
        if isinstance(part, type) and scope.get(name := part.__name__) is part:
            return None, name.encode()
        if isinstance(part, type(os.environ)):
            raise pickle.PicklingError
        # A copy of a function would not see the Snakefile's variables.
        if getattr(part, "__globals__", None) is scope or isinstance(part, io.IOBase) or part is scope["workflow"]:
            raise pickle.PicklingError
        return None

    type("Pickler", (cloudpickle.Pickler,), {"persistent_id": staticmethod(persistent_id)})(file := io.BytesIO()).dump(value)
    return file.getvalue()


def load(data: bytes, scope: dict[str, Any], move: Move) -> Any:
    class Unpickler(pickle.Unpickler):
        def persistent_load(self, part: tuple[Any, bytes]) -> Any:
            text = part[1].decode(errors="surrogatepass")
            return scope[text] if part[0] is None else part[0](move(text))

    return Unpickler(io.BytesIO(data)).load()


def fingerprint(value: Any, move: Move = str) -> str:
    """Equal for equal values in two processes. An object that shows no state, such as a lock, counts by its type."""

    def plain(part: Any, parents: tuple[int, ...]) -> Any:
        if isinstance(part, str | PurePath):
            return move(str(part))
        if id(part) in parents or _is_snakemakes(part) or isinstance(part, type | types.ModuleType | io.IOBase):
            return type(part).__name__
        if isinstance(part, types.FunctionType):
            place = os.path.basename(part.__code__.co_filename), part.__code__.co_firstlineno
            inner: Any = [place, part.__defaults__, part.__kwdefaults__, [cell.cell_contents for cell in part.__closure__ or ()]]
        elif isinstance(part, Mapping | list | tuple | set | frozenset):
            inner = part.items() if isinstance(part, Mapping) else part
        elif export := getattr(type(part), "to_dict", None) or getattr(type(part), "tolist", None):
            inner = [export(part)]
        elif not (inner := getattr(part, "__dict__", {}).items()):
            return re.sub(r"0x[0-9a-f]+", "", repr(part))
        parts = [plain(each, (*parents, id(part))) for each in inner]
        return sorted(parts, key=repr) if isinstance(part, set | frozenset) else parts

    return hashlib.sha256(ascii(plain(value, ())).encode()).hexdigest()


def fingerprints(value: Any) -> Any:
    """One for each entry of a dictionary, so that the entries beside a secret can be compared."""
    return {fingerprint(key): fingerprints(each) for key, each in value.items()} if isinstance(value, dict) else fingerprint(value)


def matches(value: Any, prints: Any, is_secret: Callable[[Any], bool], move: Move) -> bool:
    """Whether the worker's value has the client's `fingerprints`, apart from the parts that hold one of the grid's secrets."""
    if not isinstance(value, dict) or not isinstance(prints, dict):
        return is_secret(value) or fingerprint(value, move) == prints
    entries = {fingerprint(key, move): each for key, each in value.items()}
    has_order = [key for key in entries if key in prints] == list(prints)
    return has_order and all(matches(each, prints.get(key), is_secret, move) for key, each in entries.items())


def with_secrets(sent: Any, own: Any, is_secret: Callable[[Any], bool]) -> Any:
    """The client's value, with the parts of the worker's that hold one of the grid's secrets."""
    if not isinstance(sent, dict) or not isinstance(own, dict):
        return own if is_secret(own) else sent
    sent.update({key: with_secrets(sent.get(key), each, is_secret) for key, each in own.items() if is_secret(each)})
    return sent


def compared_parts(rule: Any, words: set[str]) -> dict[str, Any]:
    """What the worker takes from its own evaluation of the Snakefile. `words` are those of the rule's code."""
    parts = {"the code": [rule.shellcmd is None and rule.run_func, rule.script, rule.notebook, rule.wrapper]}
    for name, other in rule.run_func.__globals__["rules"]._rules.items() if "rules" in words else ():
        for field in words & {"input", "output", "params", "log"} if name in words else ():
            parts[f"rules.{name}.{field}"] = getattr(other.rule, field)
    return parts
