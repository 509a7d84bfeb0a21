import { writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { expect, it, onTestFinished, vi } from 'vitest';

import { attemptActor } from '#agent/attempt/attempt.actor.ts';
import type { DriverResult } from '#agent/drivers/driver.ts';
import type { CheckpointMessage } from '#contract/agent/agent-link.ts';
import type { Body } from '#contract/primitives.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { Log } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { attemptCommand } from './attempt-command.ts';

const log: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => log };

const bodyOf = (text: string): Body & { bytes: Uint8Array<ArrayBuffer> } => {
  const bytes = new TextEncoder().encode(text);
  return { sha256: sha256Hex(bytes), size: bytes.length, bytes };
};

/** What the agent reports about the checkpoint that an attempt resumed from, when the attempt then fails in this way. */
async function outputOf(
  result: DriverResult,
  from: Body = bodyOf('checkpoint'),
): Promise<{ events: CheckpointMessage['event'][]; reason: string }> {
  const [cacheFolder, workFolder] = [await temporaryFolder('cache'), await temporaryFolder('work')];
  const module = bodyOf('module');
  writeFileSync(path.join(cacheFolder, module.sha256), module.bytes);
  const system = createSystem({ name: 'agent', host: realHost() });
  onTestFinished(() => system.shutdown());
  const command = attemptCommand({ module, checkpoint: { everySeconds: 30, from } });
  const events: CheckpointMessage['event'][] = [];
  const reason = await new Promise<string>((resolve) => {
    system.spawn({
      id: 'attempt',
      actor: attemptActor,
      restart: 'temporary',
      args: {
        command,
        owner: {
          checkpoint: ({ event }) => void events.push(event),
          report: () => undefined,
          vacated: () => undefined,
          finished: () => undefined,
          failed: (failure) => resolve(failure.reason),
        },
        runner: { run: async () => result },
        signer: { sign: () => expect.unreachable() },
        gridUrl: () => 'http://127.0.0.1:1',
        cacheFolder,
        workFolder,
        log,
      },
    });
  });
  return { events, reason };
}

it('a checkpoint is kept when the machine that resumed from it has a fault of its own', async () => {
  expect(await outputOf({ ok: false, reason: 'it was killed', machineFailed: true })).toEqual({ events: [], reason: 'it was killed' });
  // If the program itself fails, the checkpoint's contents may be the cause.
  expect(await outputOf({ ok: false, reason: 'it trapped' })).toEqual({ events: ['refused'], reason: 'it trapped' });
});

it('a checkpoint is kept when the disk has no space for it', async () => {
  const handle = await open(path.join(await temporaryFolder('any'), 'file'), 'w');
  await handle.close();
  const full = Object.assign(new Error('ENOSPC: no space left on device, write'), { code: 'ENOSPC', syscall: 'write' });
  const write = vi.spyOn(Object.getPrototypeOf(handle) as typeof handle, 'writev').mockRejectedValueOnce(full);
  onTestFinished(() => write.mockRestore());
  const { events, reason } = await outputOf({ ok: false, reason: 'it ran' });
  expect(events).toEqual([]);
  expect(reason).toMatch(/cannot be written/);
});

it('a checkpoint is kept when its URL has expired', async () => {
  const status = { code: 403 };
  const store = createServer((_request, response) => void response.writeHead(status.code).end());
  await new Promise<void>((resolve) => store.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void store.close());
  const { sha256, size } = bodyOf('checkpoint');
  const from: Body = {
    sha256,
    size,
    get: { method: 'GET', url: `http://127.0.0.1:${(store.address() as AddressInfo).port}/`, headers: {} },
  };
  expect((await outputOf({ ok: false, reason: 'it ran' }, from)).events).toEqual([]);
  // It does not exist, so no attempt should request it again.
  status.code = 404;
  expect((await outputOf({ ok: false, reason: 'it ran' }, from)).events).toEqual(['refused']);
});
