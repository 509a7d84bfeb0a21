"""The values of a Snakemake rule on their way to the worker."""

import os
import pickle

import pytest

from corpgrid._worker.rule_values import dump, fingerprints, matches, mover, with_secrets


def is_secret(value: object) -> bool:
    return "s3cret" in repr(value)


@pytest.mark.parametrize("text", ["s3://data/x", "$(pwd)/data/b", '"$o"/data/a', "/database", "a/data"])
def test_text_that_only_resembles_the_projects_path_stays(text: str) -> None:
    assert mover({"/data": "/w"})(text) == text


@pytest.mark.parametrize("text", ["cat /data/a", 'cat "/data/a"', "cc -I/data", 'cc -I"/data"', "--in=/data", "file:///data/a"])
def test_the_projects_path_is_moved(text: str) -> None:
    assert mover({"/data": "/w"})(text) == text.replace("/data", "/w")


def test_the_environment_is_never_sent() -> None:
    with pytest.raises(pickle.PicklingError):
        dump({"variables": os.environ}, {"workflow": object()}, set())


def test_a_secret_does_not_hide_a_difference_beside_it() -> None:
    client = {"db": {"token": "", "quality": 30}}
    right, wrong = ({"db": {"token": "s3cret", "quality": quality}} for quality in (30, 0))
    assert matches(right, fingerprints(client), is_secret, str)
    assert not matches(wrong, fingerprints(client), is_secret, str)
    assert with_secrets(client, wrong, is_secret) == right
