"""The progress line."""

import pytest

from corpgrid._console import Console, Estimate
from corpgrid._options import Options


def test_the_remaining_time_counts_down_between_steps_and_is_dropped_when_it_has_passed() -> None:
    estimate = Estimate("building", 100)
    shown = [estimate.left(done, now) for done, now in [(0.2, 110), (0.2, 130), (0.2, 160), (0.5, 400)]]
    assert shown == ["80% left, about 40 s", "80% left, about 20 s", "80% left", "50% left, about 5 min"]


def test_interruptions_are_shown_when_they_change(capsys: pytest.CaptureFixture[str]) -> None:
    console = Console(progress=True)
    for notes in (["1 restart"], ["1 restart"], ["2 restarts"]):
        console.interruptions(notes)
    Console(progress=False).interruptions(["2 restarts", "warning: lost"])
    assert capsys.readouterr().err == "corpgrid: 1 restart\ncorpgrid: 2 restarts\ncorpgrid: warning: lost\n"


def test_copies_are_in_the_spec_only_when_they_are_off() -> None:
    assert [Options(copies=copies).spec({"run": [], "bundles": []}, []).get("copies") for copies in (True, False)] == [None, False]
