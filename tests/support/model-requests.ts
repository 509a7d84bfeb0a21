import { randomUUID } from 'node:crypto';

import { generationActor } from '#actors/generation/generation.actor.ts';
import { explainingRefusals } from '#coordinator/demand/explain-refusals.ts';
import type { PoolDemand } from '#coordinator/demand/pool-demand.ts';

import { inventHeader } from './gguf/invented-header.ts';
import type { OfficeGrid } from './office-grid.ts';

/** Stores a model of 4.5 GiB. Returns a function that sends a request for it, and resolves to the message of its refusal. */
export async function refusedRequests({ store, services, refs, host, system, pass }: OfficeGrid, demand: PoolDemand) {
  const [model, sha256] = ['large', 'b'.repeat(64)];
  const row = { name: model, sha256, size: 4.5 * 1024 ** 3, chunks: sha256, header: inventHeader(), adapter: null };
  await store.storeModel({ ...row, contextSize: 512, source: 'invented', createdAt: 1 });
  refs.models.reload();
  await pass(100);
  const [found] = await Promise.all([refs.models.find(model, { timeoutMs: 1_000 }), pass(100)]);
  if (found === null) throw new Error('the model is unknown');
  const own = { services, usageLog: refs.usageLog, answers: null, attemptId: randomUUID };
  const generate = explainingRefusals(
    (args) => system.spawn({ actor: generationActor, restart: 'temporary', args: { ...args, ...own } }),
    demand,
    store,
    host,
  );
  return async (tenant = 'default'): Promise<string | undefined> => {
    let message: string | undefined;
    generate({
      generation: randomUUID(),
      model,
      modelFile: sha256,
      pool: found.pool,
      work: { request: { prompt: 'Count', sampling: { maxTokens: 1, temperature: 0, topP: 1, seed: 1, stop: [] } } },
      usage: { tenant, apiKey: 'key' },
      sink: { started() {}, text() {}, ended() {}, refused() {}, failed: (error) => void (message = error.message) },
    });
    await pass(2_000);
    return message;
  };
}
