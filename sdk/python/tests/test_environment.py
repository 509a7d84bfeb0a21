"""What the workers get of an installation. Each test writes one, and plans in a Python that sees nothing else."""

import ast
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import cloudpickle
import packaging
import pytest

import corpgrid
from corpgrid import NotReproducibleError
from corpgrid._environment import make_plan
from corpgrid._environment.active import describe_active

PYTHON = f"python=3.{sys.version_info.minor}"
MANYLINUX = "manylinux_2_17_x86_64"
PLAN = """
import json, sys
from corpgrid._environment import make_plan
{before}
try:
    plan = make_plan({pip!r}, {conda!r}, *{more!r})
    print(json.dumps({{**vars(plan), "package_files": list(plan.package_files), "own_files": sorted(plan.own_files)}}, default=str))
except Exception as error:
    print(json.dumps({{"error": repr(error)}}))
"""


class Client:
    def __init__(self, root: Path, tools: Path) -> None:
        self.root, self.site, self.project = root, root / "env/lib/site-packages", root / "project"
        self.project.mkdir()
        shutil.copytree(tools, self.site)
        self.env = {"PYTHONPATH": f"{self.site}:{Path(__file__).parents[1] / 'src'}", "HOME": str(root), "PATH": "/usr/bin:/bin"}
        for name in ("cloudpickle", "packaging"):
            self.install(name, files=[f"{name}/__init__.py"])

    def write(self, files: dict[str, str], folder: Path | None = None) -> None:
        for name, text in files.items():
            file = (folder or self.project) / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)

    def install(self, name: str, *headers: str, tag: str = "any", size: int = 1, files: list[str] | None = None, **more: Any) -> None:
        version = more.get("version", "1.0")
        files = [f"{name}/__init__.py", *([] if tag == "any" else [f"{name}/fast.so"])] if files is None else files
        home = [] if more.get("homeless") else ["Home-page: https://example.org"]
        info = {
            "METADATA": "\n".join([f"Name: {name}", f"Version: {version}", *home, *headers]),
            "WHEEL": f"Tag: py3-none-{tag}",
            "RECORD": "".join(f"{file},,{size}\n" for file in files),
            **({"direct_url.json": json.dumps(more["direct"])} if "direct" in more else {}),
        }
        self.write(info, self.site / f"{name}-{version}.dist-info")
        self.write({file: "" for file in files if not (self.site / file).exists()}, self.site)

    def plan(
        self,
        source: str = "",
        pip: tuple[str, ...] = (),
        conda: tuple[str, ...] = (),
        before: str = "",
        script: bool = True,
        more: tuple[Any, ...] = (),
    ) -> Any:
        code = source + PLAN.format(pip=list(pip), conda=list(conda), before=before, more=more)
        self.write({"main.py": code} if script else {})
        command = [sys.executable, "-S", *(["main.py"] if script else ["-c", code])]
        plan = json.loads(subprocess.run(command, cwd=self.project, env=self.env, stdout=subprocess.PIPE, check=True).stdout)
        plan["copied"] = {path.split("/")[0] for path in plan.get("package_files", []) if "-info/" not in path} - {
            "cloudpickle",
            "packaging",
        }
        return plan


@pytest.fixture(scope="module")
def tools(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("tools")
    for module in (cloudpickle, packaging):
        shutil.copytree(Path(str(module.__file__)).parent, folder / module.__name__)
    return folder


@pytest.fixture
def client(tmp_path: Path, tools: Path) -> Client:
    return Client(tmp_path, tools)


def test_pure_packages_travel_as_files_and_native_ones_are_built_with_their_dependencies(client: Client) -> None:
    client.install("pure")
    client.install("native", "Requires-Dist: helper>=1", 'Requires-Dist: unused; extra == "all"', tag=MANYLINUX, version="2.5")
    client.install("helper")
    plan = client.plan("import pure, native")
    assert plan["request"] == {"conda": [PYTHON], "pip": ["helper==1.0", "native==2.5"]}
    assert (plan["copied"], plan["absent"], plan["own_files"]) == ({"pure", "corpgrid"}, {}, [])
    assert client.plan()["request"] == plan["request"], "the programs of a small installation share one build"


def test_the_first_build_leaves_out_what_only_an_import_can_reach(client: Client) -> None:
    client.install("used", "Requires-Dist: helper", tag=MANYLINUX)
    for name in ("helper", "mentioned", "unused"):
        client.install(name, tag=MANYLINUX)
    for name, file in {"command": "../../bin/command", "hook": "hook.pth", "shared": "helper/more.so"}.items():
        client.install(name, tag=MANYLINUX, files=[f"{name}/fast.so", file])
    plan = client.plan("import used\nname = 'mentioned'", more=((), (), False, (), True))
    assert plan["request"]["pip"] == [f"{name}==1.0" for name in ("command", "helper", "hook", "mentioned", "shared", "used")]
    assert (plan["stubs"], plan["copied"]) == (["unused"], {"corpgrid"})
    assert "unused-1.0.dist-info/METADATA" in plan["package_files"]
    whole = {*plan["request"]["pip"], "unused==1.0"}
    assert client.plan("import used", more=((), [whole - {"unused==1.0"}, whole], False, (), True))["stubs"] == [], "it is built already"
    assert client.plan("import used, subprocess", more=((), (), False, (), True))["stubs"] == []


def test_a_large_installation_sends_what_the_program_uses(client: Client) -> None:
    for name in ("lazy", "unused", "mentioned", "by_library"):
        client.install(name, tag=MANYLINUX, size=100 * 2**20)
    client.install("big_pure", size=100 * 2**20)
    client.install("small")
    plan = client.plan("def f():\n    import lazy\nname = 'mentioned'\n__import__('by_' + 'library'.lower())")
    assert plan["request"]["pip"] == ["by-library==1.0", "lazy==1.0", "mentioned==1.0"]
    assert (plan["copied"], plan["can_send"]) == ({"small", "corpgrid"}, {"unused": True, "big_pure": True})
    later = client.plan(more=((), (), False, (), False, ["big_pure", "unused"]))
    assert ("big_pure" in later["copied"], "unused==1.0" in later["request"]["pip"]) == (True, True)
    assert 'pip=["unused==1.0"]' in plan["absent"]["unused"]


@pytest.mark.parametrize(
    "origin",
    [
        {"direct": {"url": "file:///src", "dir_info": {}}},
        {"direct": {"url": "https://ann:hunter2@git.example/x", "vcs_info": {}}},
        {"direct": {"url": "https://files.example/x.whl", "archive_info": {}}},
        {"version": "1.0+corp"},
    ],
)
def test_a_private_package_is_never_looked_up_even_as_a_dependency(client: Client, origin: dict[str, Any]) -> None:
    client.install("numpy", tag=MANYLINUX, **origin)
    client.install("forked", **origin)
    client.install("public", "Requires-Dist: forked", "Requires-Dist: numpy", tag=MANYLINUX)
    plan = client.plan("import public")
    assert plan["request"]["pip"] == ["public==1.0"]
    assert plan["request"]["pipOverrides"] == ['forked; sys_platform == "never"', 'numpy; sys_platform == "never"']
    assert plan["copied"] == {"forked", "corpgrid"}
    assert plan["can_send"] == {"numpy": False}
    assert "hunter2" not in json.dumps(plan, default=list)
    assert not any("direct_url" in path for path in plan["package_files"])


@pytest.mark.parametrize(
    ("settings", "package", "reason"),
    [
        ({}, {"tag": "linux_x86_64"}, "compiled for this machine"),
        ({}, {"homeless": True}, "no home page"),
        ({".config/pip/pip.conf": "[global]\nextra-index-url =\n  https://ann:hunter2@corp.example/simple\n"}, {}, "pip.conf"),
        ({"project/pyproject.toml": '[[tool.uv.index]]\nname = "corp"\nurl = "https://corp.example"\n'}, {}, "pyproject.toml"),
        ({"project/requirements.txt": "-f wheels\ninhouse\n", "project/wheels/inhouse-1.0-py3.whl": ""}, {}, "the folder"),
    ],
)
def test_a_native_package_of_unknown_origin_is_named(
    client: Client, settings: dict[str, str], package: dict[str, Any], reason: str
) -> None:
    client.write(settings, client.root)
    client.install("inhouse", **{"tag": MANYLINUX, **package})
    client.install("numpy", tag=MANYLINUX)
    plan = client.plan("import inhouse, numpy")
    assert plan["request"]["pip"] == ["numpy==1.0"]
    assert reason in plan["absent"]["inhouse"]
    assert "hunter2" not in plan["absent"]["inhouse"]


def test_settings_that_name_only_pypi_raise_no_doubt(client: Client) -> None:
    client.write({"uv.lock": 'source = { registry = "https://pypi.org/simple" }\n', "requirements.txt": "# -i https://old.example\n"})
    client.install("native", tag=MANYLINUX)
    assert client.plan("import native")["request"]["pip"] == ["native==1.0"]


def test_conflicting_versions_are_reproduced_as_they_are(client: Client) -> None:
    client.install("old", "Requires-Dist: numpy<2", tag=MANYLINUX)
    client.install("numpy", tag=MANYLINUX, version="2.1")
    assert client.plan("import old")["request"]["pipOverrides"] == ["numpy==2.1"]


def test_packages_of_another_system_stay_behind(client: Client) -> None:
    client.install("tool", 'Requires-Dist: pywin32; sys_platform == "win32"', 'Requires-Dist: jeepney>=1; sys_platform == "linux"')
    for name in ("pywin32", "pywinpty", "numpy", "rare"):
        client.install(name, tag="win_amd64")
    windows = """
import packaging.markers as markers
sys.platform, real = "win32", markers.default_environment()
markers.default_environment = lambda: {**real, "sys_platform": "win32"}"""
    plan = client.plan("import tool\ndef f():\n    import pywinpty", before=windows)
    assert plan["request"]["pip"] == ["jeepney>=1", "numpy==1.0"]
    assert "it does not exist for Linux" in plan["absent"]["pywinpty"]
    assert "pywinpty" not in plan["can_send"]


def test_a_request_for_several_systems_keeps_the_markers_of_dependencies(client: Client) -> None:
    client.install("tool", 'Requires-Dist: colorama; sys_platform == "win32"')
    client.install("torch", 'Requires-Dist: nvidia-cudnn; platform_system == "Linux"', tag=MANYLINUX)
    client.install("nvidia-cudnn", files=["nvidia/__init__.py", "nvidia/dnn.so"], tag=MANYLINUX)
    client.install("uvloop", tag=MANYLINUX)
    client.write({"torch/__init__.py": "__import__('nvi' + 'dia')"}, client.site)
    assert client.plan("import tool, torch")["request"]["pip"] == ["nvidia-cudnn==1.0", "torch==1.0", "uvloop==1.0"]
    plan = client.plan("import tool, torch", more=((), (), False, ("linux", "win32")))
    assert plan["request"]["pip"] == ['colorama; sys_platform == "win32"', "torch==1.0"]


def test_conda_packages_come_from_conda(client: Client) -> None:
    channels = {
        "torch": "https://repo.anaconda.com/pkgs/main",
        "pysam": "https://conda.anaconda.org/bioconda",
        "own": "https://corp.example/c",
    }
    for name, channel in channels.items():
        client.install(name, tag="macosx_11_0_arm64", direct={"url": "file:///build/work", "dir_info": {}})
        record = {"name": name.replace("torch", "pytorch"), "version": "1.0", "url": f"{channel}/osx-arm64/x.conda", "depends": ["python"]}
        client.write(
            {f"env/conda-meta/{name}.json": json.dumps({**record, "files": [f"lib/site-packages/{name}-1.0.dist-info/RECORD"]})},
            client.root,
        )
    plan = client.plan("import torch, pysam, own", before=f"sys.prefix = {str(client.root / 'env')!r}")
    assert plan["request"] == {"conda": [PYTHON, "bioconda::pysam==1.0", "pytorch==1.0"]}
    assert "it has compiled code, and it is from a private conda channel" in plan["absent"]["own"]


def test_given_packages_replace_installed_ones(client: Client) -> None:
    for name in ("replaced", "used", "spare", "asked"):
        client.install(name)
    client.install("rare", tag="linux_x86_64")
    plan = client.plan("import replaced, used", pip=("Replaced==2", "rare", "asked", "corpgrid"), conda=("ffmpeg",))
    assert (plan["request"]["conda"], plan["request"]["pip"]) == ([PYTHON, "ffmpeg"], ["Replaced==2", "rare==1.0"])
    assert "used==1.0" in plan["request"]["pipConstraints"]
    assert plan["request"]["pipOverrides"] == ['corpgrid; sys_platform == "never"']
    assert plan["copied"] == {"used", "asked", "corpgrid"}


def test_own_modules_and_package_data_travel_without_environments_or_secrets(client: Client) -> None:
    modules = {"app/__init__.py": "from . import _version", "app/_version.py": "", "app/plugin.py": "", "lazy.py": "import space.part"}
    modules |= {"space/part.py": "", "named.py": "", "check_passwords.py": "def check(): pass"}
    modules |= {"app/tables/data.csv": ""}
    others = ["app/.hidden", "app/ignored.csv", "app/keys/server.pem", "app/credentials.json", "beside.csv", "space/data.csv"]
    others += ["space/other.py", "app/credentials.py", "app/private.py", "api_keys.py", "unrelated.py", ".env", "venv/x.py"]
    client.write({**modules, **dict.fromkeys(others, ""), ".gitignore": "private.py\n_version.py\nignored.csv\n"})
    subprocess.run(["git", "init", "-q"], cwd=client.project, check=True)
    plan = client.plan("import app, api_keys, check_passwords\ndef f():\n    import lazy\n    __import__('named')")
    assert plan["own_files"] == sorted(modules)
    assert plan["can_send"] == {"api_keys": False}


def test_a_session_without_a_script_also_sends_modules_that_it_may_import_later(client: Client) -> None:
    client.write({"later.py": "", "tools/__init__.py": "", "secrets_prod.py": "", "venv/lib/x.py": "", "data/make.py": ""})
    client.install("in_cell", tag=MANYLINUX, size=2**30)
    plan = client.plan("get_ipython, _ih = None, ['', 'def f():\\n  import in_cell', '%magic']", script=False)
    assert plan["own_files"] == ["later.py", "tools/__init__.py"]
    assert plan["request"]["pip"] == ["in-cell==1.0"]


def test_an_editable_package_travels_with_its_metadata_and_dependencies(client: Client) -> None:
    client.install("lab", "Requires-Dist: native", files=[], direct={"url": "file:///lab", "dir_info": {"editable": True}})
    client.install("native", tag=MANYLINUX, size=2**30)
    client.write(
        {"lab/__init__.py": "from . import fast", "lab/model.py": "", "lab/fast.abi3.so": "", "lab/big.npy": ""}, client.root / "src"
    )
    client.env["PYTHONPATH"] += f":{client.root / 'src'}"
    plan = client.plan("def f():\n    import lab")
    assert plan["own_files"] == ["lab/__init__.py", "lab/big.npy", "lab/model.py"]
    assert "lab-1.0.dist-info/METADATA" in plan["package_files"]
    assert (plan["request"]["pip"], plan["can_send"]) == (["native==1.0"], {"lab.fast": False})


def test_a_package_of_the_system_has_no_record(client: Client) -> None:
    info = {"PKG-INFO": "Name: deb-tool\nVersion: 3", "top_level.txt": "debtool\n", "requires.txt": "native\n[test]\nother\n"}
    client.write(info, client.site / "deb_tool-3.egg-info")
    client.write({"debtool/__init__.py": "", "debtool/page.html": ""}, client.site)
    for name in ("native", "other"):
        client.install(name, tag=MANYLINUX, size=2**30)
    plan = client.plan("import debtool")
    assert "debtool/page.html" in plan["package_files"]
    assert plan["request"]["pip"] == ["native==1.0"]


def test_another_python_is_refused() -> None:
    with pytest.raises(NotReproducibleError, match="need this program's Python"):
        make_plan([], ["python=3.1"])


def test_constraints_and_hashes_reach_the_builder(client: Client) -> None:
    client.install("pure")
    client.install("native", tag=MANYLINUX)
    plan = client.plan("import pure", pip=("pure", "new"), more=(["pure>1", "other<2"],))
    assert (plan["request"]["pip"], "pure" in plan["copied"]) == (["new", "pure>1"], False)
    assert "other<2" in plan["request"]["pipConstraints"]
    plan = client.plan("import native", pip=("pure==1.0 --hash=sha256:00",))
    assert (plan["request"]["pip"], plan["can_send"]) == (["pure==1.0 --hash=sha256:00"], {"native": False})


def test_one_more_import_uses_the_environment_that_the_grid_has(client: Client) -> None:
    for name, mib in {"first": 100, "second": 100, "large": 300}.items():
        client.install(name, tag=MANYLINUX, size=mib * 2**19)
    request = client.plan("import first")["request"]
    built = [{"first==0.9", "second==1.0"}, set(request["pip"])]
    plan = client.plan("import first, second", more=([], built, True))
    assert (plan["request"], "second/fast.so" in plan["added_files"]) == (request, True)
    both = ["first==1.0", "second==1.0"]
    assert client.plan("import first, second", more=([], built, False))["request"]["pip"] == both, "another system's code is not copied"
    assert client.plan("import first", more=([], [set(both)], False))["request"]["pip"] == both, "fewer imports need no build"
    assert "large==1.0" in client.plan("import first, large", more=([], built, True))["request"]["pip"]


def test_packages_that_share_a_folder_are_not_split_between_environment_and_files(client: Client) -> None:
    client.install("gui", tag=MANYLINUX)
    client.install("plugin", tag=MANYLINUX, files=["gui/plugin.so"])
    plan = client.plan("import gui", more=([], [{"gui==1.0"}], True))
    assert (plan["request"]["pip"], plan["added_files"]) == (["gui==1.0", "plugin==1.0"], {})


FOLDER: dict[str, Any] = {"direct": {"url": "file:///src", "dir_info": {}}}


def test_extras_or_versions_do_not_send_a_private_name_to_the_builder(client: Client) -> None:
    client.install("mylib", 'Requires-Dist: kernels; extra == "gpu"', **FOLDER)
    for name in ("kernels", "other"):
        client.install(name, **FOLDER)
    client.install("solver", tag=MANYLINUX, **FOLDER)
    plan = client.plan(pip=("mylib[gpu]", "Other>=1"))
    assert (plan["request"], plan["copied"]) == ({"conda": [PYTHON]}, {"mylib", "kernels", "other", "corpgrid"})
    assert "solver==" not in plan["absent"]["solver"]
    assert "does not match" in client.plan(pip=("mylib==2",))["error"]
    assert "has compiled code" in client.plan(pip=("solver>=1",))["error"]


def test_a_linux_dependency_of_a_package_that_may_be_private_is_not_looked_up(client: Client) -> None:
    client.install("tool", 'Requires-Dist: tool-linux; sys_platform == "linux"')
    client.env["PIP_EXTRA_INDEX_URL"] = "https://corp.example/simple"
    macos = """
import packaging.markers as markers
real = markers.default_environment()
markers.default_environment = lambda: {**real, "sys_platform": "darwin"}"""
    plan = client.plan("import tool", before=macos)
    assert plan["request"] == {"conda": [PYTHON]}


def test_private_packages_that_the_program_does_not_name_stay_behind(client: Client) -> None:
    client.install("payroll", files=["payroll/__init__.py", "payroll/salaries.csv"], **FOLDER)
    client.install("report", "Requires-Dist: payroll")
    client.install("plugin", **FOLDER)
    client.install("shop", files=[], direct={"url": "file:///shop", "dir_info": {"editable": True}})
    client.write({"shop/__init__.py": "import local_settings", "shop/views.py": "", "local_settings.py": ""}, client.root / "src")
    client.env["PYTHONPATH"] += f":{client.root / 'src'}"
    plan = client.plan("name = 'plugin'")
    assert (plan["copied"], plan["own_files"]) == ({"plugin", "corpgrid"}, [])
    assert 'pip=["payroll"]' in plan["absent"]["payroll"]


@pytest.mark.parametrize("path", ["/usr/bin:/bin", "/nonexistent"], ids=["git fails", "git is missing"])
def test_only_imported_files_travel_if_git_cannot_say_which_are_ignored(client: Client, path: str) -> None:
    client.env["PATH"] = path
    client.write({"app/__init__.py": "", "app/private.py": ""})
    assert client.plan("import app")["own_files"] == ["app/__init__.py", "app/private.py"]
    client.write({".git": "damaged", ".gitignore": "private.py"})
    assert client.plan("import app")["own_files"] == ["app/__init__.py"]


def test_the_level_of_the_processor_is_not_pinned(tmp_path: Path) -> None:
    (tmp_path / "conda-meta").mkdir()
    for name in ("libamd", "_x86_64-microarch-level"):
        record = {"name": name, "version": "4", "url": f"https://conda.anaconda.org/conda-forge/linux-64/{name}-4-0.conda"}
        (tmp_path / "conda-meta" / f"{name}.json").write_text(json.dumps(record))
    assert describe_active(str(tmp_path), None, True) == {"request": {"conda": ["libamd==4"]}, "problems": {}}


SYSTEM_PYTHON = Path("/usr/bin/python3")
SOURCE = Path(corpgrid.__file__).parent


@pytest.mark.skipif(not SYSTEM_PYTHON.exists(), reason="the system has no Python")
def test_an_older_python_describes_its_environment(tmp_path: Path) -> None:
    subprocess.run([SYSTEM_PYTHON, "-m", "venv", "--without-pip", tmp_path], check=True)
    python = tmp_path / "bin" / "python"
    version = subprocess.check_output([python, "-c", "import sys; print('%d.%d' % sys.version_info[:2], end='')"], text=True)
    arguments = json.dumps({"prefix": str(tmp_path), "workdir": None, "is_alike": True})
    ended = subprocess.run([python, "-B", SOURCE / "_describe.py", arguments], capture_output=True, text=True, env={})
    assert ended.returncode == 0, ended.stderr[-2000:]
    assert json.loads(ended.stdout)["request"] == {"conda": [f"python={version}"], "isolated": True}


@pytest.mark.skipif(not SYSTEM_PYTHON.exists(), reason="the system has no Python")
@pytest.mark.parametrize("script", ["builds/cross-build.py", "sandbox/appcontainer/worker_probe.py"])
def test_the_agents_scripts_have_the_syntax_of_python_3_10(script: str) -> None:
    parse = "import ast, sys; ast.parse(open(sys.argv[1]).read(), feature_version=(3, 10))"
    subprocess.run([SYSTEM_PYTHON, "-c", parse, SOURCE.parents[3] / "agent" / script], check=True)


def test_an_unsent_package_is_listed_without_its_descriptions_and_urls(client: Client) -> None:
    needs = ["Requires-Dist: tax[eu] @ https://me:secret@example.org/tax?token=1 ; extra == 'vat'", "Requires-Dist: rates>=2"]
    headers = ["Metadata-Version: 2.1", "Summary: Layoffs", "Author-email: ann@example.org", "Provides-Extra: vat", *needs]
    client.install("pay-roll", *headers, "", "Description", files=["pay.py"], **FOLDER)
    client.write({"entry_points.txt": "[rules]\nvat = pay"}, client.site / "pay-roll-1.0.dist-info")
    before = "from corpgrid._environment import _metadata_of\nopen('listed', 'w').write(repr(_metadata_of(make_plan([], []).unsent)))"
    client.plan(before=before)
    assert ast.literal_eval((client.project / "listed").read_text()) == {
        ".unsent/pay_roll-1.0.dist-info/METADATA": b"metadata-version: 2.1\nname: pay-roll\nversion: 1.0\nprovides-extra: vat\n"
        b'requires-dist: tax[eu]; extra == "vat"\nrequires-dist: rates>=2\n',
        ".unsent/pay_roll-1.0.dist-info/entry_points.txt": b"[rules]\nvat = pay",
    }


def test_the_reason_for_a_package_that_was_built_from_source_names_an_option_that_sends_it(client: Client) -> None:
    client.install("fastjson", tag="linux_x86_64")
    assert 'Executor(pip=["fastjson==1.0"])' in client.plan("import fastjson")["absent"]["fastjson"]
    assert client.plan("import fastjson", pip=("fastjson==1.0",))["request"]["pip"] == ["fastjson==1.0"]


@pytest.mark.parametrize(("text", "is_built"), [("", True), ("PATCH = 5", False)])
def test_a_package_that_was_edited_in_place_is_not_taken_from_the_index(client: Client, text: str, is_built: bool) -> None:
    client.install("numpy", tag=MANYLINUX)
    record = client.site / "numpy-1.0.dist-info/RECORD"
    record.write_text("numpy/__init__.py,sha256=47DEQpj8HBSa-_TImW-5JCeuQeRkm5NMpJWZG3hSuFU,0\n")
    os.utime(record, (1, 1))
    client.write({"numpy/__init__.py": text}, client.site)
    assert ("numpy==1.0" in client.plan("import numpy")["request"].get("pip", [])) is is_built
