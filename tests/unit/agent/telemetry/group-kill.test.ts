import { expect, it } from 'vitest';

import { programLimits } from '#agent/drivers/process/program-limits.ts';
import { type Watched, watchLimits } from '#agent/drivers/process/watch-limits.ts';
import type { TreeUsage } from '#agent/sandbox/process-tree.ts';
import { findGroupKill } from '#agent/telemetry/group-kill.ts';
import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';

it.each([
  [1, 8192 * MIB, 768 * MIB],
  [1, 1024 * MIB, 256 * MIB],
  [1, 'max', undefined],
  [0, 8192 * MIB, undefined],
])('a container with memory.oom.group %i and the limit %s has the margin %s', (group, limit, margin) => {
  const files: Record<string, string> = {
    '/proc/self/cgroup': '0::/pod\n',
    '/sys/fs/cgroup/pod/memory.oom.group': `${group}\n`,
    '/sys/fs/cgroup/pod/memory.max': `${limit}\n`,
  };
  expect(findGroupKill((file) => files[file] ?? '', 4)?.marginBytes).toBe(margin);
});

it.each([
  [120, 30],
  [0, 15],
  [10_000, 200],
])('a shard that could fill its container in %i ms is sampled again after %i ms', async (ms, expected) => {
  let timers: { ms: number; run: () => void }[] = [];
  const { clock, scheduler } = realHost();
  const after: typeof scheduler.after = (delay, run) => {
    const timer = { ms: delay, run };
    timers.push(timer);
    return { cancel: () => void (timers = timers.filter((each) => each !== timer)) };
  };
  const watched = {
    tree: { sample: async () => ({ memoryBytes: 0, exceeded: null }) },
    limits: programLimits({ memoryMiB: 4096, timeoutSeconds: 60, outputMiB: 1 }),
    output: {},
  } as Watched;
  const host = { clock: { ...clock, now: () => 0 }, scheduler: { ...scheduler, after } };
  const watch = watchLimits(host, watched, { marginBytes: 0, untilFullMs: () => ms });
  timers.splice(0)[0]?.run();
  await expect.poll(() => timers[0]?.ms).toBe(expected);
  await watch.stop();
});

it.each([
  [99, ['memory']],
  [97, ['hold', 'memory', 'release']],
])('a shard is suspended during a slow sample only if the container fills: %i percent stays free', async (laterMs, expected) => {
  const events: string[] = [];
  const sample = Promise.withResolvers<TreeUsage>();
  const watched = {
    tree: { sample: () => sample.promise },
    limits: programLimits({ memoryMiB: 4096, timeoutSeconds: 60, outputMiB: 1 }),
    scratch: { check: async () => null },
    output: { resultBytes: () => 0 },
    end: (cause: string) => events.push(cause),
    hold() {
      events.push('hold');
      return () => events.push('release');
    },
  } as unknown as Watched;
  let reads = 0;
  const watch = watchLimits(realHost(), watched, { marginBytes: 0, untilFullMs: () => ((reads += 1) === 1 ? 100 : laterMs) });
  await expect.poll(() => reads).toBeGreaterThan(2);
  sample.resolve({ memoryBytes: 0, exceeded: 'memory' });
  await watch.stop();
  expect(events).toEqual(expected);
});

it.each([
  [100, 0.9, ['sample', 'hold', 'sample']],
  [100, 1, ['sample', 'sample']],
  [1, 0.9, ['sample', 'sample']],
])('after a sample of %i ms that leaves %f of the free memory, the steps are %j', async (sampleMs, left, expected) => {
  const events: string[] = [];
  let [now, freeMs] = [0, 100];
  async function sample() {
    events.push('sample');
    now += sampleMs;
    freeMs *= left;
    return { memoryBytes: 0, exceeded: null };
  }
  const watched = {
    tree: { sample },
    limits: programLimits({ memoryMiB: 4096, timeoutSeconds: 60, outputMiB: 1 }),
    scratch: { check: async () => null },
    output: { resultBytes: () => 0 },
    hold: () => void events.push('hold'),
  } as unknown as Watched;
  const { clock, scheduler } = realHost();
  const watch = watchLimits({ clock: { ...clock, now: () => now }, scheduler }, watched, { marginBytes: 0, untilFullMs: () => freeMs });
  await expect.poll(() => events.slice(0, expected.length)).toEqual(expected);
  await watch.stop();
});
