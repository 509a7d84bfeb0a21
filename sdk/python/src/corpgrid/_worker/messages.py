"""What the client and the worker put into the input and the output of a shard.

The input is a pickled list of calls, each a pair of `Pickled` values: the function, and `(args, kwargs)`.
The output is one byte that says whether the calls printed, and a record for each call that ran: `RECORD`, then the payload. A worker may
stop after any call; the client sends the remaining ones again.
"""

from __future__ import annotations

import enum
import struct

Part = bytes | tuple[str, int, int]
"""Bytes, or the name, offset and size of a range in one of the shard's files."""

Pickled = tuple[int, tuple[Part, ...], tuple[Part, ...]]
"""The number of pickles in a stream (the last one is the value), the parts of that stream, and its out-of-band buffers."""

RECORD = struct.Struct("<BfI")
"""The outcome, the seconds that the call took, and the size of the payload."""

BATCH_BYTES = 4 * 2**20
"""A worker stops when its output has reached this size, so an output exceeds the limit of a result by little more than this."""

INITIALIZER_FILE = ".corpgrid-initializer"
MODULE_MARK = "__corpgrid_module__"
"""In the globals of a function that was pickled by value: the name of the client's module whose globals they are."""


class Outcome(enum.IntEnum):
    VALUE = 0
    """The payload is the encoded result."""
    PICKLE = 1
    """The payload is a pickle, which the client reads only with `pickle_results`."""
    RAISED = 2
    """The payload encodes the exception, its traceback as text, and with `pickle_results` its pickle or None."""
    INITIALIZER_RAISED = 3
    NOT_DATA = 4
    """The payload encodes the description of the part that is not data."""
    NOT_PICKLABLE = 5
    TOO_LARGE = 6
