"""The files that an executor sends to its workers, and those that it takes from them."""
