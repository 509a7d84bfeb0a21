import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import { createAttemptReporter, progressIn } from '#agent/attempt/attempt-reporter.ts';
import { LogBuffer } from '#agent/attempt/log-buffer.ts';
import { AttemptReportMessage, LOG_HEAD_BYTES, LOG_TAIL_BYTES, type LogChunk } from '#contract/agent/attempt-report.ts';
import type { WatchRecord } from '#contract/agent/watch-record.ts';

function reporting(resultLogBytes?: number) {
  const sent: AttemptReportMessage[] = [];
  const timers: (() => void)[] = [];
  const waiting: (() => void)[] = [];
  const reporter = createAttemptReporter({
    fence: { epoch: 1, seq: 1 },
    after: (_ms, run) => timers.push(run),
    send(message, taken) {
      sent.push(AttemptReportMessage.parse(message));
      if (taken) waiting.push(taken);
    },
    resultLogBytes,
  });
  const runAll = (calls: (() => void)[]) => () => calls.splice(0).forEach((call) => call());
  return { reporter, sent, tick: runAll(timers), take: runAll(waiting) };
}

it('keeps the head and the tail of a stream at their offsets, however it is written and taken', async () => {
  const stream = Buffer.from(Array.from({ length: 3_000_000 }, (_, n) => n % 251));
  const steps = fc.array(fc.record({ size: fc.oneof(fc.nat(100), fc.nat(700_000)), takes: fc.boolean() }), { maxLength: 8 });
  await fc.assert(
    fc.property(steps, (writes) => {
      const buffer = new LogBuffer('stdout');
      const chunks: LogChunk[] = [];
      let written = 0;
      for (const { size, takes } of writes) {
        const bytes = stream.subarray(written, written + size);
        buffer.write(bytes);
        written += bytes.length;
        if (takes) chunks.push(...buffer.take());
      }
      chunks.push(...buffer.take());
      let end = 0;
      for (const { offset, bytes } of chunks) {
        expect(stream.subarray(offset, offset + bytes.length).equals(bytes)).toBe(true);
        expect(offset === end || (offset > end && end >= LOG_HEAD_BYTES && bytes.length === LOG_TAIL_BYTES)).toBe(true);
        end = offset + bytes.length;
      }
      expect(end).toBe(written);
    }),
    { numRuns: 40 },
  );
});

it('has one report at a time wait for the link, and reads progress from lines that arrive in pieces', () => {
  const { reporter, sent, tick, take } = reporting();
  reporter.log('stderr', Buffer.from('progress 1/4\nprogr'));
  tick();
  reporter.log('stderr', Buffer.from('ess 3/4\n'));
  tick();
  expect(sent.map(({ progress }) => progress)).toEqual([0.25]);
  take();
  tick();
  reporter.end({ ok: false, reason: 'failed', exitCode: 3, seconds: 2, peakMemoryBytes: 5 });
  expect(sent.slice(1)).toMatchObject([
    { progress: 0.75, logs: [{ stream: 'stderr', offset: 18 }] },
    { logs: [], usage: { exitCode: 3, seconds: 2, peakMemoryBytes: 5 } },
  ]);
});

it('shortens stdout only when it is stored as the result', () => {
  const offsets = [true, false].map((ok) => {
    const { reporter, sent } = reporting(4);
    reporter.log('stdout', Buffer.from('0123456789'));
    const only = reporter.end(ok ? { ok, seconds: 1, size: 10 } : { ok, reason: 'failed', exitCode: 70_000 });
    return (only?.message ?? sent[0])?.logs[0]?.offset;
  });
  expect(offsets).toEqual([6, 0]);
});

it.each([
  ['a short success', 10, false, true],
  ['an attempt with much stderr', 5_000, false, false],
  ['an attempt that has reported before', 10, true, false],
])('leaves the report to the vote only for a short success: %s', (_name, size, ticks, isLeft) => {
  const { reporter, sent, tick } = reporting(4);
  reporter.log('stderr', Buffer.alloc(size));
  if (ticks) tick();
  const only = reporter.end({ ok: true, seconds: 1, size: 0 });
  expect([only !== undefined, sent.some(({ usage }) => usage !== undefined)]).toEqual([isLeft, !isLeft]);
});

it.each([
  ['progress 3/40\n', 0.075],
  ['Progress: 45% of the rows\n', 0.45],
  ['progress 0.2\rprogress 1 of 2\r', 0.5],
  ['progress 50\n', undefined],
  ['progress 1/0\n', undefined],
  ['no progress 1/2\n', undefined],
])('reads %j as %s', (lines, share) => {
  expect(progressIn(lines)).toBe(share);
});

it('sends only the latest record of a running command, once, and then its last record', () => {
  const { reporter, sent, tick, take } = reporting();
  const record = (path: string): WatchRecord => ({ observations: [['missing', path, '']], seconds: 0, failed: false });
  reporter.recordSoFar(record('a'));
  reporter.recordSoFar(record('b'));
  tick();
  take();
  tick();
  reporter.recordSoFar(record('unsent'));
  reporter.record(record('c'));
  reporter.end(null);
  tick();
  expect(sent.map((each) => each.record)).toEqual([record('b'), record('c')]);
});
