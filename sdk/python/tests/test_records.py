"""Generated record types travel to the real worker program and back, from a script and from a module that the worker imports."""

from __future__ import annotations

import importlib
import random
import sys
from typing import Any

import pytest
from test_calls import Worker, worker  # noqa: F401

IMPORTS = "import abc, argparse, collections, dataclasses, datetime, enum, types, typing, attrs, pydantic\nT = typing.TypeVar('T')\n"
VALUES = ["1", "2**70", "-0.5", "'é'", "b'x'", "None", "(1, 'a')", "[1.5]", "{'k': {2}}", "datetime.date(2026, 1, 2)"]
FIELDS = ["x", "name", "count", "index", "items", "values", "data", "größe"]


class Program:
    """The source of some record types. Each may hold instances of the earlier ones."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.source = IMPORTS
        self.instances: list[str] = []
        kinds = [self.dataclass, self.dataclass, self.attrs, self.model, self.plain, self.plain, self.standard]
        for n, kind in enumerate(self.random.sample(kinds, 4)):
            fields = self.random.sample(FIELDS, self.random.randint(2, 4))
            self.source += kind(f"R{n}", fields)
            arguments = ", ".join(f"{field}={self.random.choice(VALUES + 3 * self.instances)}" for field in fields)
            self.instances.append(f"R{n}({arguments})")
        self.source += f"def make(): return [{', '.join(self.instances)}]\n"

    def flags(self, *names: str) -> str:
        return "".join(f"{name}={self.random.random() < 0.5}, " for name in names)

    def body(self, fields: list[str], default: str = "") -> str:
        return "".join(f"    {field}: typing.Any{default}\n" for field in fields)

    def decorated(self, decorator: str, defaults: list[str], name: str, fields: list[str]) -> str:
        root, default = self.random.choice(["", "", "abc.ABC", "typing.Generic[T]"]), self.random.choice(["", " = 0", " = len", *defaults])
        levels = self.random.choice([[(name, root, fields)], [(f"{name}Base", root, fields[:1]), (name, f"{name}Base", fields[1:])]])
        return "".join(
            f"@{decorator}{self.flags('slots')})\nclass {each}({base}):\n{self.body(own, default)}" for each, base, own in levels
        )

    def dataclass(self, name: str, fields: list[str]) -> str:
        module = self.random.choice(["dataclasses", "dataclasses", "pydantic.dataclasses"])
        decorator = f"{module}.dataclass({self.flags('frozen', 'kw_only', 'order')}"
        return self.decorated(decorator, [" = dataclasses.field(default_factory=list)"], name, fields)

    def attrs(self, name: str, fields: list[str]) -> str:
        """Without `getstate_setstate`, any pickle loses the fields of a class without slots whose base has some."""
        return self.decorated(
            f"attrs.define(getstate_setstate=True, {self.flags('frozen', 'kw_only', 'weakref_slot')}",
            [" = attrs.Factory(list)"],
            name,
            fields,
        )

    def model(self, name: str, fields: list[str]) -> str:
        return f"class {name}(pydantic.BaseModel, {self.flags('frozen')}extra='allow'):\n{self.body(fields[1:])}    _note: int = 1\n"

    def plain(self, name: str, fields: list[str]) -> str:
        stored = [self.random.choice(["", "_", "__"]) + field for field in fields]
        slots = self.random.choice([None, stored, dict.fromkeys(stored), (*stored, "unset", "__weakref__"), (stored[0], "__dict__")])
        state = ", ".join(f"self.{each}" for each in stored)
        return (
            f"class {name}:\n    {f'__slots__ = {slots}' if slots else 'pass'}\n"
            f"    def __init__(self, {', '.join(fields)}): {state} = {', '.join(fields)}\n"
            f"    def state(self): return {state}\n"
            "    def __eq__(self, other): return type(self) is type(other) and self.state() == other.state()\n"
            "    def __repr__(self): return repr(self.state())\n"
        )

    def standard(self, name: str, fields: list[str]) -> str:
        return self.random.choice(
            [
                *(f"class {name}(typing.{base}):\n{self.body(fields)}" for base in ("NamedTuple", "TypedDict")),
                *(f"class {name}({base}): pass\n" for base in ("dict", "types.SimpleNamespace", "argparse.Namespace")),
                f"class {name}(collections.namedtuple('{name}', {fields})): __slots__ = ()\n",
                f"{name} = collections.namedtuple('{name}', {fields})\n",
                # Before Python 3.12, no other process can find such a class in a module without the assignment.
                f"{name} = dataclasses.make_dataclass('{name}', {fields}, {self.flags('frozen', 'slots')})\n"
                f"if __name__ != '__main__': {name}.__module__ = __name__\n",
                f"{name} = attrs.make_class('{name}', {fields}, {self.flags('frozen', 'slots')})\n",
                f"{name} = argparse.Namespace\n",
            ]
        )


@pytest.mark.slow
@pytest.mark.parametrize("place", ["script", "module"])
def test_generated_record_types_arrive_whole(worker: Worker, place: str, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    sources = [Program(seed).source for seed in range(40)]
    for seed, source in enumerate(sources):
        (worker.folder / f"records_{seed}.py").write_text(source, encoding="utf-8")
    monkeypatch.syspath_prepend(worker.folder)
    for seed, source in enumerate(sources):
        names: dict[str, Any] = {"__name__": "__main__"}
        if place == "script":
            exec(compile(source, "script.py", "exec", dont_inherit=True), names)
        else:
            names = vars(importlib.import_module(f"records_{seed}"))
        local = names["make"]()
        for remote in worker.run(worker.call(names["make"]), worker.call(list, local)):
            assert (remote, repr(remote)) == (local, repr(local)), source
            assert list(map(type, remote)) == list(map(type, local)), source
        sys.modules.pop(f"records_{seed}", None)
