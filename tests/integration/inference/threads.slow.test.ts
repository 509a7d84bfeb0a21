import { readdirSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';

import { expect, it } from 'vitest';

import { waitUntil } from '#tests/support/wait-until.ts';

import { modelOnTrial } from './model-on-trial.ts';

it('a model uses the number of threads that was set last', async () => {
  const { model, generate } = await modelOnTrial({}, { threads: 2 });
  await model.load();
  await generate('Hello').ended;
  /** The peak thread count of its process during prefill. The engine starts its own threads for each batch. */
  const threadsOf = async (beginning: string): Promise<number> => {
    let reads = true;
    const answer = generate(beginning + ' and one'.repeat(95), { maxTokens: 1 }).ended.then(() => (reads = false));
    let max = 0;
    const look = async (): Promise<void> => {
      max = Math.max(max, readdirSync(`/proc/${model.pid}/task`).length);
      await delay(1);
      if (reads) await look();
    };
    await look();
    await answer;
    return max;
  };
  model.useThreads(1);
  const alone = await threadsOf('one');
  model.useThreads(2);
  // A thread lives for one batch and may fall between two polls. The test then sends another prompt, since a cached one is not read again.
  let [prompts, threads] = [0, alone];
  await waitUntil('a second thread is seen', async () => (threads = await threadsOf(`two ${++prompts}`)) > alone);
  expect(threads).toBe(alone + 1);
});
