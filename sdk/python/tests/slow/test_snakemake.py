"""The Snakemake plugin on a real grid: Snakemake's own tests for executors, and workflows that are compared with a local run."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import snakemake.common.tests

from corpgrid._connection import Connection


class TestSnakemakesOwnWorkflows(snakemake.common.tests.TestWorkflowsLocalStorageBase):
    __test__ = True

    def get_executor(self) -> str:
        return "corpgrid"

    def get_executor_settings(self) -> None:
        return None


def run(folder: Path, *flags: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-m", "snakemake", *flags], cwd=folder, capture_output=True, text=True, check=False)


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def files_of(folder: Path) -> dict[str, bytes]:
    files = {file.relative_to(folder).as_posix(): file for file in folder.rglob("*") if file.is_file()}
    return {name: file.read_bytes() for name, file in files.items() if "/." not in f"/{name}"}


WORKFLOW = r"""
configfile: "config.yaml"
NAMES = sorted(glob_wildcards("data/{name}.txt").name)

def parts(_):
    folder = checkpoints.split.get().output[0]
    return expand("upper/{part}", part=sorted(glob_wildcards(folder + "/{part}.part").part))

rule all:
    input: "report [1].txt"

rule size:
    input: "data/{name}.txt"
    output: temp("sizes/{name}")
    log: "logs/{name}.log"
    threads: 2
    resources: mem_mb=600
    shell: "wc -c < {input:q} > {output:q}; echo {threads} threads > {log:q}"

checkpoint split:
    input: expand("sizes/{name}", name=NAMES)
    output: directory("parts")
    script: "scripts/split.py"

rule upper:
    input: "parts/{part}.part"
    output: "upper/{part}"
    run: open(output[0], "w").write(open(input[0]).read().upper() + config["mark"] + ",".join(NAMES))

rule report:
    input: parts
    output: "report [1].txt"
    shell: "cat {input} > {output:q}; echo the report is written"
"""
SPLIT = """
import os
os.mkdir(snakemake.output[0])
for n, name in enumerate(snakemake.input):
    open(f"{snakemake.output[0]}/{n}.part", "w").write(name + open(name).read())
"""


def test_a_workflow_gives_the_files_of_a_local_run(tmp_path: Path) -> None:
    project = {"flow/Snakefile": WORKFLOW, "flow/scripts/split.py": SPLIT, "work/config.yaml": "mark: '!'"}
    write(tmp_path / "local", {**project, "work/data/small one.txt": "abc", "work/data/large.txt": "x" * 70_000_000})
    shutil.copytree(tmp_path / "local", tmp_path / "grid")
    flags = ["-s", "flow/Snakefile", "--directory", "work", "--cores", "2"]
    assert run(tmp_path / "local", *flags).returncode == 0
    result = run(tmp_path / "grid", *flags, "--executor", "corpgrid", "--jobs", "4")
    assert (result.returncode, result.stdout) == (0, "the report is written\n"), result.stderr
    assert files_of(tmp_path / "grid") == files_of(tmp_path / "local")
    # Snakemake's solver is a program in a pure package, which makes it unreadable if it arrives without its permission.
    assert "could not be watched" not in result.stderr
    assert "Nothing to be done" in run(tmp_path / "grid", *flags).stderr
    with Connection() as connection:
        job = next(each for each in connection.request("GET", "/api/jobs") if each["name"] == "snakemake size")
        spec = connection.request("GET", f"/api/jobs/{job['id']}/spec")
    assert (spec["resources"]["cores"], spec["limits"]["memoryMiB"]) == (2, 573 + 512)


def test_a_failed_rule_returns_its_log_and_no_output(tmp_path: Path) -> None:
    rule = 'rule a:\n  output: "out"\n  log: "a.log"\n  shell: "touch {output}; echo why > {log}; echo $((6 * 7)) problems >&2; exit 3"'
    write(tmp_path, {"Snakefile": rule})
    result = run(tmp_path, "--executor", "corpgrid", "--jobs", "1")
    assert (result.returncode, "42 problems" in result.stderr) == (1, True), result.stderr
    assert "the program ended with exit code 1" in result.stderr
    assert files_of(tmp_path) == {"Snakefile": rule.encode(), "a.log": b"why\n"}


MOVED = """
configfile: "config.yaml"
workdir: config["folder"]

rule history:
    input: "new", "empty"
    output: update("history")
    shell: "cat {input} >> {output}"

rule new:
    output: protected("new")
    conda: "env.yaml"
    shell: "echo {config[word]} > {output}; touch forgotten"

rule empty:
    output: temp("empty")
    conda: "ignored-without-sdm"
    shell: "touch {output}"
"""


def test_workdir_and_update_lose_no_data_and_undeclared_files_return(tmp_path: Path) -> None:
    write(tmp_path, {"Snakefile": MOVED, "config.yaml": "folder: out", "more.yaml": "word: new", "out/history": "old\n"})
    write(tmp_path, {"env.yaml": "dependencies: []"})
    flags = ["--executor", "corpgrid", "--jobs", "2", "--forceall", "--configfile", "more.yaml"]
    result = run(tmp_path, *flags)
    assert result.returncode == 0, result.stderr
    assert files_of(tmp_path / "out") == {"history": b"old\nnew\n", "new": b"new\n", "forgotten": b""}
    assert (tmp_path / "out/new").stat().st_mode & 0o222 == 0


def on_grid_as_locally(folder: Path, *flags: str) -> str:
    """Runs twice in one folder, so that paths, times and the order of listings are equal. Returns the stderr of the grid's run."""
    local = run(folder, "--cores", "2")
    assert local.returncode == 0, local.stderr
    expected = files_of(folder / "out")
    shutil.rmtree(folder / "out")
    result = run(folder, "--executor", "corpgrid", "--jobs", "4", *flags)
    assert result.returncode == 0, result.stderr
    assert files_of(folder / "out") == expected
    return result.stderr


# A worker gets no variable of a scheduler.
RESOLVED = r"""
import enum, os, helpers
LEVEL = os.environ.get("SLURM_LEVEL", "0")
# The worker lists the samples in another order, as it does on another file system.
FOUND = glob_wildcards("data/{name}.txt")
FOUND.name.sort(reverse=LEVEL != "0")
NAMES, UNIQUE = FOUND.name, set(FOUND.name)
config["level"] = LEVEL
shell.prefix(f"set -eu; PREFIXED={LEVEL}; ")
class Mode(enum.Enum):
    LOW, HIGH = "0", "30"
MODE = Mode(LEVEL)
def header():
    return " ".join(FOUND.name)

rule all:
    input: expand("out/{name}", name=["pasted", "absolute", "second", "script"])

rule paste:
    input: columns=expand("data/{name}.txt", name=NAMES), unique=expand("data/{name}.txt", name=UNIQUE)
    output: ensure("out/pasted", non_empty=True), touch("out/flag"), parts=expand("out/part-{name}", name=NAMES)
    log: f"out/{LEVEL}.log"
    benchmark: f"benchmarks/{LEVEL}"
    params: LEVEL, late=lambda _, threads: threads * int(LEVEL)
    resources: level=int(LEVEL)
    shell:
        "(paste {input.columns}; stat -c %Y {input.columns}; echo {NAMES} {params} {resources.level} $PREFIXED) > {output[0]};"
        "test \"$(paste -d' ' {input.unique})\" = '{UNIQUE}'; n=0; for f in {output.parts}; do echo $((n += 1)) > $f; done;"
        "echo " + os.environ.get("SLURM_LEVEL", "0") + " > {log}"

rule absolute:
    input: expand("RAW/{name}", name=glob_wildcards("RAW/{name}").name), os.path.abspath("data/a.txt"), workflow.source_path("data/b.txt")
    output: "out/absolute"
    params: Path(workflow.basedir) / "data/c.txt", workflow.source_path("data/d.txt")
    shell: "cat {input} {params} {workflow.basedir}/data/e.txt > {output}; (pwd; echo {params[0]} {input[0]}) >> {output}"

rule first:
    output: temp("out/first")
    group: "pair"
    run: Path(output[0]).write_text(f"{header()} {helpers.level()} {MODE is Mode.HIGH}")

rule second:
    input: rules.first.output
    output: "out/second"
    params: text=lambda _, input: Path(input[0]).read_text() + LEVEL, level=LEVEL
    group: "pair"
    shell: "echo {params.text} {params.level} > {output}"

rule script:
    output: "out/script"
    params: names=NAMES
    script: "script.py"
"""


def test_the_worker_runs_the_job_that_the_client_resolved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SLURM_LEVEL", "30")
    write(tmp_path, {"raw/1": "one", "raw/2": "two", **{f"flow/data/{name}.txt": name for name in "abcdef"}})
    os.utime(tmp_path / "flow/data/a.txt", (1e9, 1e9))
    code = {
        "Snakefile": RESOLVED.replace("RAW", str(tmp_path / "raw")),
        "helpers.py": "import os\nLEVEL = os.getenv('SLURM_LEVEL')\ndef level():\n    return LEVEL",
        "script.py": "open(snakemake.output[0], 'w').write(str([snakemake.params.names, snakemake.config]))",
    }
    write(tmp_path / "flow", code)
    assert "absolute paths" not in on_grid_as_locally(tmp_path / "flow")


DIFFERENT = """
import os
LEVEL = os.environ.get("SLURM_LEVEL", "0")
rule secret:
    output: "secret"
    params: password="x" + LEVEL
    shell: "touch {output}"
rule equal:
    output: "equal"
    params: password="x"
    shell: "echo {params} ${{RATE:-0}} > {output}"
rule hidden:
    output: "hidden"
    shell: "cat .hidden > {output} || true"
rule token:
    output: "token"
    shell: "echo ${{API_TOKEN:-}} > {output}"
rule overwrite:
    output: "overwrite"
    shell: "echo new > notes; touch {output}"
if LEVEL == "0":
    rule code:
        output: "code"
        run: shell("echo low > code")
else:
    rule code:
        output: "code"
        run: shell("echo high > code")
"""


def test_what_cannot_be_sent_or_returned_fails_its_rule(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"SLURM_LEVEL": "30", "RATE": "5", "API_TOKEN": "hunter2222"}.items():
        monkeypatch.setenv(name, value)
    write(tmp_path, {"Snakefile": DIFFERENT, ".hidden": "text", "notes": "old"})
    flags = ["--executor", "corpgrid", "--jobs", "3", "--keep-going"]
    result = run(tmp_path, "secret", "equal", "code", "hidden", "overwrite", *flags)
    assert (result.returncode, files_of(tmp_path)) == (1, {"Snakefile": DIFFERENT.encode(), "notes": b"old", "equal": b"x 5\n"}), (
        result.stderr
    )
    for text in ("the parameter password differs", "the code differs", "hidden looked for '.hidden'", "notes is no declared output"):
        assert text in result.stderr
    assert "it names $API_TOKEN" in run(tmp_path, "token", *flags).stderr


PRIVATE = r"""
rule fallback:
    output: "fallback"
    run:
        try:
            import native
        except ImportError:
            shell("touch {output}")
rule binary:
    output: "binary"
    shell: "printf '\\0%s' $PWD/notes > {output}"
rule unrelated:
    output: "unrelated"
    shell: "touch {output}"
"""


def test_a_rule_fails_without_a_private_package_or_with_a_workers_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    info = {"METADATA": "Name: native\nVersion: 1+acme", "WHEEL": "Tag: py3-none-linux_x86_64", "RECORD": "native/fast.so,,1"}
    write(tmp_path / "site-packages", {"native/fast.so": "", **{f"native-1+acme.dist-info/{name}": text for name, text in info.items()}})
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site-packages"), prepend=os.pathsep)
    write(tmp_path / "flow", {"Snakefile": PRIVATE, "notes": ""})
    result = run(tmp_path / "flow", "fallback", "binary", "unrelated", "--executor", "corpgrid", "--jobs", "3", "--keep-going")
    assert files_of(tmp_path / "flow").keys() == {"Snakefile", "notes", "unrelated"}, result.stderr
    for text in ("gone on without the module native", "binary contains the worker's path"):
        assert text in result.stderr


UNDECLARED = """
import os
rule summary:
    input: "out/scan"
    output: "out/summary"
    shell: "cat o''ut/logs/* > {output}"

rule scan:
    output: "out/scan"
    log: "out/logs/scan"
    params: folder="ref", option="yes" if os.path.exists("ref/9") else "no"
    shell: "grep -rl hit {params.folder} | sort | xargs stat -c '%n %Y' > {output}; echo {params.option} > {log}"
"""


@pytest.mark.parametrize("size", [10, 10_000_000])
def test_an_undeclared_file_is_there(tmp_path: Path, size: int) -> None:
    write(tmp_path, {"Snakefile": UNDECLARED, **{f"ref/{n}": "hit".ljust(size) for n in range(10)}})
    assert "worker" not in on_grid_as_locally(tmp_path)


CONFLICTING = """
rule linked:
    output: "linked"
    shell: "cat s''amples/*/c > {output}"
rule part:
    output: "part-{n}"
    shell: "echo {wildcards.n} >> summary; touch {output}"
rule large:
    output: "done"
    shell: "echo new > l''arge; touch {output}"
"""


def test_no_undeclared_file_is_left_out_or_overwritten_silently(tmp_path: Path) -> None:
    write(tmp_path, {"flow/Snakefile": CONFLICTING, "flow/samples/a/c": "a", "elsewhere/c": "b", "flow/large": ""})
    (tmp_path / "flow/samples/b").symlink_to(tmp_path / "elsewhere")
    os.truncate(tmp_path / "flow/large", 2**27)
    result = run(tmp_path / "flow", "linked", "part-1", "part-2", "done", "--executor", "corpgrid", "--jobs", "4", "--keep-going")
    assert result.returncode == 1
    for text in ("looked for 'samples/b/c'", "summary is no declared output, and was written meanwhile", "large is no declared output"):
        assert text in result.stderr


def test_an_undeclared_file_above_all_limits_is_listed_and_cannot_be_read(tmp_path: Path) -> None:
    rules = 'rule a:\n  output: "out"\n  shell: "find ref -type f | sort > out"\n'
    rules += 'rule b:\n  output: "b"\n  shell: "head -c1 ref/large > b || true"'
    write(tmp_path, {"Snakefile": rules, "ref/large": "", "ref/small": ""})
    os.truncate(tmp_path / "ref/large", 2**30 + 1)
    result = run(tmp_path, "a", "b", "--executor", "corpgrid", "--jobs", "2", "--keep-going")
    assert (result.returncode, "b looked for 'ref/large'" in result.stderr) == (1, True), result.stderr
    assert ((tmp_path / "out").read_text(), (tmp_path / "b").exists()) == ("ref/large\nref/small\n", False)
