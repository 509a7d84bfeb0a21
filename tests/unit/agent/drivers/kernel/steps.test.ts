import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, vi } from 'vitest';

import { runBatches } from '#agent/drivers/kernel/child/batches.ts';
import { checkpointSize, type KernelState, restoreCheckpoint, writeCheckpoint } from '#agent/drivers/kernel/child/checkpoint-file.ts';
import type { KernelDevice } from '#agent/drivers/kernel/child/device.ts';
import { openKernelCheckpoints } from '#agent/drivers/kernel/kernel-checkpoints.ts';
import { kernelProgramOf } from '#agent/drivers/kernel/kernel-program.ts';
import type { KernelLaunch } from '#contract/jobs/kernels/gpu-kernel.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const LAUNCH: KernelLaunch = { workgroups: [1], outputBytes: 6, steps: 10 };

describe('batches of steps', () => {
  it.each([
    [10, 5, 45, [1, 2, 4, 8, 10, 10, 5]],
    [500, 0, 3, [1, 1, 1]],
    [0, 0, 1023, [1, 2, 4, 8, 16, 32, 64, 128, 256, 256, 256]],
  ])('grow to 100 ms with steps of %i ms, and launch each step once', async (stepMs, first, total, expected) => {
    const counts: number[] = [];
    let [clock, next] = [0, first];
    const launch = async (from: number, count: number): Promise<void> => {
      expect(from).toBe(next);
      [clock, next] = [clock + count * stepMs, next + count];
      counts.push(count);
    };
    for await (const done of runBatches(launch, first, total, () => clock)) expect(done).toBe(next);
    expect(counts).toEqual(expected);
  });
});

describe('the checkpoint of a kernel', () => {
  const device = {
    write: async (buffer: Uint8Array, offset: number, bytes: Uint8Array) => buffer.set(bytes, offset),
    read: async (buffer: Uint8Array, offset: number, into: Uint8Array) => into.set(buffer.subarray(offset, offset + into.length)),
  } as KernelDevice<Uint8Array>;
  const stateOf = (fill: number, identity = 'a'.repeat(64)): KernelState<Uint8Array> => ({
    device,
    identity,
    buffers: [6, 4].map((bytes, n) => ({ handle: new Uint8Array(n === 0 ? 8 : 4).fill(fill * (n + 1)), bytes })),
  });

  async function written(): Promise<string> {
    const file = path.join(await temporaryFolder('checkpoint'), 'file');
    await writeCheckpoint(file, stateOf(7), 3);
    return file;
  }

  it('restores the buffers with their padding', async () => {
    const restored = stateOf(0);
    expect([await restoreCheckpoint(await written(), restored, 10), restored]).toEqual([3, stateOf(7)]);
  });

  it('is refused if any byte is changed or missing', async () => {
    const file = await written();
    const whole = readFileSync(file);
    for (let at = 0; at < whole.length; at++) {
      for (const damaged of [whole.with(at, (whole[at] ?? 0) ^ 1), whole.subarray(0, at)]) {
        writeFileSync(file, damaged);
        await expect(restoreCheckpoint(file, stateOf(0), 10)).rejects.toMatchObject({ code: 'KERNEL_CHECKPOINT' });
      }
    }
  });

  it('is refused for another launch', async () => {
    await expect(restoreCheckpoint(await written(), stateOf(0, 'b'.repeat(64)), 10)).rejects.toThrow('another kernel, input or launch');
  });

  it('is handed over only as a regular file of the right size, in order', async () => {
    const [folder, made] = [await temporaryFolder('checkpoint'), vi.fn()];
    const { task, ...checkpoints } = await openKernelCheckpoints({ folder, made, everyMs: 1, module: '', inputDigest: '' }, LAUNCH);
    const live = (steps: number): string => path.join(task.folder, String(steps));
    writeFileSync(live(5), Buffer.alloc(checkpointSize([6])));
    symlinkSync(live(5), live(1));
    writeFileSync(live(2), 'short');
    mkdirSync(live(3));
    expect([1, 2, 3, 4, 5, 5].map((steps) => checkpoints.take(steps) === null)).toEqual([false, false, false, false, true, false]);
    expect(made.mock.calls).toEqual([[path.join(folder, 'step-5'), 5]]);
  });
});

describe('the scalars of a shard', () => {
  const scalars = [
    { name: 'inputBytes', type: 'u32' },
    { name: 'n', type: 'i32' },
  ] as const;
  const scalarsFor = (arg: string): unknown =>
    kernelProgramOf({
      module: Buffer.from('@compute'),
      launch: { ...LAUNCH, scalars: [...scalars] },
      language: 'wgsl',
      args: [arg],
      inputBytes: 9,
    }).scalars;

  it('have the declared order and the size of the input', () => {
    expect(scalarsFor('n=-3')).toEqual([
      { ...scalars[0], value: 9 },
      { ...scalars[1], value: -3 },
    ]);
  });

  it.each(['n=0.5', 'n=2147483648'])('refuse %s instead of rounding it', (arg) => {
    expect(() => scalarsFor(arg)).toThrow(`${arg} is not a value of the type i32`);
  });
});
