import { existsSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { attemptActor } from '#agent/attempt/attempt.actor.ts';
import { inputRoom } from '#agent/bundle/disk-room.ts';
import { type Body, fenceText, MIB } from '#contract/primitives.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import type { Log } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { attemptCommand } from './attempt-command.ts';

const GIB = 1024 ** 3;
const log: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => log };

const part = (size: number): Body => ({ sha256: 'a'.repeat(64), size, get: { method: 'GET', url: '/object', headers: {} } });

/** How many of these inputs are downloaded onto a 500 GiB disk with this much free space. */
async function fetched(free: number, parts: readonly Body[], known = parts): Promise<{ count: number; looks: number }> {
  let [left, count, looks] = [free, 0, 0];
  const ask = inputRoom({ input: [...known] }, async () => {
    looks += 1;
    return { free: left, total: 500 * GIB };
  });
  for (const one of parts) {
    const hasRoom = await ask(one).then(
      () => true,
      () => false,
    );
    if (!hasRoom) break;
    left -= one.size;
    count += 1;
  }
  return { count, looks };
}

it('an input that would fill the owner’s disk fails its attempt before the download starts', async () => {
  const folder = await temporaryFolder('attempt');
  const system = createSystem({ name: 'agent', host: realHost() });
  onTestFinished(() => system.shutdown());
  // No disk has a pebibyte to spare.
  const command = attemptCommand({ module: part(1), input: [part(1), part(1024 ** 5)] });
  const reason = await new Promise<string>((resolve) => {
    system.spawn({
      id: 'attempt',
      actor: attemptActor,
      restart: 'temporary',
      args: {
        command,
        owner: {
          checkpoint: () => undefined,
          report: () => undefined,
          vacated: () => undefined,
          finished: () => undefined,
          failed: (failure) => resolve(failure.reason),
        },
        runner: { run: () => expect.unreachable() },
        signer: { sign: () => expect.unreachable() },
        // Nothing listens at this address.
        gridUrl: () => 'http://127.0.0.1:1',
        cacheFolder: folder,
        workFolder: folder,
        log,
      },
    });
  });
  expect(reason).toMatch(/^its machine has too little disk space for the input: 1 PiB are needed, and [\d.]+ [MGT]iB are free$/);
  await expect.poll(() => existsSync(path.join(folder, fenceText(command.fence)))).toBe(false);
});

it('inputs leave 2 GiB to the owner, whatever other programs write meanwhile', async () => {
  const large = Array.from({ length: 10 }, () => part(GIB));
  expect(await fetched(12 * GIB, large)).toEqual({ count: 10, looks: 10 });
  expect(await fetched(12 * GIB - 1, large)).toEqual({ count: 0, looks: 1 });
  // Those that are only listed are known one by one.
  expect((await fetched(12 * GIB - 1, large, [])).count).toBe(9);
});

it('an almost full disk accepts small inputs, and is not checked for each of them', async () => {
  const small = Array.from({ length: 1_000 }, () => part(MIB / 100));
  expect(await fetched(GIB, small)).toEqual({ count: 1_000, looks: 0 });
});
