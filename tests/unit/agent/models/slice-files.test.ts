import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';

import { expect, it, onTestFinished } from 'vitest';

import { rangeTableOf } from '#actors/services/models/range-hashes.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { readModelFrame } from '#agent/inference/gguf-header.ts';
import { ModelFiles } from '#agent/models/model-files.ts';
import { bytesFile } from '#contract/gguf/gguf-writer.ts';
import { planSlice } from '#contract/gguf/slice-plan.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { sliceBytes } from '#tests/support/gguf/slices.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a slice refuses a damaged range, downloads only its own tensors, and nothing at a restart', async () => {
  const model = encodeGguf(tinyLlama({ layers: 4 }));
  const server = await serveFile(model);
  onTestFinished(() => server.close());
  const table = await rangeTableOf(bytesFile(model));
  const bytes = Buffer.from(JSON.stringify(table));
  const body = { sha256: createHash('sha256').update(bytes).digest('hex'), size: bytes.length, bytes };
  const delivery = { layers: { from: 1, to: 3 }, table: body, get: { method: 'GET' as const, url: '/x.gguf', headers: {} } };
  const after: Transfer['after'] = (ms, run) => (ms < 10_000 && setImmediate(run), { cancel() {} });
  const transfer: Transfer = { gridUrl: server.url, signal: new AbortController().signal, after, random: () => 0 };
  const folder = await temporaryFolder('slices');
  const fetchSlice = () =>
    new ModelFiles({ folder, quotaBytes: model.length, inUse: () => new Set() }).fetchSlice(delivery, transfer, () => {});

  server.spoil = (sent) => Uint8Array.from(sent).fill(7, 0, 1);
  await expect(fetchSlice()).rejects.toThrow('does not match its hash');
  server.spoil = undefined;
  const before = server.sent;
  const slice = await fetchSlice();
  expect(readFileSync(slice.path).equals(await sliceBytes(model, planSlice(table, delivery.layers)))).toBe(true);
  const { entries, weightBytes } = readModelFrame(slice.path);
  expect([entries.get('llama.block_count'), entries.has('tokenizer.ggml.tokens'), slice.modelLayers]).toEqual([2, false, 4]);
  expect(server.sent - before).toBeLessThanOrEqual(weightBytes);
  const requests = server.requests.length;
  expect(await fetchSlice()).toEqual(slice);
  expect(server.requests).toHaveLength(requests);
});
