"""Writes the curve of one scenario to a CSV file, and prints its peak."""

import argparse
from pathlib import Path

from epidemic import infected_shares

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--infection", type=float, required=True)
parser.add_argument("--recovery", type=float, required=True)
parser.add_argument("--out", type=Path, required=True)
args = parser.parse_args()

shares = list(infected_shares(args.infection, args.recovery, days=365))
args.out.parent.mkdir(parents=True, exist_ok=True)
args.out.write_text("day,infected\n" + "".join(f"{day},{share:.6f}\n" for day, share in enumerate(shares)))
print(f"peak: {max(shares):.1%} infected on day {shares.index(max(shares))}")
