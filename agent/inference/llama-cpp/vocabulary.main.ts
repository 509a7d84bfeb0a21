import type { Token } from 'node-llama-cpp';

import { binaryFor } from './gpu-packages.ts';
import { openLlama } from './open-llama.ts';
import type { VocabularySample } from '../llama-server/vocabulary-check.ts';

/** Loads only the vocabulary of a model file in the built-in engine, and prints its `VocabularySample` as JSON. */

const SAMPLED_TOKENS = 2_000;
const PROSE = `Although twelve of them weren't there, it's 1234567.89 €.\n\n\tif (a_b) {\n    x = "José";  }\r\n 你好，世界 Привет नमस्ते 🙂`;

const llama = await openLlama({ gpu: binaryFor(false), logger() {} });
const model = await llama.loadModel({ modelPath: process.argv[2] ?? '', vocabOnly: true, gpuLayers: 0 });
const all = model.fileInfo.metadata.tokenizer.ggml.tokens.map((_, id) => id as Token);
const ends = all.filter((id) => model.isEogToken(id));
// Pieces without spaces between them can be divided in several ways, which shows the order of the merges.
const spread = all.filter((id) => id % Math.ceil(all.length / SAMPLED_TOKENS) === 0);
const text = PROSE + model.detokenize([...spread, ...ends], true);
const sample: VocabularySample = { text, tokens: model.tokenize(text, true), ends };
process.stdout.write(`\n${JSON.stringify(sample)}`, () => process.exit(0));
