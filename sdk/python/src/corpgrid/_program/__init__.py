"""The state of the user's program that a forked process would inherit: its loaded code, and what it has changed since import."""
