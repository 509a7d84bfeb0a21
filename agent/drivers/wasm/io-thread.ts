import { Socket } from 'node:net';
import { parentPort, workerData } from 'node:worker_threads';

import { watchMemory } from '#runtime/os/memory-watch.ts';

import { memoryLimitExceeded } from '../memory-limit.ts';
import { type AttemptRequest, FRAME, frameDecoder, type IoThreadData, type ReceivedAttempt } from './attempt-protocol.ts';
import { createOutbox } from './outbox.ts';
import { exitNow, transmit } from './runner-pipe.ts';

/**
 * The second thread of a WASM runner, which stays responsive while a module blocks the main thread. It receives the agent's frames and
 * flushes the module's output. It kills the process when the agent is gone (the standard input closes even if the agent was killed) and when
 * the process exceeds its memory limit.
 */

const FLUSH_EVERY_MS = 100;

const { checkpointRequested, outbox: outboxMemory, memoryMiB, processMiB } = workerData as IoThreadData;
const outbox = createOutbox(outboxMemory, transmit);
let input = new Uint8Array();

function receive(type: number, payload: Buffer): void {
  if (type === FRAME.checkpointNow) Atomics.store(new Int32Array(checkpointRequested), 0, 1);
  if (type === FRAME.input) input = new Uint8Array(payload);
  if (type !== FRAME.request) return;
  const request = JSON.parse(payload.toString()) as AttemptRequest;
  parentPort?.postMessage({ request, input } satisfies ReceivedAttempt, [input.buffer]);
  input = new Uint8Array();
}

const agent = new Socket({ fd: 0, readable: true, writable: false });
agent.on('data', frameDecoder(Number.POSITIVE_INFINITY, receive));
agent.on('error', exitNow);
agent.on('close', exitNow);

setInterval(() => outbox.flush(), FLUSH_EVERY_MS);
watchMemory({
  limit: () => processMiB * 1024 * 1024,
  exceeded(usedBytes) {
    outbox.send(FRAME.verdict, memoryLimitExceeded(usedBytes, memoryMiB));
    exitNow();
  },
});
