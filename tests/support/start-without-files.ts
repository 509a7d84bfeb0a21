/**
 * A stand-in for an agent that has run out of file descriptors. It starts an engine anyway, and prints why that ended. Run it with a low
 * limit of open files. Arguments: MODEL, and PROGRAM for a llama-server.
 */
import { closeSync, openSync } from 'node:fs';

import type { EngineEvents } from '#agent/inference/engine.ts';
import { forkHost } from '#agent/inference/llama-cpp/forked-host.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import { realHost } from '#runtime/host.ts';

const [modelPath = '', program] = process.argv.slice(2);
const start = program === undefined ? null : llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath) });
const taken: number[] = [];
const events: EngineEvents = {
  onMessage() {},
  onFault() {},
  onLine() {},
  onExit(reason) {
    for (const file of taken) closeSync(file);
    process.stdout.write(`${reason}\n`);
  },
};
// Open stdout while descriptors are still available.
process.stdout.write('');
try {
  for (;;) taken.push(openSync(modelPath, 'r'));
} catch {
  // Two descriptors are enough to find a free port (some libuv releases need both) and to read the model's header, but not for the pipes of
  // a child process.
  for (const file of taken.splice(-2)) closeSync(file);
}
const engine = start?.(events) ?? forkHost({}, events);
engine.send({ type: 'load', options: { modelPath, contextSize: 64, sequences: 1, threads: 1, gpu: false, overheadBytes: 2 ** 30 } });
