import { describe, expect, it } from 'vitest';

import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { revivedGenerationActor } from '#actors/generation/revived-generation.actor.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

import { heldDevice, type HeldDevice, type Play, REQUEST, setUp, uuid } from './scene.ts';

const THEN = 'a'.repeat(64);
const OTHER = 'b'.repeat(64);

/**
 * A completion with two tokens so far. The model name resolves to the file `now` here, and to `there` on the device's coordinator (null: no
 * reply).
 *
 * @param file the file that started it, according to its note
 */
async function takeUp(
  stage: Stage,
  { pool }: Play,
  device: HeldDevice,
  { now, there = now, file }: { readonly now: string | null; readonly there?: string | null; readonly file?: string },
): Promise<{ ref: GenerationRef; received: string[] }> {
  const received: string[] = [];
  const modelsWith = (sha256: string | null): ModelsRef => {
    const find = async (): Promise<object> => {
      if (sha256 === null) throw new Error('the request failed');
      return { pool, model: { name: 'm', sha256, size: 1, contextSize: 512 }, createdAt: 0 };
    };
    return { find } as unknown as ModelsRef; // it is asked for nothing else
  };
  const note = {
    generation: uuid(1),
    attempt: uuid(2),
    model: 'm',
    ...(file !== undefined && { file }),
    tenant: 't',
    apiKey: 'k',
    moves: 0,
    pieces: [],
    request: '',
    shown: '',
  };
  const ref = stage.system.spawn({
    actor: revivedGenerationActor,
    restart: 'temporary',
    args: {
      services: { log: logRecord() } as unknown as Services, // nothing is signed here
      usageLog: { record: () => 'accepted' } as unknown as GenerationArgs['usageLog'],
      answers: null, generation: note.generation, model: 'm', models: modelsWith(now), localModels: modelsWith(there), work: { request: REQUEST }, usage: { tenant: 't', apiKey: 'k' },
      attemptId: () => uuid(3),
      sink: {
        started: () => {},
        text: (text) => void received.push(text),
        ended: ({ finish }) => void received.push(finish),
        failed: ({ code }) => void received.push(code),
        refused: ({ code }) => void received.push(code),
      },
      revived: { device: device.name, ref: device.ref, note },
    },
  }); // prettier-ignore
  ref.tokens({ generation: note.attempt, from: 0, tokens: [100, 101], text: 'one two' });
  await stage.host.settle();
  return { ref, received };
}

describe('a completion whose coordinator is gone', () => {
  it('resumes on its device', async () => {
    const files = { now: THEN, file: THEN };
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const { ref, received } = await takeUp(stage, await setUp(stage, [device]), device, files);
      ref.ended({ generation: uuid(2), outcome: 'stop', promptTokens: 3, completionTokens: 2, retryable: false });
      await stage.host.settle();
      expect([received, device.cancelled]).toEqual([['one two', 'stop'], []]);
    });
  });

  it.each([
    ['has the name now, so its device is not told to load that one and quarantined for an honest receipt', { now: OTHER, file: THEN }],
    ['may have the name, because the coordinators disagree', { now: THEN, there: OTHER }],
  ])('does not resume on another model that %s', async (_why, files) => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const { received } = await takeUp(stage, await setUp(stage, [device]), device, files);
      expect(stage.takeCrashes()).toHaveLength(1);
      expect([received, device.cancelled]).toEqual([['NOT_FOUND'], [uuid(2)]]);
    });
  });

  it('ends with an error if its model cannot be located', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const { received } = await takeUp(stage, await setUp(stage, [device]), device, { now: THEN, there: null, file: THEN });
      expect(stage.takeCrashes()).toHaveLength(1);
      expect([received, device.cancelled]).toEqual([['UNREACHABLE'], [uuid(2)]]);
    });
  });
});
