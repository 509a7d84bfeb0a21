"""Simulates 1,000 portfolios over 30 years at one mean rate of return, and prints the quartiles of their final values."""

import sys

import numpy as np
import pandas as pd

rate = float(sys.argv[1])
returns = pd.DataFrame(np.random.default_rng(1).normal(rate, 0.1, size=(30, 1000)))
print(rate, *(1 + returns).prod().quantile([0.25, 0.5, 0.75]).round(2), sep=",")
