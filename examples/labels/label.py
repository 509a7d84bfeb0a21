"""Prints the category of one document as a line of JSON."""

import json
import os
import sys
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any, Optional

LABELS = ["invoice", "complaint", "meeting notes", "other"]
MAX_CHARACTERS = 4000


def call(route: str, body: Optional[dict] = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(os.environ["OPENAI_BASE_URL"] + route, data, {"Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        sys.exit(f"{route}: status {error.code}: {error.read().decode()}")


def first_model() -> str:
    models = call("/models")["data"]
    if not models:
        sys.exit("the grid has no model: add one with `corpgrid models pull`")
    return models[0]["id"]


def label(text: str, model: str) -> str:
    prompt = f"Classify this document as one of: {', '.join(LABELS)}.\n\n{text[:MAX_CHARACTERS]}"
    # The schema makes the model answer with exactly one of the labels.
    schema = {"type": "object", "properties": {"label": {"enum": LABELS}}, "required": ["label"], "additionalProperties": False}
    request = {
        "model": model,
        "messages": [{"role": "user", "content": prompt}],
        "temperature": 0,
        "response_format": {"type": "json_schema", "json_schema": {"name": "label", "strict": True, "schema": schema}},
    }
    return json.loads(call("/chat/completions", request)["choices"][0]["message"]["content"])["label"]


if __name__ == "__main__":
    file, chosen = sys.argv[1], os.environ.get("MODEL") or first_model()
    print(json.dumps({"file": file, "label": label(Path(file).read_text(errors="replace"), chosen), "model": chosen}))
