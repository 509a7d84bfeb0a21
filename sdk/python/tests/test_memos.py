"""Which variables a new worker may start again, because they are caches."""

import pytest

from corpgrid._program import memos

CACHES = [
    "if k not in V: V[k] = g(k)\nreturn V[k]",
    "if (k, 1) in V: return V[k, 1]\nV[k, 1] = f(k - 1)\nreturn V[k, 1]",
    "try: return V[k]\nexcept KeyError: V[k] = g(k)",
    "v = V.get(k)\nif v is None: v = V[k] = g(k)",
    "return V.setdefault(k, g(k))",
    "if V is None:\n  V = g()\n  V.eval()\nreturn V.predict(k)",
    "if self.V is not None: return self.V\nself.V = g()",
]
OTHERS = [
    "if k not in V or k > V[k]: V[k] = k",
    "n = V.get(k, 0)\nV[k] = n + 1",
    "if k not in V: V[k] = len(V)",
    "if k not in V: V[k] = []\nV[k].append(k)",
    "V.setdefault(k, []).append(k)",
    "if V is None: V = []\nV.append(k)",
    "if V is None: V = 0\nV += 1",
    "if V is None: V = g()\nreturn V.pop()",
    "if V is None or k > V: V = k",
    "return V",
]


@pytest.mark.parametrize("body", CACHES + OTHERS)
def test_only_a_variable_that_is_filled_after_a_failed_look_up_is_a_cache(body: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memos, "main_sources", lambda: ["def f(k):\n " + body.replace("\n", "\n ")])
    monkeypatch.setattr(memos, "records", {})
    assert memos.is_memo("V") == (body in CACHES)
