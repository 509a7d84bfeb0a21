import path from 'node:path';

import { expect, it } from 'vitest';

import { inspectModelFile } from '#agent/inference/model-file.ts';
import type { OfferedUpstream } from '#agent/models/offered-model.ts';
import { UpstreamOffers } from '#agent/models/upstream-offers.ts';
import { Capabilities } from '#contract/agent/agent-link.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { plainCapabilities } from '#tests/support/plain-capabilities.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('an offered file reports its memory need with its context, and an upstream’s model needs none', async () => {
  const file = path.join(await temporaryFolder('offered'), 'tiny.gguf');
  writeTinyLlama(file);
  const upstream: OfferedUpstream = {
    name: 'far',
    file: { sha256: 'a'.repeat(64), size: 1 },
    contextSize: 64,
    sequences: 1,
    takesImages: false,
    engine: () => expect.unreachable(),
  };
  const upstreams = new UpstreamOffers();
  upstreams.set('url', [upstream]);
  const read = (contextSize: number, sequences: number): Capabilities['models'] =>
    upstreams.addTo(plainCapabilities({ slots: 0, models: [{ name: 'tiny', file: known, contextSize }], sequences })).models;
  const known = await inspectModelFile(file);
  const [small, far] = read(1_024, 1);
  const [large] = read(2_048, 4);
  expect(small).toMatchObject({ layers: 2 });
  expect(small?.needsBytes).toBeGreaterThan(known.size);
  // Two layers, two heads of sixteen keys and values, two bytes each; and the attention mask of a batch of 512.
  expect((large?.needsBytes ?? 0) - (small?.needsBytes ?? 0)).toBe((2_048 * 4 - 1_024) * 2 * 2 * (16 + 16) * 2 + 1_024 * 512 * 2);
  expect([far?.name, far?.needsBytes]).toEqual(['far', undefined]);
});
