"""Builders of the objects that travel as their attributes (decision 0070). No constructor, validator or setter is called."""

import importlib
import sys
from typing import Any

from .._errors import not_data
from .._worker.objects import ARRAY_MODULES, CONSTANTS, CONTAINERS, container_of, may_set, slots_of
from .._worker.scientific import UnsupportedError
from .checks import Builders, exact, require, scope
from .classes import in_usual_place, loaded

_SCIPY_PACKAGES = ("scipy.optimize", "scipy.stats", "scipy.integrate")


def _class(name: Any) -> Any:
    if (package := ".".join(name[0].split(".")[:2])) in _SCIPY_PACKAGES:
        importlib.import_module(package)
    return loaded(object, name) if (kind := in_usual_place(*name)) is None else kind


def _object(name: Any, content: Any, attributes: Any, slots: Any) -> object:
    require([type(part) for part in exact(name, tuple)] in ([str, str, str], [str, str, type(None)]), "the name of a class is invalid")
    known = scope.get().rules
    if name not in known:
        if (kind := _class(name)) is None:
            raise not_data(f"an object of type {name[1][:100]!r}, whose class the client has not imported")
        try:
            known[name] = kind, container_of(kind), slots_of(kind)
        except UnsupportedError as error:
            raise not_data(str(error)) from None
    kind, container, descriptors = known[name]
    if container in (dict, list, set):
        value = container.__new__(kind)
        container.__init__(value, exact(content, container))
    else:
        value = container.__new__(kind, *([exact(content, container)] if container in CONTAINERS else []))
    require(all(may_set(kind, exact(each, str)) for each in exact(attributes, dict)), "an attribute hides a method")
    if str(kind.__module__).startswith("scipy.") and type(module := attributes.get("_xp")) is str and module in ARRAY_MODULES:
        attributes["_xp"] = sys.modules.get(module) or importlib.import_module("numpy")
    if attributes:
        object.__getattribute__(value, "__dict__").update(attributes)
    for each, item in exact(slots, dict).items():
        descriptors[exact(each, str)].__set__(value, item)
    return value


def _constant(name: Any) -> object:
    module, attribute = CONSTANTS[exact(name, str)]
    return getattr(importlib.import_module(module), attribute)


BUILDERS: Builders = {"object": _object, "same": lambda position: scope.get().objects[exact(position, int)], "constant": _constant}
