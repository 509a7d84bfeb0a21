"""Coordinators up to data format 3 send only the `reason` of a failed shard."""

from __future__ import annotations

import re
from typing import Any

_WORKER = re.compile(r"worker failed(?:( to start)| at item (\d{1,10}))?: ")
_SIGNAL = re.compile(r"the program ended with (SIG\w+)")
_LIMIT = re.compile(r"[^;]*?limit of (\d{1,15}) (?:MiB|s|processes)[^;]*? raise it with --[a-z-]+ or limits\.(\w+)")


def failure_in_text(reason: str) -> dict[str, Any]:
    """The fields of `failure` that the client acts on. The message includes the program's own text."""
    worker = _WORKER.match(reason)
    failure: dict[str, Any] = {"cause": "other", "message": reason[worker.end() if worker else 0 :]}
    if worker:
        failure |= {"worker": "start" if worker[1] else "shard", **({"item": int(worker[2])} if worker[2] else {})}
    if limit := _LIMIT.match(failure["message"]):
        failure |= {"cause": "limit", "limit": {"name": limit[2], "value": int(limit[1])}}
    if signal := _SIGNAL.match(failure["message"]):
        failure |= {"cause": "signal", "signal": signal[1]}
    return failure
