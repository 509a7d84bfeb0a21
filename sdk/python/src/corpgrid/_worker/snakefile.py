"""Starts Snakemake on a worker so that it runs the jobs that the client has resolved. Arguments: the job's folder, then Snakemake's.

Snakemake evaluates the Snakefile again, among other files and variables. This module replaces what it derives for a job.
"""

import functools
import inspect
import os
import pickle
import shlex
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from snakemake import cli, io, rules
from snakemake.dag import DAG
from snakemake.executors.local import Executor
from snakemake.shell import shell
from snakemake_interface_common.exceptions import WorkflowError

from .command import ORDER
from .rule_values import compared_parts, load, matches, mover, with_secrets

TOP = sys.argv.pop(1)
_order = pickle.loads(Path(TOP, ORDER).read_bytes())
_places = {client: os.path.join(TOP, place) for client, place in _order["places"].items()}
_places[_order["python"]] = sys.executable
_move, _move_back = mover(_places), mover({place: client for client, place in _places.items()})
_secrets = [value for name in _order["secrets"] if (value := os.environ.get(name))]


def _differs(rule: Any, what: str) -> Any:
    return WorkflowError(
        f"The rule {rule.name} did not run: {what} differs between your machine and the worker, which evaluates the Snakefile again. "
        "If it depends on an environment variable, declare that with envvars: or as a secret. If it depends on a list of files, "
        "sort the list. Otherwise add `localrule: True`."
    )


def _is_secret(value: Any) -> bool:
    return any(repr(secret)[1:-1] in repr(value) for secret in _secrets)


def _value(rule: Any, what: str, sent: Any, own: Callable[[], Any]) -> Any:
    """`sent` is a pickle, the fingerprint of a value that stays on the client, or None if only the worker can compute the value."""
    if sent is None:
        return own()
    if isinstance(sent, bytes):
        return with_secrets(load(sent, rule.run_func.__globals__, _move), own() if _secrets else None, _is_secret)
    if not matches(value := own(), sent, _is_secret, _move_back):
        raise _differs(rule, what)
    return value


def _named(kind: Any, items: list[Any], names: Any) -> Any:
    (result := kind(items))._take_names(names)
    return result


def _files(rule: Any, job: Any, field: str, kind: Any, own: Callable[[], Any]) -> Any:
    """Flags that hold objects, such as those of storage() and ensure(), come from the worker's file of the same name."""
    sent, names = job[field]
    known = {file.storage_object.query if file.is_storage else file: file for file in (own() if any(f is None for _, f in sent) else ())}

    def file_of(name: str, flags: dict[str, Any] | None) -> Any:
        if flags is not None:
            (annotated := io.AnnotatedString(_move(name))).flags = flags
            return io.IOFile(annotated, rule=rule)
        if (file := known.get(name) or known.get(_move(name))) is None:
            raise _differs(rule, f"the {field} {name}")
        return file

    return _named(kind, [file_of(*each) for each in sent], names)


def _adopt_code(rule: Any, job: Any) -> None:
    snakefile = rule.run_func.__globals__
    parts = compared_parts(rule, job["words"])
    for what, sent in job["compared"].items():
        _value(rule, what, sent, lambda: parts.get(what))  # noqa: B023
    for (module, name), sent in job["variables"].items():
        scope = vars(sys.modules[module]) if module else snakefile
        scope[name] = _value(rule, f"the variable {name}", sent, lambda: scope.get(name))  # noqa: B023
    own = shell._process_prefix, shell._process_suffix, rule.shellcmd
    shell._process_prefix, shell._process_suffix, command = _value(rule, "the shell command", job["shell"], lambda: own)
    if command != rule.shellcmd:
        # shell() reads the variables of its caller, so the function needs Snakemake's signature.
        body, made = f"shell({command!r}, bench_record=bench_record, bench_iteration=bench_iteration)", dict[str, Any]()
        exec(f"def run{inspect.signature(rule.run_func)}: {body}", snakefile, made)
        rule.shellcmd, rule.run_func = command, made["run"]


def _replaces(function: Callable[..., Any]) -> None:
    """Replaces the method of Snakemake's rules that has the function's name."""
    original = getattr(rules.Rule, function.__name__)

    def method(rule: Any, wildcards: Any, *args: Any, **kwargs: Any) -> Any:
        own = functools.cache(lambda: original(rule, wildcards, *args, **kwargs))
        job = _order["jobs"].get((rule.name, *sorted(wildcards.items())))
        return own() if job is None else function(rule, job, own)

    setattr(rules.Rule, function.__name__, method)


@_replaces
def expand_input(rule: Any, job: Any, own: Any) -> Any:
    _adopt_code(rule, job)
    files = _files(rule, job, "input", rules.InputFiles, lambda: own()[0])
    producers = {file: rule.workflow.get_rule(name) for file, name in job["producers"].items()}
    return files, {file: file for file in files}, producers, False


@_replaces
def expand_output(rule: Any, job: Any, own: Any) -> Any:
    files = _files(rule, job, "output", rules.OutputFiles, lambda: own()[0])
    return files, {file: file for file in files}


@_replaces
def expand_log(rule: Any, job: Any, own: Any) -> Any:
    return _files(rule, job, "log", rules.Log, own)


@_replaces
def expand_benchmark(rule: Any, job: Any, own: Any) -> Any:
    return next(iter(_files(rule, job, "benchmark", rules.Log, lambda: [own()])), None)


@_replaces
def expand_params(rule: Any, job: Any, own: Any) -> Any:
    sent, names = job["params"]
    labels = {start: name for name, (start, _) in names}
    values = [_value(rule, f"the parameter {labels.get(n, n)}", each, lambda: own()[0][n]) for n, each in enumerate(sent)]  # noqa: B023
    return _named(rules.Params, values, names), []


@_replaces
def expand_resources(_rule: Any, job: Any, own: Any) -> Any:
    return type(own())(fromdict={**dict(own().items()), **job["resources"]})


async def _accept_times(*_: Any) -> None:
    """The inputs have the times of the client's clock, so only the client can compare them with those of the outputs."""


DAG.check_output_mtime = _accept_times
# In a group, each `run:` block gets a further process.
_spawned = Executor.format_job_exec
Executor.format_job_exec = lambda *args: _spawned(*args).replace("-m snakemake", f"-m {__spec__.name} {shlex.quote(TOP)}", 1)
cli.main()
