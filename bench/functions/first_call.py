"""`first_call.py MODULE...`: a program that imports these modules, and makes one call that needs them."""

import importlib
import sys

import corpgrid


def names_of(modules: list[str]) -> list[str]:
    return [importlib.import_module(module).__name__ for module in modules]


expected = names_of(sys.argv[1:])
with corpgrid.Executor(job={"constraints": {"power": "any"}}) as grid:
    assert grid.submit(names_of, sys.argv[1:]).result() == expected
