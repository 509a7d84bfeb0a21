import { expect, it } from 'vitest';

import { readLogs } from '#actors/job/views/read-logs.ts';
import { RESULT_LOG_BYTES } from '#contract/agent/attempt-report.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

const objects = memoryObjects();
const large = Buffer.from(`${'x'.repeat(100_000)}end`);

/** Each shard's stdout is its output. */
function pageOf(outputs: readonly Buffer[]) {
  const rows = outputs.map((_, index) => ({
    id: index + 1,
    index,
    attempt: index,
    device: 'a',
    stream: 'stdout',
    offset: 0,
    bytes: Buffer.alloc(0),
  }));
  const votes = outputs.map((bytes, seq) => ({
    fence: { seq },
    refusal: null,
    output: objects.keep(bytes),
    bytes: bytes === large ? null : bytes,
  }));
  const store = { readLogs: async () => rows, votesOf: async () => votes };
  const request = { index: null, streams: ['stdout'], order: 'arrival', after: '' } as const;
  return readLogs({ store, objects } as never, { id: 'job', spec: { kind: 'process' } } as never, request);
}

it('shows a stdout that is stored only as the result, and the end of a large one', async () => {
  const { entries } = await pageOf([Buffer.from('small'), large]);
  expect(entries.map(({ offset, base64 }) => [offset, Buffer.from(base64, 'base64').toString()])).toEqual([
    [0, 'small'],
    [large.length - RESULT_LOG_BYTES.process, large.subarray(-RESULT_LOG_BYTES.process).toString()],
  ]);
});

it('ends a page of large results at its size limit, and continues there', async () => {
  const { entries, next } = await pageOf(Array.from({ length: 100 }, () => large));
  expect([entries.length, next]).toEqual([64, '64']);
});
