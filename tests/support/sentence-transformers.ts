import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

import { referencePython } from './reference-python.ts';

/** The results of Sentence Transformers for a model folder, with its default truncation. */

const PROGRAM = `
import json, sys, torch
from sentence_transformers import CrossEncoder, SentenceTransformer
results = []
for task in json.load(sys.stdin):
    if "pairs" in task:
        model = CrossEncoder(task["folder"], activation_fn=torch.nn.Identity())
        tokens = [model.tokenizer(*zip(pair), truncation=True)["input_ids"][0] for pair in task["pairs"]]
        outputs = [[logit] for logit in model.predict(task["pairs"]).tolist()]
    else:
        model = SentenceTransformer(task["folder"])
        tokens = [model.tokenize([text])["input_ids"][0].tolist() for text in task["texts"]]
        outputs = model.encode(task["texts"]).tolist()
    results.append([{"tokens": ids, "output": output} for ids, output in zip(tokens, outputs)])
print(json.dumps(results))
`;

export type ReferenceTask = { readonly folder: string } & (
  | { readonly texts: readonly string[] }
  | { readonly pairs: readonly (readonly [query: string, document: string])[] }
);

export interface ReferenceResult {
  readonly tokens: number[];
  /** The vector of a text, or the one logit of a pair. */
  readonly output: number[];
}

/** Runs all tasks in one process, because importing the library takes longer than they do. */
export async function sentenceTransformers(tasks: readonly ReferenceTask[]): Promise<ReferenceResult[][]> {
  const running = promisify(execFile)(referencePython(), ['-X', 'utf8', '-c', PROGRAM], { maxBuffer: 2 ** 26 });
  running.child.stdin?.end(JSON.stringify(tasks));
  return JSON.parse((await running).stdout) as ReferenceResult[][];
}
