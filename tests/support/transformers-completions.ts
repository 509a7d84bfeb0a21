import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

import { referencePython } from './reference-python.ts';

export type Prompt = string | readonly { readonly role: string; readonly content: string }[];

export interface ReferenceCompletion {
  readonly promptTokens: number;
  /** After each token: the text so far, the token's log-probability, and its lead over the second best. It ends before an end token. */
  readonly steps: readonly { readonly text: string; readonly logprob: number; readonly lead: number }[];
}

const PROGRAM = `
import json, sys, torch
from transformers import AutoModelForCausalLM, AutoTokenizer
folder, prompts, count = sys.argv[1], json.loads(sys.argv[2]), int(sys.argv[3])
tokenizer = AutoTokenizer.from_pretrained(folder, padding_side="left")
tokenizer.pad_token = tokenizer.eos_token
model = AutoModelForCausalLM.from_pretrained(folder, dtype=torch.float32)
ids = [tokenizer.encode(p) if isinstance(p, str) else tokenizer.apply_chat_template(p, add_generation_prompt=True) for p in prompts]
batch = tokenizer.pad({"input_ids": ids}, return_tensors="pt")
made = model.generate(**batch, do_sample=False, max_new_tokens=count, output_logits=True, return_dict_in_generate=True)
best = torch.stack([logits.log_softmax(-1).topk(2).values for logits in made.logits], 1).tolist()
results = []
for prompt, row, tops in zip(ids, made.sequences[:, batch["input_ids"].shape[1]:].tolist(), best):
    row = row[: row.index(tokenizer.eos_token_id)] if tokenizer.eos_token_id in row else row
    text = lambda n: tokenizer.decode(row[: n + 1], clean_up_tokenization_spaces=False)
    steps = [{"text": text(n), "logprob": a, "lead": a - b} for n, (a, b) in enumerate(tops[: len(row)])]
    results.append({"promptTokens": len(prompt), "steps": steps})
print(json.dumps(results))
`;

/** The greedy completions of Hugging Face's `transformers`, computed in float32. */
export async function transformersCompletions(folder: string, prompts: readonly Prompt[], tokens: number): Promise<ReferenceCompletion[]> {
  const args = ['-c', PROGRAM, folder, JSON.stringify(prompts), String(tokens)];
  return JSON.parse((await promisify(execFile)(referencePython(), args, { maxBuffer: 2 ** 26 })).stdout) as ReferenceCompletion[];
}
