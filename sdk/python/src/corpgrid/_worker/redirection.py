"""Starts the worker's Python, and its packages' commands, for a command that names them by a path of the client or of the environment.

Only the name of a command is replaced, because any other word may be text. The client raises if a process then looks for its Python.
"""

import functools
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Sequence
from typing import Any

from .scan import exists_unrecorded

_LAUNCHERS = re.compile(
    r"env|exec|command|time|timeout|nice|ionice|nohup|setsid|stdbuf|taskset|numactl|flock|xargs|parallel|mpirun|mpiexec|srun|xvfb-run"
    r"|if|then|elif|else|while|until|do|[!{]"
)
"""They start one of their arguments."""
_SHELLS = re.compile(r"(ba|da|k|z)?sh|cmd(\.exe)?")
_TOKEN = re.compile(r"""(?:[^\s'"`;&|()\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+|[`;&|()\n]""", re.S)
_SUBSTITUTION = re.compile(r"(?<=\$\()[^()]*|(?<=`)[^`]*(?=`)")


def _redirected_words(words: Sequence[str], program_of: Callable[[str], str]) -> list[str]:
    found, launches = [*words], False
    for at, word in enumerate(words):
        name = os.path.basename(word)
        if re.match(r"\w+=", word):
            continue
        if (program := program_of(word)) != word:
            found[at] = program
            break
        if _SHELLS.fullmatch(name):
            option = next((index for index in range(at + 1, len(words) - 1) if re.fullmatch(r"-\w*c|/c", words[index])), None)
            if option:
                found[option + 1] = _redirected_line(words[option + 1], program_of)
            break
        # The options of a launcher cannot be told from its command, except for those that print their arguments.
        if not (launches := launches or bool(_LAUNCHERS.fullmatch(name))) or name in ("echo", "printf"):
            break
    return found


def _redirected_line(line: str, program_of: Callable[[str], str]) -> str:
    """Of a shell. Only the replaced words change."""
    commands: list[list[re.Match[str]]] = [[]]
    for token in _TOKEN.finditer(line):
        if token[0] in "`;&|()\n":
            commands.append([])
        else:
            commands[-1].append(token)
    started = {re.sub(r'["{}]', "", tokens[0][0]) for tokens in commands if tokens}
    for tokens in reversed(commands):
        words = [token[0].strip('"') if os.name == "nt" else "".join(shlex.split(token[0])) for token in tokens]
        for token, word, new in reversed([*zip(tokens, words, _redirected_words(words, program_of), strict=True)]):
            text = token[0]
            variable, _, value = word.partition("=")
            if f"${variable}" in started and program_of(value) != value:
                text = f"{variable}={shlex.quote(program_of(value))}"
            elif new != word and os.name == "nt":
                text = subprocess.list2cmdline([new])
            elif new != word and (text == shlex.quote(word) or text[0] == "'" or "$" not in text):
                text = shlex.quote(new)
            elif text[0] == '"':  # The outer shell expands it.
                text = f'"{_redirected_line(text[1:-1], program_of)}"' if new != word else text
                text = _SUBSTITUTION.sub(lambda inner: _redirected_line(inner[0], program_of), text)
            line = line[: token.start()] + text + line[token.end() :]
    return line


def redirect_commands(client: str, installed: str) -> None:
    """`client` is the program's `sys.executable`, and `installed` the Python of the worker's environment."""
    own = os.path.dirname(sys.executable)
    folders = {os.path.dirname(each) for each in (client, installed, sys.executable) if each}
    execute, system = vars(subprocess.Popen)["_execute_child"], os.system

    def program_of(word: str) -> str:
        folder, name = os.path.split(word)
        if word in (client, installed) and word:
            return sys.executable
        # That of the environment would lack the copied packages if the command replaces PYTHONPATH.
        command = os.path.join(os.path.dirname(own), "commands", name)
        return command if folder in folders and name and exists_unrecorded(command) else word

    def redirected(command: Any, is_line: bool) -> Any:
        is_list = isinstance(command, list | tuple)
        given = command if is_list else [command]
        if not all(isinstance(each, str | bytes | os.PathLike) for each in given):
            return command
        words = [*map(os.fsdecode, given)]
        if not any(folder in word for folder in folders for word in words):
            return command
        new = [_redirected_line(words[0], program_of), *words[1:]] if is_line else _redirected_words(words, program_of)
        return command if new == words else new if is_list else new[0]

    def execute_child(process: Any, command: Any, executable: Any, *rest: Any) -> Any:
        is_line = bool(rest[7]) or (os.name == "nt" and isinstance(command, str))  # It is the argument `shell`.
        return execute(process, redirected(command, is_line), redirected(executable, False), *rest)

    subprocess.Popen._execute_child = execute_child  # type: ignore[attr-defined]
    os.system = functools.wraps(system)(lambda command: system(redirected(command, True)))
    os.system.__module__ = "os"  # A pickle names the function by its module.
