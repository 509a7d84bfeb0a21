"""Finds the variables that come from a clock or from random numbers, and from which the script computes a global for its calls.

A worker would draw its own, which would not match that global, so it gets the client's.
"""

import ast
import functools
from collections.abc import Mapping, Sequence

from .._worker.sources import all_sources, statements_in
from .imports import Imported, main_sources

_DRAWS = frozenset({"random", "urandom", "secrets", "uuid1", "uuid4", "getpid"})
_DRAWS |= {"time", "time_ns", "strftime", "monotonic", "perf_counter", "now", "utcnow", "today"}
_DRAWS |= {"default_rng", "Random", "randint", "randrange", "choice", "choices", "sample", "getrandbits", "token_hex"}


def drawn_variables(modules: Sequence[Imported], top: str | None = None) -> frozenset[str]:
    """With those that are computed from them. With the text of the `top`, also its own, if the rest of the script computes from them."""
    if top is None and all(_DRAWS.isdisjoint(each.words) for each in modules):
        return frozenset()
    return _drawn_variables(tuple(main_sources()), tuple(modules), top or "")


@functools.lru_cache(2)
def _drawn_variables(script: tuple[str, ...], modules: tuple[Imported, ...], top: str) -> frozenset[str]:
    graph: dict[str, set[str]] = {}

    def add(text: str) -> None:
        for name, words in all_sources(text).items():
            graph.setdefault(name, set()).update(word.removeprefix(".") for word in words)

    def add_modules(names: set[str]) -> set[str]:
        """Returns their globals."""
        found = [each for each in modules if not names.isdisjoint(key[0] for key in each.baseline) and each not in added]
        for each in found:
            add(each.source.decode(errors="replace"))
        added.extend(found)
        return {key[0] for each in found for key in each.baseline}

    added: list[Imported] = []
    for text in script:
        add(text)
    nodes = [node for text in script for statement in statements_in(text) for node in ast.walk(statement)]
    functions = [node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)]
    code = {node.name for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)}
    read = {node.id for function in functions for node in ast.walk(function) if isinstance(node, ast.Name)} - code
    later = {name for text in script for name in read if all_sources(text).get(name) != all_sources(top).get(name)}
    of_modules = add_modules(_reached(read, graph))
    sources = (_reached(read, graph) & of_modules) | _reached(later, graph)
    drawn = {name for name in sources if _DRAWS & _reached({name}, graph) and not _is_code(name, code, added)}
    add_modules(drawn)
    return frozenset(drawn | {name for name in (graph if drawn else ()) if drawn & _reached({name}, graph)})


def _is_code(name: str, of_script: set[str], modules: Sequence[Imported]) -> bool:
    return name in of_script or any(callable(vars(each.module).get(name)) for each in modules)


def _reached(names: set[str], graph: Mapping[str, set[str]]) -> set[str]:
    """The direct and indirect sources of these."""
    found: set[str] = set()
    while names := {source for name in names for source in graph.get(name, ())} - found:
        found |= names
    return found
