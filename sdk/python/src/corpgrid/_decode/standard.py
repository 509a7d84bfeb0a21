"""Builders of the standard library's values."""

import collections
import datetime
import decimal
import fractions
import functools
import pathlib
import uuid
import zoneinfo
from typing import Any

from .._errors import ResultError
from .._worker.encode import DEFAULT_FACTORIES
from .._worker.module_values import FrozenDict
from .checks import Builders, exact, require, short_integer

_known_zones = functools.cache(zoneinfo.available_timezones)


def _zone_info(key: Any) -> zoneinfo.ZoneInfo:
    # ZoneInfo would turn any other key into the path of a file, or the name of a module.
    if exact(key, str) not in _known_zones():
        raise ResultError("RESULT_NOT_DATA", f"The result has the unknown time zone {key[:100]!r}.", fix="Install tzdata on the client.")
    return zoneinfo.ZoneInfo(key)


def checked_zone(zone: Any) -> Any:
    require(zone is None or type(zone) in (datetime.timezone, zoneinfo.ZoneInfo), "a time zone is invalid")
    return zone


def _time(hour: Any, minute: Any, second: Any, microsecond: Any, zone: Any, fold: Any) -> datetime.time:
    return datetime.time(exact(hour, int), minute, second, microsecond, checked_zone(zone), fold=fold)


def _defaultdict(factory: Any, items: Any) -> object:
    return collections.defaultdict(None if factory is None else DEFAULT_FACTORIES[factory], exact(items, dict))


BUILDERS: Builders = {
    "bytearray": lambda data: bytearray(exact(data, bytes)),
    "complex": lambda real, imaginary: complex(exact(real, float), exact(imaginary, float)),
    "range": lambda start, stop, step: range(short_integer(start), short_integer(stop), short_integer(step)),
    "slice": slice,
    "frozendict": lambda items: FrozenDict(exact(items, dict)),
    "OrderedDict": lambda items: collections.OrderedDict(exact(items, dict)),
    "Counter": lambda items: collections.Counter(exact(items, dict)),
    "defaultdict": _defaultdict,
    "deque": lambda items, most: collections.deque(exact(items, list), most),
    "date": lambda year, month, day: datetime.date(exact(year, int), month, day),
    "time": _time,
    "datetime": lambda date, time: datetime.datetime.combine(exact(date, datetime.date), exact(time, datetime.time)),
    "timedelta": lambda days, seconds, microseconds: datetime.timedelta(*map(short_integer, (days, seconds, microseconds))),
    "timezone": datetime.timezone,
    "ZoneInfo": _zone_info,
    "Decimal": lambda text: decimal.Decimal(exact(text, str)),
    "Fraction": lambda numerator, denominator: fractions.Fraction(short_integer(numerator), short_integer(denominator)),
    "UUID": lambda data: uuid.UUID(bytes=exact(data, bytes)),
    "Path": lambda text: pathlib.Path(exact(text, str)),
    "PurePosixPath": lambda text: pathlib.PurePosixPath(exact(text, str)),
    "PureWindowsPath": lambda text: pathlib.PureWindowsPath(exact(text, str)),
}
