"""Tells a cache from other state by how the program's code uses it. A new worker fills a cache again, with the same results."""

import ast
import contextlib
import functools
import itertools
import operator
import re
import warnings
from collections.abc import Iterator

from .._environment.own_code import main_sources
from .imports import records

_TAKING = "pop", "popleft", "popitem"
_FUNCTIONS = ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda


def is_memo(name: str) -> bool:
    """Takes a dotted name. The functions of the program must store a value only after they have not found one, and never change it."""
    word = re.split(r"[. ]", name)[-1]
    sources = [*main_sources(), *(each.source.decode(errors="replace") for each in list(records.values()))]
    functions = [function for text in sources if word in text for function, words in _functions_in(text) if word in words]
    uses = {use for function in functions for use in _uses_in(function, word)}
    # A cache of several values has more of them after more calls, so only look-ups may use it.
    return "change" not in uses and ("assign" in uses or "store" in uses) and not uses >= {"store", "whole"}


@functools.lru_cache(64)
def _functions_in(text: str) -> list[tuple[ast.AST, set[str | None]]]:
    """Each with its names."""
    with contextlib.suppress(SyntaxError, ValueError), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        found = [each for each in ast.walk(ast.parse(text)) if isinstance(each, _FUNCTIONS) and getattr(each, "name", "") != "__init__"]
        return [(each, {*map(_name_of, ast.walk(each))}) for each in found]
    return []


def _name_of(node: ast.AST) -> str | None:
    return getattr(node, "id", None) or getattr(node, "attr", None)


def _uses_in(function: ast.AST, word: str) -> Iterator[str]:
    parents = {child: node for node in ast.walk(function) for child in ast.iter_child_nodes(node)}
    text = ast.unparse(function)
    found = "|".join([rf"(\w+\.)*{word}", *re.findall(rf"(\w+) :?= (?:\w+\.)*{word}\.get\([^,]+\)", text)])
    is_absent = re.compile(rf"\(?({found})( := .*\))? is None|not ({found})|[^ ]+(, [^ ]+)* not in (\w+\.)*{word}").fullmatch
    is_present = re.compile(rf"\(?({found})( := .*\))? is not None|{found}|[^ ]+(, [^ ]+)* in (\w+\.)*{word}").fullmatch

    def is_guarded(node: ast.AST) -> bool:
        while parent := parents.get(node):
            if isinstance(parent, ast.If) and (is_absent if node in parent.body else is_present)(ast.unparse(parent.test)):
                return True
            if isinstance(parent, ast.ExceptHandler) and _name_of(parent.type or parent) == "KeyError":
                return True
            for each in itertools.takewhile(functools.partial(operator.is_not, node), ast.iter_child_nodes(parent)):
                if isinstance(each, ast.If) and is_present(ast.unparse(each.test)) and isinstance(each.body[-1], ast.Return):
                    return True
            node = parent
        return False

    for node in (each for each in parents if _name_of(each) == word):
        parent, is_new = parents[node], is_guarded(node)
        method = parent.attr if isinstance(parent, ast.Attribute) else None
        if isinstance(getattr(node, "ctx", None), ast.Store):
            yield "assign" if is_new else "change"
        elif isinstance(parent, ast.Subscript) and isinstance(parent.ctx, ast.Store):
            yield "store" if is_new else "change"
        elif method == "setdefault":
            yield "change" if isinstance(parents.get(parents[parent]), ast.Attribute | ast.Subscript) else "store"
        elif not is_new and (method in _TAKING or _is_changed(node, parents)):
            yield "change"
        elif not (method == "get" or isinstance(parent, ast.Subscript | ast.Compare)):
            yield "whole"


def _is_changed(node: ast.AST, parents: dict[ast.AST, ast.AST]) -> bool:
    """As by `groups[key].append(item)`, whose value is not used, or by an assignment to a part."""
    while isinstance(parent := parents[node], ast.Attribute | ast.Subscript | ast.Call) and node is next(ast.iter_child_nodes(parent)):
        node = parent
    return isinstance(parent, ast.Expr) or isinstance(getattr(node, "ctx", None), ast.Store | ast.Del)
