"""Tells a cache from other state by how the program's code uses it. A new worker fills a cache again, with the same results."""

import ast
import contextlib
import re
import warnings
from collections.abc import Iterator

from .._environment.own_code import main_sources
from .imports import records

_FUNCTIONS = ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda


def is_memo(name: str) -> bool:
    """Takes a dotted name. Each function that changes the variable must look for a value first, and store only what it has not found."""
    word = re.split(r"[. ]", name)[-1]
    sources = [*main_sources(), *(each.source.decode(errors="replace") for each in list(records.values()))]
    uses = [set(_uses_in(function, word)) for text in sources if word in text for function in _functions_in(text)]
    changing = [each for each in uses if each & {"store", "assign"}]
    return (
        bool(changing)
        and all(each >= {"test", "read"} if "store" in each else "unset" in each for each in changing)
        and not any("other" in each for each in uses if any("store" in each for each in changing))
    )


def _functions_in(text: str) -> list[ast.AST]:
    with contextlib.suppress(SyntaxError, ValueError), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return [each for each in ast.walk(ast.parse(text)) if isinstance(each, _FUNCTIONS) and getattr(each, "name", "") != "__init__"]
    return []


def _uses_in(function: ast.AST, word: str) -> Iterator[str]:
    parents = {child: node for node in ast.walk(function) for child in ast.iter_child_nodes(node)}

    def is_named(node: ast.AST) -> bool:
        return word in (getattr(node, "id", None), getattr(node, "attr", None))

    for node in filter(is_named, parents):
        parent = parents[node]
        above, text = parents.get(parent), ast.unparse(parent).replace(ast.unparse(node), "_")
        if isinstance(getattr(node, "ctx", None), ast.Store):
            yield "assign"
        elif any(isinstance(each, ast.If) and each.test is test for each, test in ((parent, node), (above, parent))) and (
            isinstance(parent, ast.If) or text in ("_ is None", "_ is not None", "not _")
        ):
            yield "unset"
        elif isinstance(parent, ast.Compare) and text.endswith(" in _"):
            yield "test"
        elif text in ("_.get", "_.setdefault") and not isinstance(parents.get(above or node), ast.Attribute | ast.BinOp):
            yield from ("test", "read", *["store"] * (text != "_.get"))
        elif isinstance(parent, ast.Subscript) and isinstance(above, ast.Assign) and parent in above.targets:
            yield from ("other",) if any(map(is_named, ast.walk(above.value))) else ("store", *["read"] * (len(above.targets) > 1))
        elif isinstance(parent, ast.Subscript) and isinstance(parent.ctx, ast.Load) and not _is_changed(parent, parents):
            yield from ("read", *["test"] * isinstance(parents.get(above or node), ast.Try))
        else:
            yield "other"


def _is_changed(node: ast.AST, parents: dict[ast.AST, ast.AST]) -> bool:
    """As by `groups[key].append(item)`, whose value is not used, or by an assignment to a part."""
    while isinstance(parent := parents[node], ast.Attribute | ast.Subscript | ast.Call) and node is next(ast.iter_child_nodes(parent)):
        node = parent
    return isinstance(parent, ast.Expr) or isinstance(getattr(node, "ctx", None), ast.Store | ast.Del)
