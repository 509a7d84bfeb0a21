import { readdir } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import type { CheckpointMessage } from '#contract/agent/agent-link.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { untilOver } from '#tests/support/fault-job.ts';
import { startLiar } from '#tests/support/liar.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { submitWalk, type Walk, walkAlone } from '#tests/support/walk-job.ts';

import { startTestGrid, untilPresent } from './grid-under-test.ts';

const WALK: Walk = ['3', '1000', '7'];
const bytesOf = (n: number): Buffer => Buffer.alloc(100_000, `checkpoint ${n} `);

it('a hostile agent that keeps sending checkpoints fills no disk, corrupts no result, and loses its lease', async () => {
  const grid = await startTestGrid();
  const liar = await startLiar(grid, 'mallory');
  onTestFinished(() => liar.leave());
  await untilPresent(grid, [liar.device]);
  const id = await submitWalk(grid.client, WALK, 30);
  const { fence } = await liar.command(id);
  const say = (event: CheckpointMessage['event'], bytes: Buffer, steps: number, size = bytes.length): void =>
    liar.send({ type: 'checkpoint', fence, event, checkpoint: { sha256: sha256Hex(bytes), size }, steps });

  // The offer is valid but other bytes are sent, which the store refuses.
  say('offered', bytesOf(0), 1);
  const put = await liar.leaveToUpload(sha256Hex(bytesOf(0)));
  const forged = await fetch(new URL(put.url, grid.url), { method: put.method, headers: put.headers, body: bytesOf(1) });
  expect(forged.status).toBe(422);
  say('stored', bytesOf(0), 1);
  say('offered', bytesOf(1), 1, 2 ** 31);
  // Another device's attempt, so the message is ignored.
  liar.send({
    type: 'checkpoint',
    fence: { ...fence, seq: fence.seq + 1 },
    event: 'offered',
    checkpoint: { sha256: sha256Hex(bytesOf(0)), size: 100_000 },
    steps: 1,
  });
  for (let n = 2; n < 2_000; n++) say('offered', bytesOf(n), n);

  const attempt = async () => (await grid.client.shard(id, 0)).attempts.find(({ device }) => device === liar.device);
  await waitUntil('the attempt is ended', async () => (await attempt())?.state === 'failed');
  expect((await attempt())?.reason).toMatch(/checkpoints that were refused/);
  const objects = await readdir(path.join(grid.folder, 'data', 'objects', 'sha256'), { recursive: true, withFileTypes: true });
  expect(objects.filter((entry) => entry.isFile())).toHaveLength(1);

  await liar.leave();
  await grid.startAgent('honest');
  expect((await untilOver(grid.client, id)).state).toBe('done');
  const output = await (await grid.client.output(id, 0)).arrayBuffer();
  expect(Buffer.from(output).equals(walkAlone(WALK))).toBe(true);
});
