import { readdirSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';

import { expect, it } from 'vitest';

import { waitUntil } from '#tests/support/wait-until.ts';

import { modelOnTrial } from './model-on-trial.ts';

it('a model computes on as many threads as it was told last', async () => {
  const { model, generate } = await modelOnTrial({}, { threads: 2 });
  await model.load();
  await generate('Hello').ended;
  /** The most threads that its process has while it reads: the engine starts its own for each batch. */
  const threadsOf = async (beginning: string): Promise<number> => {
    let reads = true;
    const answer = generate(beginning + ' and one'.repeat(95), { maxTokens: 1 }).ended.then(() => (reads = false));
    let most = 0;
    const look = async (): Promise<void> => {
      most = Math.max(most, readdirSync(`/proc/${model.pid}/task`).length);
      await delay(1);
      if (reads) await look();
    };
    await look();
    await answer;
    return most;
  };
  model.useThreads(1);
  const alone = await threadsOf('one');
  model.useThreads(2);
  // A thread lives for one batch, and may do so between two looks: then another prompt is read. What was read once is not read again.
  let [prompts, threads] = [0, alone];
  await waitUntil('a second thread is seen', async () => (threads = await threadsOf(`two ${++prompts}`)) > alone);
  expect(threads).toBe(alone + 1);
});
