import path from 'node:path';

import { expect, it } from 'vitest';

import { createExpiringCache, attemptSpecOf } from '#actors/job/attempts/attempt-spec.ts';
import { inputParts } from '#agent/bundle/input-parts.ts';
import { readInputLine } from '#contract/jobs/input-list.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Body, ObjectRef } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { messageSize } from '#runtime/link/message-size.ts';
import { createUrlSigner } from '#runtime/objects/signed-url.ts';
import type { JobRow } from '#store/rows.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { valueOf } from '#tests/support/thresholds/table.ts';

const MIB = 1_048_576;
const SHARDS = 6_000;
const terms = async () => ({ scope: 'default', cacheSeconds: 0 });

/** The maximum size of an inline output. */
function bytesOf(index: number): Uint8Array {
  return new Uint8Array(Buffer.alloc(4_096, `output ${index};`));
}

const SOURCE = 'actors/job/attempts/attempt-spec.ts';
const MAX_IN_MESSAGE = Math.floor(valueOf(SOURCE, 'MESSAGE_BYTES') / (valueOf(SOURCE, 'ADDRESS_BYTES') + bytesOf(0).length));
const COUNTS = [MAX_IN_MESSAGE, MAX_IN_MESSAGE + 1, SHARDS];

it.each(COUNTS)('a merge of %i outputs fits into a message, and its agent reads them in their order', async (count) => {
  const isListed = count > MAX_IN_MESSAGE;
  const objects = memoryObjects();
  const recorded: ObjectRef[] = [];
  const module = { sha256: '0'.repeat(64), size: 1 };
  const spec = JobSpec.parse({ version: 1, name: 'sums', kind: 'wasm', module, shards: { count }, merge: { module } });
  const job = { id: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90', partition: 0, spec } as JobRow;
  const lease = { job: job.id, partition: 0, index: count, shardId: 1, fence: { epoch: 1, seq: 1 }, device: 'dev-0000000001' };
  const all = Array.from({ length: count }, (_, index) => bytesOf(index));
  const outputs = all.map((bytes) => ({ sha256: sha256Hex(bytes), size: bytes.length }));
  const now = (): number => 0;
  const command = await attemptSpecOf(job, lease, outputs, {
    objects,
    terms,
    isRevocable: false,
    shared: createExpiringCache(now),
    mergedInputs: createExpiringCache(now),
    // Every other one was uploaded.
    smallOutputs: async ({ from, to }) =>
      new Map(all.slice(from, to).flatMap((bytes, n) => ((from + n) % 2 === 0 ? [[sha256Hex(bytes), bytes] as const] : []))),
    record: async (ref) => void recorded.push(ref),
  });
  expect(messageSize(command, 8 * MIB)).toBeLessThan(isListed ? 10_000 : 8 * MIB);
  expect(recorded).toHaveLength(isListed ? 1 : 0);

  const { inputList } = command;
  const list = await objects.open(inputList?.sha256 ?? '');
  const bytes = Buffer.concat((await list?.stream.toArray()) ?? []);
  const transfer = { gridUrl: 'http://127.0.0.1', signal: new AbortController().signal, after: () => ({ cancel() {} }), random: () => 0 };
  const folder = await temporaryFolder('inputs');
  const listed = { input: [], inputList: { sha256: inputList?.sha256 ?? '', size: inputList?.size ?? 0, bytes } };
  const parts: Body[] = [];
  for await (const part of inputParts(isListed ? listed : command, path.join(folder, 'inputs'), transfer)) parts.push(part);
  expect(parts.map(({ sha256, size }) => ({ sha256, size }))).toEqual(outputs);
  expect(parts.every((part, index) => (index % 2 === 0 ? part.bytes?.length === part.size : part.get?.method === 'GET'))).toBe(true);
  expect(sha256Hex(parts[42]?.bytes ?? new Uint8Array())).toBe(parts[42]?.sha256);
});

it('restricts the URLs in the list of a merge to each device that gets it', async () => {
  const signer = createUrlSigner({ secret: new Uint8Array(32), baseUrl: () => '', clock: { now: () => 0, wall: () => 0 } });
  const objects = { ...memoryObjects(), presignGet: async (ref: ObjectRef) => signer.sign('GET', ref, 60) };
  const module = { sha256: '0'.repeat(64), size: 1 };
  const spec = JobSpec.parse({ version: 1, name: 'sums', kind: 'wasm', module, shards: { count: SHARDS }, merge: { module } });
  const job = { id: 'job', partition: 0, spec } as JobRow;
  const outputs = Array.from({ length: SHARDS }, (_, index) => ({ sha256: String(index).padStart(64, '0'), size: MIB }));
  const caches = { shared: createExpiringCache<never>(() => 0), mergedInputs: createExpiringCache<never>(() => 0) };
  const tools = {
    objects,
    terms,
    isRevocable: true,
    ...caches,
    rowOf: async () => null,
    smallOutputs: async () => new Map(),
    record: async () => {},
  };
  for (const device of ['one', 'two']) {
    const lease = { job: job.id, partition: 0, index: SHARDS, shardId: 1, fence: { epoch: 1, seq: 1 }, device };
    const { inputList } = await attemptSpecOf(job, lease, outputs, tools);
    const list = await objects.open(inputList?.sha256 ?? '');
    const lines = Buffer.concat((await list?.stream.toArray()) ?? [])
      .toString()
      .trim()
      .split('\n');
    const readers = lines.map((line) => signer.check('GET', readInputLine(line).get?.url ?? '').reader);
    expect([readers.length, ...new Set(readers)]).toEqual([SHARDS, `${device}.job`]);
  }
});

it.each([
  ['an ordinary job', {}, []],
  ['a session', { publish: [8888] }, ['isAttended', 'growsMemory']],
  ['a model server', { server: { order: {} } }, ['leavesAtOnce', 'servesModel', 'growsMemory']],
  ['the build of a model server', { forServer: true }, ['servesModel']],
  ['a job that takes calls', { open: { calls: {} } }, ['leavesAtOnce']],
])('the command of %s states its policy', async (_name, fields, expected) => {
  const spec = { ...JobSpec.parse({ version: 1, name: 'a', run: 'true', shards: { count: 1 } }), ...fields };
  const job = { id: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90', partition: 0, spec } as JobRow;
  const command = await attemptSpecOf(job, { index: 0, fence: { epoch: 1, seq: 1 } }, [], { objects: memoryObjects(), terms });
  expect(['leavesAtOnce', 'isAttended', 'servesModel', 'growsMemory'].filter((name) => command[name] === true)).toEqual(expected);
});
