import { describe, expect, it } from 'vitest';

import { DeviceModels } from '#actors/device/models/device-models.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Capabilities, ToAgent } from '#contract/agent/agent-link.ts';

import { VITALS } from './scene.ts';

const OLD = 'a'.repeat(64);
const NEW = 'b'.repeat(64);

describe('the models of a device', () => {
  it('are replaced by another file of the same name, which the old file’s pool cannot unload', () => {
    const sent: ToAgent[] = [];
    const reported: string[] = [];
    const pool = (name: string): ModelPoolRef =>
      ({ state: ({ state }: { state: string }) => reported.push(`${name} ${state}`) }) as unknown as ModelPoolRef;
    const capabilities = { memoryBytes: 100, kinds: ['inference'], gpus: [] } as unknown as Capabilities; // all that is read of them here
    const models = new DeviceModels({
      device: 'one',
      capabilities,
      command: (message) => sent.push(message) > 0,
      vitals: VITALS,
      found() {},
      taken() {},
      now: () => 0,
    });
    const [first, second] = [pool('old'), pool('new')];
    models.load({ model: 'x', sha256: OLD, pool: first, needsBytes: 60 });
    models.state({ type: 'modelState', model: 'x', state: 'ready', memoryBytes: 60 });
    models.load({ model: 'x', sha256: NEW, pool: second, needsBytes: 80 });
    expect(sent.map(({ type }) => type)).toEqual(['loadModel', 'unloadModel']);
    models.state({ type: 'modelState', model: 'x', state: 'unloaded', memoryBytes: 0 });
    expect(sent.at(-1)).toMatchObject({ type: 'loadModel', sha256: NEW });
    models.unload('x', first);
    expect(sent).toHaveLength(3);
    models.state({ type: 'modelState', model: 'x', state: 'ready', memoryBytes: 80 });
    expect(reported).toEqual(['old ready', 'new ready']);
  });
});
