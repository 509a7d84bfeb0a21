"""`embed.py QUESTION FILE...` finds the paragraphs of the files that are closest in meaning to the question."""

import sys
from pathlib import Path

import numpy as np
from huggingface_hub import hf_hub_download
from onnxruntime import InferenceSession, SessionOptions
from tokenizers import Tokenizer

import corpgrid

MODEL = "Xenova/all-MiniLM-L6-v2"
BATCH = 32


def load(weights, vocabulary):
    """Runs once in each worker."""
    global session, tokenizer
    options = SessionOptions()
    options.intra_op_num_threads = 1  # The worker has one core.
    session = InferenceSession(weights, options)
    tokenizer = Tokenizer.from_str(vocabulary.decode()).compile()  # It pads or cuts every text to 128 tokens.
    print("a worker has loaded the model", file=sys.stderr)


def embed(texts):
    """One unit vector for each text: the mean of its tokens' vectors."""
    encoded = [tokenizer.encode(text) for text in texts]
    ids, mask = np.array([each.ids for each in encoded]), np.array([each.attention_mask for each in encoded])
    tokens = session.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)})[0]
    vectors = (tokens * mask[:, :, None]).sum(axis=1)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


if len(sys.argv) < 3:
    sys.exit(__doc__)
question, *names = sys.argv[1:]
paragraphs = [(file.name, text) for file in map(Path, names) for text in file.read_text("utf-8").split("\n\n") if len(text) > 80]
texts = [question, *(text for _, text in paragraphs)]

# Workers have no network, so the model is downloaded here. It travels once to each machine.
files = [Path(hf_hub_download(MODEL, name)).read_bytes() for name in ("onnx/model.onnx", "tokenizer.json")]
with corpgrid.Executor(initializer=load, initargs=files) as grid:
    vectors = np.concatenate(list(grid.map(embed, (texts[at : at + BATCH] for at in range(0, len(texts), BATCH)))))

scores = vectors[1:] @ vectors[0]
for best in np.argsort(-scores)[:3]:
    name, text = paragraphs[best]
    print(f"{scores[best]:.2f}  {name}: {' '.join(text.split())[:90]}")
