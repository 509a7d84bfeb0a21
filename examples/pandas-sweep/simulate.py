"""Simulates 10,000 portfolios over 30 years at one mean rate of return, and draws a histogram of their final values."""

import struct
import sys
import zlib
from pathlib import Path

import numpy as np
import pandas as pd

HEIGHT, BARS, BAR_WIDTH, MAX_VALUE = 200, 100, 4, 25


def png(gray: np.ndarray) -> bytes:
    def chunk(kind: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    header = struct.pack(">IIBBBBB", gray.shape[1], gray.shape[0], 8, 0, 0, 0, 0)
    rows = b"".join(b"\0" + row.tobytes() for row in gray.astype(np.uint8))
    return b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", header) + chunk(b"IDAT", zlib.compress(rows)) + chunk(b"IEND", b"")


rate = sys.argv[1]
returns = pd.DataFrame(np.random.default_rng(1).normal(float(rate), 0.1, size=(30, 10_000)))
values = (1 + returns).prod()
print(f"rate {rate}: median {values.median():.2f}, quartiles {values.quantile(0.25):.2f} and {values.quantile(0.75):.2f}")

counts, _ = np.histogram(values, bins=BARS, range=(0, MAX_VALUE))
heights = np.repeat(counts / max(1, counts.max()) * HEIGHT, BAR_WIDTH)
Path(f"rate-{rate}.png").write_bytes(png(np.where(np.arange(HEIGHT, 0, -1)[:, None] <= heights, 60, 255)))
