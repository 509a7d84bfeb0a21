"""`pip=` is read by the rules of the command line."""

import errno
from pathlib import Path

import pytest

from corpgrid import GridError
from corpgrid._environment.requirements import Requirements, read_conda, read_pip

TEXT = "# Zoë's pins\r\nsix==1.16  # why\r\rnumpy\xa0>=1, \\\n  <2\n"


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("name", ["requirements.in", "PINS.TXT"])
def test_a_file_is_read_in_every_encoding(name: str, encoding: str) -> None:
    Path(name).write_bytes(TEXT.encode(encoding))
    assert read_pip([name, "discord.py"]).packages == ["six==1.16", "numpy >=1, <2", "discord.py"]


def test_no_other_encoding_is_guessed() -> None:
    Path("old.txt").write_bytes("./Łódź".encode("cp1250"))
    with pytest.raises(GridError, match="not text in UTF-8"):
        read_pip(["old.txt"])


def test_included_files_constraints_and_hashes_are_kept() -> None:
    Path("sub").mkdir()
    Path("sub/all.txt").write_text("-i https://pypi.org/simple\n--prefer-binary\n-r base.txt\n--constraint=limits.txt")
    Path("sub/base.txt").write_text("six==1.16 \\\n    --hash=sha256:00\n")
    Path("sub/limits.txt").write_text("numpy<2")
    with pytest.warns(UserWarning, match="line 2 of .*--prefer-binary is ignored"):
        assert read_pip("sub/all.txt") == Requirements(["six==1.16 --hash=sha256:00"], ["numpy<2"])


def test_the_header_of_a_script_is_read() -> None:
    Path("job.py").write_text('# /// script\n# dependencies = [\n#   "six",\n# ]\n# ///\n')
    assert read_pip("job.py").packages == ["six"]


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        (b"-r a.txt", "includes itself"),
        (b"-r b.txt", "cannot read b.txt"),
        (b"six\n--extra-index-url https://ann:secret@example.org", "line 2 of a.txt: the option --extra-index-url is not supported"),
        (b"https://ann:secret@example.org/a.whl", "//...@example.org/a.whl' is not a package"),
        (b"--pre", "the option --pre is not supported"),
        (b"-e .", "install a project of your own on the client"),
        ("six".encode("utf-32"), "is not text"),
    ],
)
def test_what_cannot_be_followed_is_named(content: bytes, problem: str) -> None:
    Path("a.txt").write_bytes(content)
    with pytest.raises(GridError, match=problem):
        read_pip("a.txt")


def test_a_missing_file_is_caught_as_in_earlier_releases() -> None:
    with pytest.raises(FileNotFoundError, match=r"cannot read a\.txt") as caught:
        read_pip("a.txt")
    assert isinstance(caught.value, GridError)
    assert (caught.value.code, caught.value.errno, caught.value.filename) == ("NOT_FOUND", errno.ENOENT, "a.txt")
    Path("a.txt").mkdir()
    with pytest.raises(OSError, match=r"a\.txt"):
        read_pip("a.txt")


def test_a_file_is_not_taken_for_a_conda_package() -> None:
    with pytest.raises(GridError, match="is not a package"):
        read_conda("requirements.txt")
