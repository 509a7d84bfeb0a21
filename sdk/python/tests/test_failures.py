"""The errors of failed shards give advice that a Python program can follow."""

from corpgrid._failures import Failure, options_fix


def test_an_exceeded_limit_names_its_own_option() -> None:
    reason = "the program exceeded its scratch limit of 64 MiB: raise it with --scratch or limits.scratchMiB"
    error = Failure({"reason": reason, "failure": {"cause": "limit", "message": reason}}, "desk").call_error()
    assert error.fix == 'In Python, --scratch is Executor(job={"limits": {"scratchMiB": N}}).'


def test_each_recommended_flag_is_translated_once() -> None:
    fix = options_fix("name it with --pip or --conda, or with --pip . if it is your own project")
    assert fix == "In Python, --pip is Executor(pip=[...]), --conda is Executor(conda=[...])."
    assert options_fix("the program ended with exit code 7") is None
