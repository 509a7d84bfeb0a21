"""The main module of a process that a call starts with multiprocessing's `spawn` or `forkserver`."""

from .script import saved_definitions

if __name__ == "__mp_main__":
    globals().update(saved_definitions())
