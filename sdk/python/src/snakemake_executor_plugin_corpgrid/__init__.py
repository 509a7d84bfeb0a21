"""`snakemake --executor corpgrid` (docs/jobs/workflows.md). Snakemake finds this package by its name, and imports it at every start."""

import json
import math
import os
import re
import shlex
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any, Optional

import yaml
from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.executors.base import SubmittedJobInfo
from snakemake_interface_executor_plugins.executors.remote import RemoteExecutor
from snakemake_interface_executor_plugins.settings import CommonSettings, ExecutorSettingsBase

_SNAKEMAKE_MIB = 512
"""Each job starts Snakemake again."""


# Snakemake reads these annotations, and knows only `Optional`.
@dataclass
class ExecutorSettings(ExecutorSettingsBase):
    conda: Optional[str] = field(default=None, metadata={"help": "conda packages for all rules, separated by spaces"})  # noqa: UP045
    pip: Optional[str] = field(default=None, metadata={"help": "pip packages or requirements files for all rules"})  # noqa: UP045
    job: Optional[str] = field(default=None, metadata={"help": "further fields of the job spec, as a JSON object"})  # noqa: UP045


common_settings = CommonSettings(
    non_local_exec=True,
    implies_no_shared_fs=True,
    job_deploy_sources=False,
    can_transfer_local_files=True,
    pass_envvar_declarations_to_cmd=False,
    auto_deploy_default_storage_provider=False,
)


class Executor(RemoteExecutor):
    def __post_init__(self) -> None:
        from corpgrid._workflow import Workflow  # Its import hook is not for runs with other executors.

        self.next_seconds_between_status_checks = 1
        try:
            self._methods = {method.name for method in self.workflow.deployment_settings.deployment_method}
            if self._methods - {"CONDA"}:
                raise ValueError("the grid runs no containers or environment modules for Snakemake; use conda: or --corpgrid-conda")
            self._settings = self.executor_settings or ExecutorSettings()
            self._fields = dict(json.loads(self._settings.job or "{}"))
            # Snakemake keeps an update() output through a failure only if its rule runs here.
            updating = [rule for rule in self.workflow.rules if any("update" in file.flags for file in rule.output)]
            if grouped := [rule.name for rule in updating if rule.group]:
                raise ValueError(f"the rule {grouped[0]} has an update() output, so it must run on this machine; take it out of its group")
            self.workflow.localrules(*(rule.name for rule in updating))
            # Before a relative `workdir:`, the Snakefile reads files from the folder in which Snakemake was started.
            moved = self.workflow._workdir_handler
            self._start = os.path.relpath(self.workflow.workdir_init) if moved and not moved.workdir.is_absolute() else None
            self._grid = Workflow(
                folders=[".", self._start or ".", os.path.dirname(self.snakefile)],
                files=[file for job in self.dag.jobs for file in _local([*job.input, *job.products()])],
                made=[file for job in self.dag.needrun_jobs() for file in _local(job.products())],
                say=self.logger.warning,
            )
        except Exception as error:
            self.shutdown()
            raise WorkflowError(error) from error

    def run_jobs(self, jobs: list[Any]) -> None:
        try:
            self._grid.list_files()
        except ValueError as error:
            raise WorkflowError(error) from error
        super().run_jobs(jobs)

    def run_job(self, job: Any) -> None:
        members = list(job.jobs) if job.is_group() else [job]
        amounts = {name: value for name, value in job.resources.items() if isinstance(value, int | float)}
        # As on one machine, a rule gets no more threads than there are cores.
        threads = max(1, min(job.threads, self._grid.most_cores or job.threads))
        disk = math.ceil(amounts.get("disk_mib", 0))
        fields = {
            "name": f"snakemake {job.name}"[:100],
            "resources": {"cores": threads, "gpu": {"count": amounts["gpu"]} if amounts.get("gpu") else None},
            "limits": {
                "memoryMiB": math.ceil(amounts["mem_mib"]) + _SNAKEMAKE_MIB if "mem_mib" in amounts else None,
                "timeoutSeconds": math.ceil(60 * amounts["runtime"]) + 60 if "runtime" in amounts else None,
                **({"scratchMiB": 2 * disk, "outputMiB": min(disk, 2**20)} if disk > 4096 else {}),
            },
        }
        # The grid's environment replaces those that Snakemake would create.
        command = re.sub(r" --deployment-method '?conda'?", "", self.format_job_exec(job)) + f" --cores {threads}"
        command = command.replace("-m snakemake", '-m corpgrid._worker.snakefile "$1"', 1)
        if self._start is None:
            command += " --directory ."
        else:
            configs = [os.path.relpath(file, self._start) for file in self.workflow.overwrite_configfiles]
            paths = ["--snakefile", os.path.relpath(self.snakefile, self._start), *(configs and ["--configfiles", *configs])]
            command = f"cd {shlex.quote(self._start)} && {command} {shlex.join(paths)}"
        try:
            started = self._grid.start(self._command(job, members, command, threads), self._packages(members), [fields, self._fields])
        except Exception as error:
            raise WorkflowError(f"cannot submit the rule {job.name}", error) from error
        self.report_job_submission(SubmittedJobInfo(job, external_jobid=started))

    def _command(self, job: Any, members: list[Any], line: str, threads: int) -> Any:
        from corpgrid._program.process import variables
        from corpgrid._workflow import Command

        from .resolved import resolve

        products = [file for each in members for file in each.products()]
        secrets, env, title = list(self._fields.get("secrets", ())), dict(self.envvars()), f"The rule {job.name}"
        values = [value for name in secrets if (value := os.environ.get(name))]
        jobs, texts = {}, set[str]()
        for each in members:
            has_inputs = set(products).isdisjoint(each.input)
            described, words = resolve(each, root=str(self._grid.root), threads=threads, has_inputs=has_inputs, secrets=values)
            jobs[(each.rule.name, *sorted((name, str(value)) for name, value in each.wildcards_dict.items()))] = described
            texts |= words
        read = {*re.findall(r"\$\{*(\w+)", " ".join(texts)), *(texts if texts & {"environ", "getenv"} else ())}
        own = variables({*env, *secrets, *self._fields.get("env", ()), "PATH"})
        if withheld := sorted(name for name in read if own.get(name) is True):
            raise ValueError(f"it names ${withheld[0]}, which looks secret; make that a secret of the job, or declare it with envvars:")
        env |= {name: value for name, value in own.items() if isinstance(value, str) and name != "PATH"}
        # A `run:` block may read the outputs of checkpoints, and a parameter may be the result of workflow.source_path().
        decided = [file for each in self.dag.jobs if each.is_checkpoint and each not in members for file in each.output]
        caches = str(self.workflow.sourcecache.cache_path), str(self.workflow.sourcecache.runtime_cache_path)
        sources = [word for text in texts for word in (text, *text.split()) if word.startswith(caches)]
        order = {"env": env, "jobs": jobs, "secrets": secrets, "python": sys.executable}
        return Command(title, line, _local([*job.input, *decided, *sources]), _local(products), texts, order)

    def _packages(self, members: list[Any]) -> tuple[list[str], list[str]]:
        conda, pip = shlex.split(self._settings.conda or ""), shlex.split(self._settings.pip or "")
        for spec in (each.conda_env_spec for each in members):
            if hasattr(spec, "file"):
                with self.workflow.sourcecache.open(spec.file) as file:
                    for package in yaml.safe_load(file)["dependencies"]:
                        (pip if isinstance(package, dict) else conda).extend(package["pip"] if isinstance(package, dict) else [package])
            elif spec and self._methods:
                raise ValueError("its conda environment exists only on this machine; name a YAML file in conda:")
        return conda, pip

    async def check_active_jobs(self, active_jobs: list[Any]) -> AsyncIterator[Any]:
        for each in active_jobs:
            ending = self._grid.finish(each.external_jobid)
            if ending is None:
                yield each
                continue
            sys.stdout.write(ending.stdout)
            if ending.failure is None:
                for member in each.job.jobs if each.job.is_group() else [each.job]:
                    self.dag.handle_protected(member)
                self.report_job_success(each)
            else:
                self.report_job_error(each, msg=f"{ending.stderr}\n{ending.failure}\n")

    def cancel_jobs(self, active_jobs: list[Any]) -> None:
        """That list lacks the jobs that are being checked."""
        self._grid.cancel()


def _local(files: list[Any]) -> list[str]:
    """A job fetches and stores the files of a storage provider itself."""
    return [str(file) for file in files if not getattr(file, "is_storage", False)]
