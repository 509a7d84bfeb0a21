"""The SIR model of an epidemic, in steps of one day."""

from collections.abc import Iterator


def infected_shares(infection: float, recovery: float, days: int) -> Iterator[float]:
    """Yields the share of the population that is infected on each day. Both rates are per day."""
    susceptible, infected = 0.999, 0.001
    for _ in range(days):
        yield infected
        new_cases = infection * susceptible * infected
        susceptible -= new_cases
        infected += new_cases - recovery * infected
