"""The files that the calls of a worker look for, write and delete."""
