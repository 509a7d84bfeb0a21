"""The command line starts this file with the Python of an active environment, which may lack this package and its dependencies."""

import glob
import importlib
import json
import os
import sys
import sysconfig


def _find_packaging() -> None:
    """pip has a copy, and a Python that can create virtual environments has pip's wheel."""
    library = sysconfig.get_path("stdlib")
    sys.path += glob.glob(glob.escape(library) + "/ensurepip/_bundled/pip-*.whl") + glob.glob("/usr/share/python-wheels/pip-*.whl")
    sys.path += [library + "/site-packages", "/usr/lib/python3/dist-packages"]
    for package in ("packaging", "pip._vendor.packaging"):
        try:
            for module in ("", ".markers", ".requirements", ".utils"):
                sys.modules["packaging" + module] = importlib.import_module(package + module)
            return
        except ImportError:
            continue
    sys.exit("it has neither pip nor the package `packaging`; install one of them")


def _main() -> None:
    if sys.hexversion < 0x030A0000:
        sys.exit("its Python is older than 3.10")
    own_path = sys.path[1:]
    sys.path[0] = os.path.dirname(sys.path[0])
    _find_packaging()
    from corpgrid._environment.active import describe_active

    sys.path[:] = own_path
    print("\n" + json.dumps(describe_active(**json.loads(sys.argv[1]))))


if __name__ == "__main__":
    _main()
