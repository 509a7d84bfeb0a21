"""Decides which installed packages the builder may look up by name.

pip and uv record a folder, a repository or a URL, but not the index that a package came from. A stranger may own a private package's name
on PyPI, so a name is looked up only with evidence that the package is public.
"""

from __future__ import annotations

import os
import re
import sys
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from .installed import Package

_COMMON_NATIVE = """
aiohttp argon2-cffi-bindings astropy av bcrypt biopython blis bottleneck brotli cartopy catboost cffi charset-normalizer contourpy
cryptography cvxpy cymem cython duckdb faiss-cpu fastparquet frozenlist gensim greenlet grpcio h5py hf-xet highspy immutables jaxlib jiter
kiwisolver lightgbm llvmlite lxml lz4 markupsafe matplotlib ml-dtypes msgpack msgspec multidict murmurhash netcdf4 numba numcodecs numexpr
numpy onnx onnxruntime opencv-contrib-python opencv-python opencv-python-headless orjson ortools pandas pillow polars preshed propcache
protobuf psutil psycopg-binary psycopg2 psycopg2-binary pyarrow pycryptodome pydantic-core pymongo pymupdf pyogrio pyproj pywavelets pyyaml
pyzmq rapidfuzz rasterio rdkit regex rpds-py safetensors scikit-image scikit-learn scipy sentencepiece shapely simplejson soundfile spacy
sqlalchemy srsly statsmodels tables tensorflow thinc tiktoken tokenizers torch torchaudio torchvision tornado ujson wrapt xgboost xxhash
yarl zstandard
"""
_COMMON_LARGE = "babel botocore dask jax jedi keras networkx plotly sympy transformers xarray"
WELL_KNOWN = frozenset(f"{_COMMON_NATIVE} {_COMMON_LARGE}".split())
"""Public packages that exist for Linux: common ones with native code, and pure ones that are too large to send with a job."""

_OTHER_SYSTEMS = re.compile(r"pywin|pypiwin|win(32|rt|sdk|dows)|pyobjc|appscript|mlx|.*-(macos|metal|windows|directml)$|tensorflow-intel")
_PUBLIC_HOSTS = ("pypi.org", "pypi.python.org", "files.pythonhosted.org")
_DEFAULT_CHANNELS = ("conda-forge", "main", "defaults", "anaconda")
_SOURCE_VARIABLES = re.compile(r"(PIP|UV)_(INDEX|DEFAULT_INDEX|INDEX_URL|EXTRA_INDEX_URL|FIND_LINKS)")
_SOURCE_SETTING = re.compile(r"(?:index[-_]url|find[-_]links|^\s*-[if]\s|\bregistry\s*=)(.*(?:\n[ \t]+\S+$)*)", re.M)
_SOURCE_TABLE = re.compile(r"^\[+(?:tool\.uv\.index|index|tool\.(?:poetry|pdm)\.source|source)\]+\n((?:[^\[\n].*\n?|\n)*)", re.M)


def private_reason(package: Package) -> str | None:
    """Why the package is certainly not one of a public index."""
    if package.is_editable:
        return "it is installed from a folder"
    if (direct := package.direct_url) is not None:
        return f"it is installed from {'a repository' if 'vcs_info' in direct else 'a folder' if 'dir_info' in direct else 'a file or URL'}"
    if package.name == "corpgrid" or any(text.startswith("Private ::") for text in package.headers.get("classifier", [])):
        return "it is marked as private"
    if package.conda is not None:
        return None if conda_name(package.conda) else "it is from a private conda channel"
    # The variants of PyTorch differ only in the accelerators that they support.
    if "+" in package.version and package.name not in ("torch", "torchvision", "torchaudio"):
        return f"its version {package.version} is a local build"
    return "its code was edited after the installation" if package.is_edited else None


def conda_name(record: dict[str, Any]) -> str | None:
    """The package as the builder's conda finds it; None if its channel is not public."""
    address = urlsplit(record.get("url") or record.get("channel") or "")
    folders = re.sub(r"/(noarch|(linux|osx|win)-\w+)(/.*)?$", "", address.path).strip("/").split("/")
    if folders[-1] in _DEFAULT_CHANNELS and address.scheme != "file":
        return str(record["name"])
    is_public = address.hostname == "conda.anaconda.org" and len(folders) == 1
    return f"{folders[0]}::{record['name']}" if is_public else None


def is_for_other_system(package: Package) -> bool:
    systems = " ".join(text for text in package.headers.get("classifier", []) if text.startswith("Operating System ::"))
    lacks_linux = bool(systems) and not re.search("Linux|POSIX|Unix|Independent", systems) and package.name not in WELL_KNOWN
    return sys.platform != "linux" and not package.is_pure and (lacks_linux or bool(_OTHER_SYSTEMS.match(package.name)))


def is_manylinux(package: Package) -> bool:
    """Whether its wheel runs with the oldest C library that agents have."""
    return any(re.match(r"manylinux(\d|_2_(\d|1\d|2[0-8])_)", tag) for tag in package.tags)


def is_portable(package: Package) -> bool:
    """Whether the builder will certainly find a build of it, which runs with the oldest C library that agents have."""
    is_wheel = package.conda is not None or (bool(package.tags) and not any(tag.startswith("linux_") for tag in package.tags))
    # psycopg2 has wheels only for Windows, and Snakemake's immutables only up to Python 3.13.
    return is_manylinux(package) or (is_wheel and package.name in WELL_KNOWN - {"psycopg2", "immutables"})


class Sources:
    """The client's package sources other than PyPI, from the settings of pip, uv, Poetry, PDM and Pipenv."""

    def doubt(self, package: Package) -> str | None:
        """Why a package without a `private_reason` might be private all the same."""
        if package.name in WELL_KNOWN or package.conda is not None:
            return None
        if not package.tags or any(tag.startswith("linux_") for tag in package.tags):
            return "it was compiled for this machine, so its source is unknown"
        if not re.search(r"https?://", " ".join([*package.headers.get("home-page", []), *package.headers.get("project-url", [])])):
            return "it names no home page, so it may be private"
        for setting, source in self._sources:
            if "://" in source and not source.startswith("file:"):
                return f"it may come from the index that {setting} names"
            files = Path(source.removeprefix("file://")).expanduser().glob("*")
            if any(re.sub(r"[-_.]+", "-", file.name.lower()).startswith(package.name) for file in files):
                return f"it may come from the folder that {setting} names"
        return None

    @cached_property
    def _sources(self) -> list[tuple[str, str]]:
        """Pairs of a setting's place and its address or folder. Only the place is shown, because an address may hold a password."""
        texts = [(name, value) for name, value in os.environ.items() if _SOURCE_VARIABLES.fullmatch(name)]
        for file in _settings_files():
            try:
                text = re.sub(r"(?m)^\s*#.*", "", file.read_text(encoding="utf-8", errors="replace"))
            except OSError:
                continue
            urls = [url for table in _SOURCE_TABLE.findall(text) for url in re.findall(r"\burl\s*=(.*)", table)]
            texts += [(str(file), value) for value in [*_SOURCE_SETTING.findall(text), *urls]]
        words = [(place, word) for place, text in texts for word in re.findall(r"""[^\s"',=\[\]{}]+""", text)]
        return [(place, word) for place, word in words if not re.match(rf"https://({'|'.join(map(re.escape, _PUBLIC_HOSTS))})(/|$)", word)]


def _settings_files() -> list[Path]:
    home = Path(os.path.expanduser("~"))
    given = [os.environ.get(name) for name in ("XDG_CONFIG_HOME", "APPDATA", "PROGRAMDATA")]
    folders = [
        *map(Path, filter(None, given)),
        home,
        home / ".config",
        home / "Library/Application Support",
        Path("/etc"),
        Path("/etc/xdg"),
    ]
    projects = {Path.cwd(), Path(sys.prefix).parent, Path(sys.path[0]).absolute()}
    return [
        *map(Path, filter(None, map(os.environ.get, ("PIP_CONFIG_FILE", "UV_CONFIG_FILE")))),
        *(folder / name for folder in folders for name in ("pip/pip.conf", "pip/pip.ini", "uv/uv.toml")),
        *(Path(sys.prefix, "pip.conf"), Path(sys.prefix, "pip.ini"), Path("/etc/pip.conf"), home / ".pip/pip.conf"),
        *(folder / name for folder in sorted(projects) for name in ("pyproject.toml", "uv.toml", "uv.lock", "Pipfile")),
        *(file for folder in sorted(projects) for file in folder.glob("requirements*.txt")),
    ]
