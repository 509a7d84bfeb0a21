"""The progress line."""

from __future__ import annotations

from corpgrid._console import Estimate


def test_the_remaining_time_counts_down_between_steps_and_is_dropped_when_it_has_passed() -> None:
    estimate = Estimate("building", 100)
    shown = [estimate.left(done, now) for done, now in [(0.2, 110), (0.2, 130), (0.2, 160), (0.5, 400)]]
    assert shown == ["80% left, about 40 s", "80% left, about 20 s", "80% left", "50% left, about 5 min"]
