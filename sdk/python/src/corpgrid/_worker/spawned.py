"""The main module of a process that a call starts with multiprocessing's `spawn` or `forkserver`."""

from .script import load_saved

if __name__ == "__mp_main__":
    load_saved(globals())
