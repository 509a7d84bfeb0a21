import { expect, it } from 'vitest';

import { checkSharedObjects, type AskPeer } from '#coordinator/shared-objects.ts';
import type { ObjectRef, Objects, SignedRequest } from '#runtime/objects/objects.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

const others = [{ address: 'http://one:7070' }, { address: 'http://two:7070' }];

function scene(onDisk: boolean, ask: AskPeer): { objects: Objects; checked: Promise<string[]> } {
  const signed = async (ref: ObjectRef): Promise<SignedRequest> => ({ method: 'GET', url: `/objects/sha256/${ref.sha256}`, headers: {} });
  const objects = { ...memoryObjects(), presignGet: signed };
  return { objects, checked: checkSharedObjects({ objects, onDisk, others, mark: 'coordinator three', ask }) };
}

async function countOf(objects: Objects): Promise<number> {
  let count = 0;
  for await (const _one of objects.list()) count += 1;
  return count;
}

it('a coordinator that stores objects as files joins others only if they share its files, and leaves no marker file', async () => {
  const asked: string[] = [];
  const shared = scene(true, async (url, method) => (asked.push(`${method} ${url.origin}`), 200));
  expect(await shared.checked).toEqual([]);
  expect(asked).toEqual(['HEAD http://one:7070', 'HEAD http://two:7070']);
  expect(await countOf(shared.objects)).toBe(0);
  const elsewhere = scene(true, async ({ host }) => (host === 'one:7070' ? 200 : 404));
  await expect(elsewhere.checked).rejects.toMatchObject({
    code: 'BAD_CONFIGURATION',
    path: 'S3_ENDPOINT',
    message: expect.stringContaining('http://two:7070'),
  });
  expect(await countOf(elsewhere.objects)).toBe(0);
});

it('a coordinator with S3 does not join others that store objects as files', async () => {
  await expect(scene(false, async () => 403).checked).rejects.toMatchObject({ code: 'BAD_CONFIGURATION' });
  expect(await scene(false, async () => 404).checked).toEqual([]);
});

it('coordinators that do not respond are named but do not block the start, because they may be dead', async () => {
  expect(await scene(true, async ({ host }) => (host === 'one:7070' ? null : 200)).checked).toEqual(['http://one:7070']);
});
