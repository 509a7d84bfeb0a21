"""Describes a job as Snakemake has resolved it on the client, for corpgrid/_worker/snakefile.py."""

import contextlib
import inspect
import re
from typing import Any

from snakemake.shell import shell

from corpgrid._program.secrets import holds_secret
from corpgrid._worker.rule_values import OrderedSet, compared_parts, dump, fingerprint, fingerprints, used_by


def resolve(job: Any, *, root: str, threads: int, has_inputs: bool, secrets: list[str]) -> tuple[dict[str, Any], set[str]]:
    """The description, and the texts in which the job may name files and variables. `secrets` are values that must not be sent.

    A later job of a group has no inputs yet, so the worker calls the functions among its parameters.
    """
    rule = job.rule

    def is_late(param: Any) -> bool:
        return callable(param) and (not has_inputs or bool({"threads", "resources"} & inspect.signature(param).parameters.keys()))

    variables, texts = used_by(rule, [rule.run_func, *filter(is_late, rule.params)], root)
    words = set(re.findall(r"\w+", " ".join(texts)))

    def pack(name: str, value: Any) -> Any:
        # A local shell command sees a set in the order in which expand() saw it.
        ordered = OrderedSet(list(value)) if rule.shellcmd and type(value) is set else value
        with contextlib.suppress(Exception):
            # Most entries of a variable such as `config` are for other rules.
            data = dump(ordered, rule.run_func.__globals__, set() if name == "config" else texts)
            if not holds_secret(name, data) and not any(secret.encode() in data for secret in secrets):
                return data
        return fingerprints(value)

    labels = {start: name for name, (start, _) in rule.params._get_names()}
    params = job.params if has_inputs else rule.expand_params(job.wildcards_dict, job.input, job.output, job, omit_callable=True)[0]
    values = iter(params)
    sent = [
        None if is_late(param) else pack(labels.get(n, ""), params[n] if has_inputs else next(values))
        for n, param in enumerate(rule.params)
    ]
    resources = {name: value for name, value in job.resources.items() if has_inputs and type(value) in (int, float, str)}
    described = {
        "input": _files(job.input),
        "output": _files(job.output),
        "log": _files(job.log),
        "benchmark": ([_file(job.benchmark)] if job.benchmark else [], []),
        "producers": {file and str(file): producer.name for file, producer in job.dependencies.items()},
        "params": (sent, list(rule.params._get_names())),
        "resources": {**resources, "_cores": min(job.threads, threads)},
        "shell": pack("", (shell._process_prefix, shell._process_suffix, rule.shellcmd)),
        "variables": {key: pack(key[1], value) for key, value in variables.items()},
        "compared": {what: fingerprint(value) for what, value in compared_parts(rule, words).items()},
        "words": words,
    }
    if has_inputs and rule.shellcmd:
        with contextlib.suppress(Exception):  # The worker reports a template that cannot be filled.
            texts = texts - {rule.shellcmd} | {job.shellcmd}
    if rule.script:
        with (
            contextlib.suppress(Exception),
            rule.workflow.sourcecache.open(rule.basedir.join(job.format_wildcards(str(rule.script)))) as file,
        ):
            texts.update(re.findall(r"""environ|getenv|\$\{?\w+|(?<=["'])[^"'\s]+(?=["'])""", file.read()))
    return described, texts | {value for key, value in variables.get(("", "config"), {}).items() if key in texts and type(value) is str}


def _files(files: Any) -> Any:
    return list(map(_file, files)), list(files._get_names())


def _file(file: Any) -> tuple[str, dict[str, Any] | None]:
    flags = {name: value for name, value in file.flags.items() if name in ("storage_object", "ensure") or type(value) in (bool, int, str)}
    flags.pop("sourcecache_entry", None)
    return str(file.storage_object.query if file.is_storage else file), None if file.is_storage or "ensure" in flags else flags
