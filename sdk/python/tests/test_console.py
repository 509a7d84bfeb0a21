"""The progress line."""

import base64
import contextlib
import io
import json
import os
from pathlib import Path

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


def test_a_log_record_that_is_cut_or_forged_reaches_the_handlers_as_plain_values(
    capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    record = {"name": "study", "levelno": 40, "msg": "%s \x1b[2J", "args": ["x"], "getMessage": 1}
    data = f'before\x1e{json.dumps({"logger": "", "record": record})}\nafter\n\x1e{{"logger": 1}}\n'.encode()
    console = Console(False)
    for at in range(len(data)):
        console.show("stdout", data[at : at + 1], 0)
    assert caplog.messages == ["%s \ufffd[2J"]
    assert capsys.readouterr().out == 'beforeafter\n\ufffd{"logger": 1}\n'


def entry(shard: int, text: str) -> dict[str, object]:
    return {"shard": shard, "attempt": 0, "stream": "stdout", "base64": base64.b64encode(text.encode()).decode()}


def test_a_long_call_that_runs_again_shows_each_line_once(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._console._HOLD_SECONDS", 0)
    console = Console(False)
    console.log(entry(0, "step\nstep\n"), hold=True)
    console.show_overdue()
    assert capsys.readouterr().out == "step\nstep\n"
    console.log(entry(0, "no file\n"), hold=True)
    console.settle(0, is_discarded=True)
    console.log(entry(1, "step\nstep\nfound\nstep\n"), hold=True)
    console.settle(1)
    console.forget_surplus()
    assert capsys.readouterr() == ("found\nstep\n", "")


def test_a_file_gets_printed_bytes_unchanged(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    console = Console(False)
    console.show("stdout", b"\xff\x00\x08\xc3", 0)
    console.finish(0)
    assert capfdbinary.readouterr().out == b"\xff\x00\x08\xc3"


@pytest.mark.parametrize(("opened", "expected"), [("pipe", b"\xff\x08"), ("openpty", "\ufffd\ufffd".encode())])
def test_only_a_terminal_is_spared_control_bytes(opened: str, expected: bytes) -> None:
    reader, writer = getattr(os, opened)()
    with open(reader, "rb", 0) as source, open(writer, "w", encoding="utf-8") as stream, contextlib.redirect_stdout(stream):
        Console(False).show("stdout", b"\xff\x08", 0)
        assert source.read(100) == expected


def test_a_redirection_does_not_catch_the_text_of_calls(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    console = Console(False)
    with open(tmp_path / "report", "w") as report, contextlib.redirect_stdout(report):
        console.show("stdout", b"call", 0)
    assert ((tmp_path / "report").read_text(), capsys.readouterr().out) == ("", "call")
    with contextlib.redirect_stdout(io.StringIO()) as memory:
        Console(False).show("stdout", b"call", 0)
    assert memory.getvalue() == ""
