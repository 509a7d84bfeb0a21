"""Finds what the top of a script computes each global from."""

import ast
import functools
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterator

_DEFINITIONS = ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef


def _words_in(node: ast.AST) -> set[str]:
    """The globals that it reads, and its texts after a quote."""
    nodes = list(ast.walk(node))
    own = {each.arg for each in nodes if isinstance(each, ast.arg)}
    own.update(each.id for each in nodes if isinstance(each, ast.Name) and not isinstance(each.ctx, ast.Load))
    names = {each.id for each in nodes if isinstance(each, ast.Name)} - own
    return names | {f"'{each.value}" for each in nodes if isinstance(each, ast.Constant) and isinstance(each.value, str)}


def _changed_by(node: ast.AST) -> Iterator[str]:
    """`index.add(x)` and `table[key] = x` count as changes."""
    if isinstance(node, _DEFINITIONS):
        yield node.name
        return
    parts: list[ast.AST] = [each for each in ast.walk(node) if isinstance(getattr(each, "ctx", None), ast.Store)]
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call) and isinstance(node.value.func, ast.Attribute):
        parts.append(node.value.func)
    for part in parts:
        while isinstance(part, ast.Attribute | ast.Subscript):
            part = part.value
        if isinstance(part, ast.Name):
            yield part.id


def statements_in(text: str) -> list[ast.stmt]:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return ast.parse(text).body


@functools.cache
def _direct_sources(text: str) -> dict[str, set[str]]:
    steps: list[ast.AST] = [*statements_in(text)]
    sources: dict[str, set[str]] = defaultdict(set)
    for step in steps:
        if isinstance(step, ast.If | ast.Try | ast.ExceptHandler | ast.While | ast.With):
            steps += ast.iter_child_nodes(step)
            continue
        if isinstance(step, ast.Assign) and isinstance(names := step.targets[0], ast.Tuple) and isinstance(step.value, ast.Tuple):
            steps += [ast.Assign([name], value) for name, value in zip(names.elts, step.value.elts, strict=False)]
            continue
        if isinstance(step, ast.For):
            steps += step.body
            step = ast.Tuple([step.target, step.iter])
        for name in _changed_by(step):
            sources[name] |= _words_in(step)
    return dict(sources)


def sources_of(name: str, text: str, follows: Callable[[str], bool]) -> set[str]:
    """Other globals, and texts after a quote. It leaves out the sources of a global that `follows` refuses."""
    direct, found, waiting = _direct_sources(text), {name}, [name]
    for each in waiting:
        new = direct.get(each, set()) - found
        found |= new
        waiting += filter(follows, new)
    return found - {name}
