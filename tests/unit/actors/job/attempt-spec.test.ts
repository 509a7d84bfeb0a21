import path from 'node:path';

import { expect, it } from 'vitest';

import { rememberSigned, attemptSpecOf } from '#actors/job/attempt-spec.ts';
import { inputParts } from '#agent/bundle/input-parts.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Body, ObjectRef } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { messageSize } from '#runtime/link/message-size.ts';
import type { JobRow } from '#store/rows.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const MIB = 1_048_576;
const SHARDS = 6_000;

/** The maximum size of an inline output. */
function bytesOf(index: number): Uint8Array {
  return new Uint8Array(Buffer.alloc(4_096, `output ${index};`));
}

it('a merge of thousands of outputs fits into a message, and its agent reads them in their order', async () => {
  const objects = memoryObjects();
  const recorded: ObjectRef[] = [];
  const module = { sha256: '0'.repeat(64), size: 1 };
  const spec = JobSpec.parse({ version: 1, name: 'sums', kind: 'wasm', module, shards: { count: SHARDS }, merge: { module } });
  const job = { id: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90', partition: 0, spec } as JobRow;
  const lease = { job: job.id, partition: 0, index: SHARDS, shardId: 1, fence: { epoch: 1, seq: 1 }, device: 'dev-0000000001' };
  const all = Array.from({ length: SHARDS }, (_, index) => bytesOf(index));
  const outputs = all.map((bytes) => ({ sha256: sha256Hex(bytes), size: bytes.length }));
  const now = (): number => 0;
  const command = await attemptSpecOf(job, lease, outputs, {
    objects,
    shared: rememberSigned(now),
    mergedInputs: rememberSigned(now),
    // Every other one was uploaded.
    smallOutputs: async ({ from, to }) =>
      new Map(all.slice(from, to).flatMap((bytes, n) => ((from + n) % 2 === 0 ? [[sha256Hex(bytes), bytes] as const] : []))),
    record: async (ref) => void recorded.push(ref),
  });
  expect(messageSize(command, MIB)).toBeLessThan(10_000);
  expect(recorded).toHaveLength(1);

  const { inputList } = command;
  const list = await objects.open(inputList?.sha256 ?? '');
  const bytes = Buffer.concat((await list?.stream.toArray()) ?? []);
  const transfer = { gridUrl: 'http://127.0.0.1', signal: new AbortController().signal, after: () => ({ cancel() {} }), random: () => 0 };
  const folder = await temporaryFolder('inputs');
  const listed = { input: [], inputList: { sha256: inputList?.sha256 ?? '', size: inputList?.size ?? 0, bytes } };
  const parts: Body[] = [];
  for await (const part of inputParts(listed, path.join(folder, 'inputs'), transfer)) parts.push(part);
  expect(parts.map(({ sha256, size }) => ({ sha256, size }))).toEqual(outputs);
  expect(parts.every((part, index) => (index % 2 === 0 ? part.bytes?.length === part.size : part.get?.method === 'GET'))).toBe(true);
  expect(sha256Hex(parts[42]?.bytes ?? new Uint8Array())).toBe(parts[42]?.sha256);
});
