import { execFileSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

/** Fills glibc's heap with buffers of 64 KiB, and frees all but every hundredth. */
const SCRIPT = `
  import { readFileSync } from 'node:fs';
  import { trimNativeHeap } from '#runtime/os/native-heap.ts';
  import { ownBytes } from '#runtime/os/process-memory.ts';
  const allocate = () => Array.from({ length: 16 * process.argv[1] }, () => Buffer.alloc(65536, 1)).filter((_, n) => n % 100 === 0);
  globalThis.kept = allocate();
  // The second collection waits until the buffers of the first are freed.
  gc();
  gc();
  const before = ownBytes();
  trimNativeHeap();
  const hasKoffi = readFileSync('/proc/self/maps', 'utf8').includes('koffi');
  console.log(JSON.stringify({ returnedMiB: (before - ownBytes()) / 2 ** 20, hasKoffi }));`;

function trimAfterFreeing(mib: number): { returnedMiB: number; hasKoffi: boolean } {
  const args = ['--expose-gc', '--input-type=module', '--eval', SCRIPT, String(mib)];
  return JSON.parse(execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }));
}

const onLinux = it.runIf(process.platform === 'linux');

onLinux('freed buffers do not stay resident below a buffer that is still used', () => {
  expect(trimAfterFreeing(128).returnedMiB).toBeGreaterThan(90);
});

onLinux('a process with little native memory does not load koffi', () => {
  expect(trimAfterFreeing(1).hasKoffi).toBe(false);
});
