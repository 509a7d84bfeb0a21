"""The settings that libraries keep where no pickle finds them. The client reads them, and a new process of a worker sets them."""

import contextlib
import decimal
import sys
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

SHARED_GENERATORS = (("random", "_inst"), ("numpy.random.mtrand", "_rand"))
SHARED_OBJECTS = (*SHARED_GENERATORS, ("mpmath", "mp"))
"""They travel by name, also as the owners of functions such as `random.gauss`."""


class Library(NamedTuple):
    """Each function takes the module."""

    module: str
    read: Callable[[Any], dict[str, Any]]
    defaults: Callable[[Any], dict[str, Any]]
    write: Callable[[Any, dict[str, Any]], object]


def _of_context(context: decimal.Context) -> dict[str, Any]:
    """The flags are left out, because every calculation may set them."""
    numbers = {name: getattr(context, name) for name in ("prec", "rounding", "Emin", "Emax", "capitals", "clamp")}
    return {**numbers, "traps": context.traps.copy()}


def _assign(target: object, values: dict[str, Any]) -> None:
    for name, value in values.items():
        setattr(target, name, value)


def _flat(options: dict[str, Any], start: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in options.items():
        if type(value) is dict:
            yield from _flat(value, f"{start}{name}.")
        else:
            yield start + name, value


_TRAPS = [decimal.InvalidOperation, decimal.DivisionByZero, decimal.Overflow]
_DECIMAL = _of_context(decimal.Context(28, decimal.ROUND_HALF_EVEN, -999999, 999999, 1, 0, None, _TRAPS))
_ERRORS = {"divide": "warn", "over": "warn", "under": "ignore", "invalid": "warn"}
_PRINTING = {"edgeitems": 3, "threshold": 1000, "floatmode": "maxprec", "precision": 8, "suppress": False, "linewidth": 75}
_PRINTING |= {"nanstr": "nan", "infstr": "inf", "sign": "-", "formatter": None, "legacy": False, "override_repr": None}

LIBRARIES = {
    "recursion": Library(
        "sys",
        lambda _: {"limit": sys.getrecursionlimit()},
        lambda _: {"limit": 1000},
        lambda _, values: sys.setrecursionlimit(values["limit"]),
    ),
    "decimal": Library(
        "decimal",
        lambda _: _of_context(decimal.getcontext()),
        lambda _: _DECIMAL,
        lambda _, values: _assign(decimal.getcontext(), values),
    ),
    "NumPy errors": Library("numpy", lambda np: np.geterr(), lambda _: _ERRORS, lambda np, values: np.seterr(**values)),
    "NumPy printing": Library(
        "numpy", lambda np: np.get_printoptions(), lambda _: _PRINTING, lambda np, values: np.set_printoptions(**values)
    ),
    "pandas": Library(
        "pandas",
        lambda pd: dict(_flat(pd._config.config._global_config)),
        lambda pd: {name: option.defval for name, option in pd._config.config._registered_options.items()},
        lambda pd, values: [pd.set_option(name, value) for name, value in values.items()],
    ),
    "scikit-learn": Library(
        "sklearn",
        # The library itself switches this one while it fits.
        lambda sklearn: {**sklearn.get_config(), "skip_parameter_validation": False},
        lambda sklearn: sklearn._config._global_config,
        lambda sklearn, values: sklearn.set_config(**values),
    ),
    "mpmath": Library(
        "mpmath",
        lambda mpmath: {name: getattr(mpmath.mp, name) for name in ("prec", "pretty", "trap_complex")},
        lambda _: {"prec": 53, "pretty": False, "trap_complex": False},
        lambda mpmath, values: _assign(mpmath.mp, values),
    ),
}


def read_libraries() -> dict[str, dict[str, Any]]:
    """The settings of those that are loaded, in this thread."""
    found = {}
    for name, library in LIBRARIES.items():
        if (module := sys.modules.get(library.module)) is not None:
            with contextlib.suppress(AttributeError):  # Its import has not ended.
                found[name] = library.read(module)
    return found
