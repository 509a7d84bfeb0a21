import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { workerData } from 'node:worker_threads';

import { watchMemory } from '#runtime/os/memory-watch.ts';

import type { Verdict } from '../child-verdict.ts';
import type { LifelineOrder } from './attempt-protocol.ts';

/**
 * The second thread of a driver's child. It passes on that a checkpoint is wanted, and kills the process, which the module may keep busy for
 * ever, when one of two things happens: the agent is gone (its end of our standard input closes, even if it was killed), or the process takes far
 * more memory than the module's limit explains (a compiler fed with malice).
 */

const VERDICT = 1;

const { wanted, processMiB } = workerData as LifelineOrder;
const lifeline = new Socket({ fd: 0, readable: true, writable: false });
// The request was read before this thread began: whatever comes after it asks for a checkpoint.
lifeline.on('data', () => Atomics.store(new Int32Array(wanted), 0, 1));
lifeline.on('error', die);
lifeline.on('close', die);
watchMemory({ limit: () => processMiB * 1024 * 1024, exceeded: outgrown });

function outgrown(used: number): void {
  const reason = `the attempt's process took ${Math.round(used / 1024 / 1024)} MiB of memory`;
  writeSync(VERDICT, `${JSON.stringify({ ok: false, reason } satisfies Verdict)}\n`);
  die();
}

function die(): void {
  process.kill(process.pid, 'SIGKILL');
}
