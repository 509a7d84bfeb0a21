import { Readable } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';

import { type BatchObject, parseBatch } from '#gateway/dialects/openai/batches/batch-object.ts';
import { Batches } from '#gateway/dialects/openai/batches/batches.ts';
import { openAiError } from '#gateway/dialects/openai/errors.ts';
import { saveFile } from '#gateway/dialects/openai/files.ts';
import { AdmissionControl } from '#gateway/inference/admission.ts';
import type { InferenceContext } from '#gateway/inference/intake.ts';
import type { GridError } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryStore } from './memory-store/memory-store.ts';
import type { BatchRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import { logRecord } from './log-record.ts';
import { memoryObjects } from './memory-objects.ts';

const ENDPOINT = '/v1/chat/completions';
export const KEY = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;
const ALL = (_line: { model: string; q: string }): boolean => true;

/** Coordinators on one store, in virtual time. A completion takes a second. */
export function batchScene() {
  const host = virtualHost(1);
  const objects = memoryObjects();
  const store = createMemoryStore();
  const asked: string[] = [];
  let ids = 0;
  let failures = 0;
  /** The error that the lines that `isRefused` selects get instead of a completion. */
  let refusal: GridError | null = null;
  let isRefused = ALL;
  const names = ['m'];

  /** A line with `crashes` kills its coordinator. A dead one never hears from the store again. */
  function coordinator(): { batches: Batches; context: InferenceContext; kill: () => void; isDead: () => boolean } {
    let isDead = false;
    const flaky: Store = {
      ...store,
      async recordBatchResults(...results) {
        if ((failures -= 1) >= 0) throw new Error('the disk is full');
        return store.recordBatchResults(...results);
      },
    };
    const mortal = new Proxy(flaky, { get: (all, name: keyof Store) => (isDead ? () => new Promise(() => {}) : all[name]) });
    const services = { store: mortal, objects, log: logRecord(), retrying: async <T>(work: () => Promise<T>) => work() };
    const models = { names: async () => names.map((name) => ({ model: { name } })) };
    const args = { services, host, models, randomId: () => `id-${(ids += 1)}` } as unknown as InferenceContext['args'];
    const context = { args, admission: new AdmissionControl(store, host.clock) };
    const batches = new Batches(context, {
      async [ENDPOINT](_context, { by, body }) {
        const { headers } = await context.admission.admit(by, () => 0);
        const { model, q, crashes, data, ms = 1_000 } = body as { model: string; q: string; crashes?: string; data?: unknown; ms?: number };
        isDead ||= crashes === q;
        if (isDead) return new Promise(() => {});
        if (refusal !== null && isRefused({ model, q }))
          return { headers, over: Promise.resolve(openAiError(refusal, 'r')), cancel: () => {} };
        asked.push(q);
        const { promise, resolve } = Promise.withResolvers<{ status: number; body: object }>();
        const timer = host.scheduler.after(ms, () =>
          resolve({
            status: 200,
            body: { data, usage: { prompt_tokens: 3, completion_tokens: 2, completion_tokens_details: { reasoning_tokens: 1 } } },
          }),
        );
        const cancel = (): void => {
          timer.cancel();
          resolve({ status: 503, body: {} });
        };
        return { headers, over: promise, cancel };
      },
    });
    return { batches, context, kill: () => void (isDead = true), isDead: () => isDead };
  }

  async function submit(
    { context }: { context: InferenceContext },
    lines: number,
    { id = 'batch_1', model = 'm', seconds = 86_400, more = {} } = {},
  ): Promise<BatchRow> {
    const text = Array.from({ length: lines }, (_, n) =>
      JSON.stringify({ custom_id: `${n}`, method: 'POST', url: ENDPOINT, body: { model, q: `${n}`, ...more } }),
    );
    const file = await saveFile(context, {
      tenant: 't',
      purpose: 'batch',
      filename: 'f',
      read: () => Readable.from([Buffer.from(text.join('\n'))]),
    });
    const now = Math.floor(host.clock.wall() / 1_000);
    const never = { in_progress_at: null, finalizing_at: null, completed_at: null, failed_at: null, expired_at: null, cancelling_at: null, cancelled_at: null }; // prettier-ignore
    const batch: BatchObject = {
      id, object: 'batch', endpoint: ENDPOINT, model: null, errors: null, input_file_id: file.id, completion_window: '24h',
      status: 'validating', output_file_id: null, error_file_id: null, created_at: now, expires_at: now + seconds, ...never,
      request_counts: { total: 0, completed: 0, failed: 0 }, metadata: null,
    }; // prettier-ignore
    const row = {
      id: batch.id,
      tenant: 't',
      apiKey: KEY.keyId,
      open: true,
      body: JSON.stringify(batch),
      createdAt: host.clock.wall(),
      cancelAt: null,
      suspicion: 0,
    };
    await store.saveBatch(row);
    return row;
  }

  async function shown(id = 'batch_1'): Promise<BatchObject> {
    const row = await store.findBatch(id);
    if (row === null) throw new Error('there is no batch');
    return parseBatch(row);
  }

  async function contentOf(id: string | null): Promise<string> {
    const file = await store.findFile(id ?? '');
    return (await textOf((await objects.open(file?.sha256 ?? ''))?.stream ?? Readable.from([]))).trimEnd();
  }

  return {
    host, store, objects, contentOf, asked, coordinator, submit, shown, names,
    failWrites: (times: number) => void (failures = times),
    refuse: (error: GridError | null, which = ALL) => void ([refusal, isRefused] = [error, which]),
  }; // prettier-ignore
}
