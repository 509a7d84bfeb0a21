import { writeSync } from 'node:fs';
import { isMainThread, Worker } from 'node:worker_threads';

import { MIB } from '#contract/primitives.ts';
import { messageOf } from '#runtime/errors.ts';
import { watchMemory } from '#runtime/os/memory-watch.ts';
import { ownBytes, preferForOomKill } from '#runtime/os/process-memory.ts';

import type { GraphTrial } from './onnx-trial.ts';

/** Runs a graph once in a worker thread, while the main thread enforces the limits. It writes the reason for a failure to stdout. */

const { file, contextSize, memoryBytes, cpuSeconds } = JSON.parse(process.argv[2] ?? '') as GraphTrial;

function fail(reason: string): void {
  try {
    writeSync(1, reason);
  } finally {
    // `process.exit` would wait for the thread.
    process.kill(process.pid, 'SIGKILL');
  }
}

if (isMainThread) {
  preferForOomKill();
  watchMemory({
    limit: () => memoryBytes,
    used: ownBytes,
    exceeded: () => fail(`its trial needs more than ${Math.round(memoryBytes / MIB)} MiB of memory`),
  });
  setInterval(() => {
    const { user, system } = process.cpuUsage();
    if (user + system > cpuSeconds * 1e6) fail(`its trial needs more than ${cpuSeconds} s of CPU time`);
  }, 200);
  process.stdin.on('end', () => fail('the pull has ended')).resume();
  new Worker(import.meta.filename, { argv: process.argv.slice(2) })
    .on('error', (error) => fail(messageOf(error)))
    .on('exit', (code) => process.exit(code));
} else {
  const { OnnxModel } = await import('./onnx-model.ts');
  const model = await OnnxModel.open(file, { contextSize, threads: 1 });
  await model.computeSample(1, model.text.contextSize);
  await model.close();
}
