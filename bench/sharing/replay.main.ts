import { parentPort, workerData } from 'node:worker_threads';

import { useQuickIdentity } from '#tests/simulation/quick-identity/use.ts';

import type { ReplayTask } from './replay.ts';

/** The thread of one replay. */

useQuickIdentity();
const { replay } = await import('./replay.ts');
parentPort?.postMessage(await replay(workerData as ReplayTask));
