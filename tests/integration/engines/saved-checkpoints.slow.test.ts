import { execFile } from 'node:child_process';
import { chmodSync, globSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { expect, it } from 'vitest';

import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { hubFolder, SMOL } from '#tests/support/hub-models.ts';
import { referencePython } from '#tests/support/reference-python.ts';

const TEXT = 'The lighthouse keeper climbs the stairs every evening.';

/** Saves two models with random weights, and prints the embedder's vector. Qwen3-Next has the prediction layer of Qwen 3.5. */
const PROGRAM = `
import json, sys, torch, transformers as t
from sentence_transformers import SentenceTransformer, models
torch.manual_seed(1)
tokenizer = t.AutoTokenizer.from_pretrained(sys.argv[1])
size = dict(vocab_size=len(tokenizer), hidden_size=64, intermediate_size=64, num_attention_heads=2, num_key_value_heads=1, head_dim=32, max_position_embeddings=512)
qwen = t.Qwen3NextConfig(**size, num_hidden_layers=4, mtp_num_hidden_layers=1, num_experts=2, num_experts_per_tok=1, moe_intermediate_size=32,
    shared_expert_intermediate_size=32, linear_key_head_dim=32, linear_value_head_dim=32, linear_num_key_heads=1, linear_num_value_heads=2)
gemma = t.Gemma3TextConfig(**size, num_hidden_layers=6, query_pre_attn_scalar=32, use_bidirectional_attention=True)
for folder, model in ("qwen", t.Qwen3NextForCausalLM(qwen)), ("base", t.Gemma3TextModel(gemma)):
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
dense = [models.Dense(a, b, bias=False, activation_function=torch.nn.Identity()) for a, b in ((64, 128), (128, 64))]
embedder = SentenceTransformer(modules=[models.Transformer("base"), models.Pooling(64), *dense, models.Normalize()])
embedder.save("gemma", create_model_card=False)
print(json.dumps(embedder.encode(sys.argv[2]).tolist()))
`;

it('a Qwen fine-tune without its prediction layer answers, and EmbeddingGemma keeps its Dense modules', async () => {
  const grid = await startTestGrid();
  const { stdout } = await promisify(execFile)(referencePython(), ['-c', PROGRAM, await hubFolder(SMOL), TEXT], { cwd: grid.folder });
  for (const file of globSync(path.join(grid.folder, '{qwen,gemma}/**/*.safetensors'))) chmodSync(file, 0o644);
  await untilPresent(grid, [(await grid.startAgent('one', { slots: 0, threads: 1, dedicated: true })).device]);
  for (const name of ['qwen', 'gemma']) {
    const pulled = await grid.corpgrid('models', 'pull', path.join(grid.folder, name));
    expect(pulled.stdout, pulled.stderr).toContain(`${name} loads, answers`);
  }
  const { data } = (await grid.client.post('/v1/embeddings', { model: 'gemma', input: TEXT })) as { data: { embedding: number[] }[] };
  const cosine = (JSON.parse(stdout) as number[]).reduce((sum, value, at) => sum + value * (data[0]?.embedding[at] ?? 0), 0);
  expect(cosine).toBeGreaterThan(0.9999);
});
