import path from 'node:path';

import { describe, onTestFinished } from 'vitest';

import type { StartEngine } from '#agent/inference/engine.ts';
import { LIMITS } from '#agent/inference/host-options.ts';
import { createStage, type Stage, stageEngine, type StageRing } from '#agent/inference/stages/stage.ts';
import { realHost } from '#runtime/host.ts';
import { writeSlices } from '#tests/support/gguf/slices.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { engineContract, type EngineOnTrial } from './engine-contract.ts';
import { sandbox } from './stage-ring.ts';

const USE = { contextSize: 1024, sequences: 2, threads: 1 };

describe.each([
  ['one stage', []],
  ['the head of two stages', [1]],
])('%s', (_name, cuts) => {
  engineContract(async (): Promise<EngineOnTrial> => {
    const modelPath = path.join(await temporaryFolder('stage'), 'tiny.gguf');
    writeTinyLlama(modelPath);
    const slices = await writeSlices(modelPath, cuts);
    const common = { host: realHost(), sandbox, isDedicated: true, onRouteFailure() {} };
    const ring: StageRing[] = [];
    const sendTo = (index: number) => (frame: Uint8Array) => ring[index]?.receive(frame);
    const before = slices
      .slice(0, -1)
      .map((slice, index): Stage =>
        createStage({ ...common, ...USE, slice, name: 'tiny', log: logRecord(), onState() {}, onFrame: sendTo(index + 1) }),
      );
    const head = stageEngine({ ...common, slice: slices.at(-1) as (typeof slices)[0], onFrame: sendTo(0) });
    ring.push(...before, head);
    onTestFinished(async () => void (await Promise.all(before.map(({ model }) => model.unload()))));
    await Promise.all(before.map(({ model }) => model.load()));
    const start: StartEngine = (events) =>
      head.start({
        ...events,
        onMessage(message) {
          if (message.type === 'loadFailed' || message.type === 'defect') throw new Error(message.reason);
          if (message.type === 'loaded') head.reroute(1, ring.length);
          events.onMessage(message);
        },
      });
    return { start, load: { ...USE, modelPath, gpu: false, overheadBytes: LIMITS.overheadBytes }, tokens: true };
  });
});
