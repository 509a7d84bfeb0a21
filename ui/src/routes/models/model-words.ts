import type { ModelKind } from '#contract/inference/model-kind.ts';
import type { ModelReport } from '#contract/inference/models.ts';

import type { CellKind } from '../../charts/cell-kinds.ts';
import { counted } from '../../parts/format.ts';

/** Whether a model answers at once, and if not, what it would take. */
export function standingOf({ replicas, stored, fitsOn }: ModelReport): { readonly kind: CellKind; readonly text: string } {
  const ready = replicas.filter(({ state }) => state === 'ready').length;
  if (ready > 0) return { kind: 'agreed', text: `ready on ${counted(ready, 'device')}` };
  if (replicas.some(({ state }) => state === 'loading' || state === 'downloading')) return { kind: 'running', text: 'loading' };
  if (replicas.length > 0 && replicas.every(({ state }) => state === 'failed')) return { kind: 'failed', text: 'could not be loaded' };
  if (replicas.length > 0 || (stored && fitsOn.length > 0)) return { kind: 'idle', text: 'loads on first request' };
  return { kind: 'blocked', text: 'fits on no device' };
}

/** A first request to each kind: where it goes, and what it says beside the model's name. */
const FIRST_REQUESTS: Readonly<Record<ModelKind, readonly [path: string, asks: object]>> = {
  chat: ['chat/completions', { messages: [{ role: 'user', content: 'Hello' }] }],
  text: ['completions', { prompt: 'Hello', max_tokens: 64 }],
  embeddings: ['embeddings', { input: 'Hello' }],
  rerank: ['rerank', { query: 'Where is it warm?', documents: ['Oslo has snow.', 'Cairo has sun.'] }],
};

/** A request that the model can answer, as a command. */
export function commandFor(model: string, { origin, key, kind }: { origin: string; key: string; kind: ModelKind }): string {
  const [path, asks] = FIRST_REQUESTS[kind];
  // Machines name their models as they like. An apostrophe would end the quotes, and the shell would run the rest of the name.
  const body = JSON.stringify({ model, ...asks }).replaceAll("'", '\\u0027');
  return `curl ${origin}/v1/${path} -H 'authorization: Bearer ${key}' -H 'content-type: application/json' -d '${body}'`;
}
