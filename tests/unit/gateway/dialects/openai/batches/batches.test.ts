import { Readable } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';

import { describe, expect, it } from 'vitest';

import { type BatchObject, parseBatch } from '#gateway/dialects/openai/batches/batch-object.ts';
import { Batches } from '#gateway/dialects/openai/batches/batches.ts';
import { modelNotFound } from '#gateway/inference/errors.ts';
import { openAiError } from '#gateway/dialects/openai/errors.ts';
import { saveFile } from '#gateway/dialects/openai/files.ts';
import { AdmissionControl } from '#gateway/inference/admission.ts';
import type { InferenceContext } from '#gateway/inference/intake.ts';
import { GridError } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { BatchRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

const ENDPOINT = '/v1/chat/completions';
const KEY = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;

/** Coordinators on one store, in virtual time. A completion takes a second. */
function scene() {
  const host = virtualHost(1);
  const objects = memoryObjects();
  const store = createMemoryStore();
  const asked: string[] = [];
  let ids = 0;
  let failures = 0;
  /** The error that every line, or every line for one model, gets instead of a completion. */
  let refusal: GridError | null = null;
  let refusing: string | null = null;
  const names = ['m'];

  function coordinator(): { batches: Batches; context: InferenceContext } {
    const flaky: Store = {
      ...store,
      async recordBatchResults(...results) {
        if ((failures -= 1) >= 0) throw new Error('the disk is full');
        return store.recordBatchResults(...results);
      },
    };
    const services = { store: flaky, objects, log: logRecord(), retrying: async <T>(work: () => Promise<T>) => work() };
    const models = { names: async () => names.map((name) => ({ model: { name } })) };
    const args = { services, host, models, randomId: () => `id-${(ids += 1)}` } as unknown as InferenceContext['args'];
    const context = { args, admission: new AdmissionControl(store, host.clock) };
    const batches = new Batches(context, {
      async [ENDPOINT](_context, { by, body }) {
        const { headers } = await context.admission.admit(by, () => 0);
        const { model, q } = body as { model: string; q: string };
        if (refusal !== null && (refusing ?? model) === model)
          return { headers, over: Promise.resolve(openAiError(refusal, 'r')), cancel: () => {} };
        asked.push(q);
        const { promise, resolve } = Promise.withResolvers<{ status: number; body: object }>();
        const timer = host.scheduler.after(1_000, () =>
          resolve({
            status: 200,
            body: { usage: { prompt_tokens: 3, completion_tokens: 2, completion_tokens_details: { reasoning_tokens: 1 } } },
          }),
        );
        const cancel = (): void => {
          timer.cancel();
          resolve({ status: 503, body: {} });
        };
        return { headers, over: promise, cancel };
      },
    });
    return { batches, context };
  }

  async function submit(
    { context }: { context: InferenceContext },
    lines: number,
    { id = 'batch_1', model = 'm', seconds = 86_400 } = {},
  ): Promise<BatchRow> {
    const text = Array.from({ length: lines }, (_, n) =>
      JSON.stringify({ custom_id: `${n}`, method: 'POST', url: ENDPOINT, body: { model, q: `${n}` } }),
    );
    const file = await saveFile(context, { tenant: 't', purpose: 'batch', filename: 'f', bytes: Buffer.from(text.join('\n')) });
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
    host, store, contentOf, asked, coordinator, submit, shown, names,
    failWrites: (times: number) => void (failures = times),
    refuse: (error: GridError | null, model: string | null = null) => void ([refusal, refusing] = [error, model]),
  }; // prettier-ignore
}

describe('a batch', () => {
  it('reports the total usage of its completions', async () => {
    const { host, coordinator, submit, shown } = scene();
    const one = coordinator();
    await submit(one, 40);
    void one.batches.hold();
    await host.advance(60_000);
    expect(await shown()).toMatchObject({
      status: 'completed',
      usage: { input_tokens: 120, output_tokens: 80, output_tokens_details: { reasoning_tokens: 40 }, total_tokens: 200 },
    });
    one.batches.close();
  });

  it('is throttled by its key’s rate limit, and fails no line because of it', async () => {
    const { host, store, asked, coordinator, submit, shown } = scene();
    await store.setKeyLimits(KEY.keyId, { requestsPerMinute: 10, tokensPerMinute: null, monthlyTokens: null });
    const one = coordinator();
    await submit(one, 60);
    void one.batches.hold();
    await host.advance(20 * 60_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { total: 60, completed: 60, failed: 0 } });
    expect(asked).toHaveLength(60);
    one.batches.close();
  });

  it('runs on one of two coordinators, and moves to the other when that one is lost', async () => {
    const { host, asked, coordinator, submit, shown } = scene();
    const [one, two] = [coordinator(), coordinator()];
    await submit(one, 150);
    void one.batches.hold();
    void two.batches.hold();
    await host.advance(2_500);
    expect(new Set(asked).size).toBe(asked.length);
    one.batches.close();
    await host.advance(30_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { total: 150, completed: 150 } });
    // Only the lines that were running when the first coordinator stopped are repeated.
    expect(asked.length).toBeLessThanOrEqual(150 + 32);
    two.batches.close();
  });

  it('can be cancelled through the other coordinator', async () => {
    const { host, asked, coordinator, submit, shown } = scene();
    const [one, two] = [coordinator(), coordinator()];
    const row = await submit(one, 400);
    void one.batches.hold();
    await host.advance(1_500);
    expect(await two.batches.cancel(row)).toMatchObject({ status: 'cancelling' });
    expect(await shown()).toMatchObject({ status: 'cancelling' });
    await host.advance(5_000);
    expect(await shown()).toMatchObject({ status: 'cancelled' });
    expect(asked.length).toBeLessThan(200);
    one.batches.close();
    two.batches.close();
  });

  it('continues after a failed write', async () => {
    const { host, coordinator, submit, shown, failWrites } = scene();
    const one = coordinator();
    await submit(one, 60);
    failWrites(1);
    void one.batches.hold();
    await host.advance(30_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { total: 60, completed: 60 } });
    one.batches.close();
    await host.settle();
    expect(host.pendingTimers).toBe(0);
  });

  it('writes its output in portions, since the whole may exceed the maximum string length', async () => {
    const { host, store, contentOf, coordinator, submit, shown } = scene();
    const asked: number[] = [];
    const real = { ...store };
    store.batchResults = async (batch, after, limit) => {
      const answers = await real.batchResults(batch, after, limit);
      asked.push(answers.length);
      return answers;
    };
    const one = coordinator();
    await submit(one, 100);
    void one.batches.hold();
    await host.advance(30_000);
    const { output_file_id: output, error_file_id: errors } = await shown();
    expect([errors, Math.max(...asked)]).toEqual([null, 16]);
    const ids = (await contentOf(output)).split('\n').map((line) => (JSON.parse(line) as { custom_id: string }).custom_id); // prettier-ignore
    expect(ids).toEqual(Array.from({ length: 100 }, (_, n) => `${n}`));
    one.batches.close();
  });

  it('fails when its input is gone', async () => {
    const { host, store, coordinator, submit, shown } = scene();
    const one = coordinator();
    await submit(one, 1);
    await store.deleteFile((await shown()).input_file_id);
    void one.batches.hold();
    await host.advance(1);
    expect(await shown()).toMatchObject({ status: 'failed', errors: { data: [{ code: 'file_not_found' }] } });
    one.batches.close();
  });

  it('delivers its results so far if its input is deleted while it waits for machines', async () => {
    const { host, store, contentOf, coordinator, submit, shown, refuse } = scene();
    const one = coordinator();
    await submit(one, 100);
    void one.batches.hold();
    await host.advance(1_500);
    refuse(new GridError('UNREACHABLE', 'no connected device offers it'));
    await host.advance(200_000);
    await store.deleteFile((await shown()).input_file_id);
    refuse(null);
    await host.advance(60_000);
    const batch = await shown();
    expect(batch).toMatchObject({ status: 'failed', errors: { data: [{ code: 'file_not_found' }] }, error_file_id: null });
    const answered = await store.answeredLines(batch.id);
    expect(answered.length).toBeGreaterThanOrEqual(32);
    expect(batch.request_counts).toEqual({ total: 100, completed: answered.length, failed: 0 });
    expect((await contentOf(batch.output_file_id)).split('\n')).toHaveLength(answered.length);
    one.batches.close();
  });

  it('waits while the inputs of other batches fill the memory budget', async () => {
    const { host, store, coordinator, submit, shown } = scene();
    const real = { ...store };
    store.findFile = async (id) => {
      const file = await real.findFile(id);
      return file && { ...file, size: 150 * 1024 * 1024 };
    };
    const one = coordinator();
    const two = coordinator();
    const ids = ['batch_1', 'batch_2', 'batch_3', 'batch_4'];
    for (const id of ids) {
      await submit(one, 320, { id });
      await host.advance(1);
    }
    const states = async (): Promise<string[]> => Promise.all(ids.map(async (id) => (await shown(id)).status));
    void one.batches.hold();
    await host.advance(5_000);
    expect(await states()).toEqual(['in_progress', 'validating', 'validating', 'validating']);
    // A waiting batch can be cancelled, and keeps its progress.
    const second = await store.findBatch('batch_2');
    if (second === null) throw new Error('there is no second batch');
    expect(await one.batches.cancel(second)).toMatchObject({ status: 'cancelling' });
    void two.batches.hold();
    await host.advance(1_000);
    expect(await states()).toEqual(['in_progress', 'cancelled', 'validating', 'validating']);
    await host.advance(6_000);
    expect(await states()).toEqual(['completed', 'cancelled', 'in_progress', 'validating']);
    // No waiter is left behind.
    one.batches.close();
    await host.advance(40_000);
    expect(await states()).toEqual(['completed', 'cancelled', 'completed', 'completed']);
    two.batches.close();
    await host.settle();
    expect(host.pendingTimers).toBe(0);
  });

  it('releases its memory while its model is unavailable, and resumes when it returns', async () => {
    const { host, store, asked, coordinator, submit, shown, names, refuse } = scene();
    const real = { ...store };
    store.findFile = async (id) => {
      const file = await real.findFile(id);
      return file && { ...file, size: 150 * 1024 * 1024 };
    };
    names.push('away');
    refuse(new GridError('UNREACHABLE', 'no connected device offers it'), 'away');
    const one = coordinator();
    await submit(one, 100, { id: 'batch_1', model: 'away' });
    await host.advance(1);
    await submit(one, 200, { id: 'batch_2' });
    const states = async (): Promise<string[]> => Promise.all(['batch_1', 'batch_2'].map(async (id) => (await shown(id)).status));
    void one.batches.hold();
    await host.advance(60_000);
    expect(await states()).toEqual(['in_progress', 'validating']);
    await host.advance(90_000);
    expect(await states()).toEqual(['in_progress', 'completed']);
    asked.length = 0;
    refuse(null);
    await host.advance(30_000);
    expect(await shown('batch_1')).toMatchObject({ status: 'completed', request_counts: { total: 100, completed: 100, failed: 0 } });
    expect(asked.toSorted((a, b) => Number(a) - Number(b))).toEqual(Array.from({ length: 100 }, (_, n) => `${n}`));
    one.batches.close();
    await host.settle();
    expect(host.pendingTimers).toBe(0);
  });

  it('expires even while it waits for memory', async () => {
    const { host, store, coordinator, submit, shown } = scene();
    await store.setKeyLimits(KEY.keyId, { requestsPerMinute: 1, tokensPerMinute: null, monthlyTokens: null });
    const real = { ...store };
    store.findFile = async (id) => {
      const file = await real.findFile(id);
      return file && { ...file, size: 150 * 1024 * 1024 };
    };
    const one = coordinator();
    await submit(one, 200, { id: 'batch_1' });
    await host.advance(1);
    await submit(one, 1, { id: 'batch_2', seconds: 3_600 });
    void one.batches.hold();
    await host.advance(3_590_000);
    expect(await shown('batch_2')).toMatchObject({ status: 'validating' });
    await host.advance(20_000);
    expect(await shown('batch_2')).toMatchObject({ status: 'expired', request_counts: { completed: 0 } });
    expect(await shown('batch_1')).toMatchObject({ status: 'in_progress' });
    one.batches.close();
  });

  it.each([
    ['503', new GridError('UNREACHABLE', 'no connected device offers it')],
    ['429', new GridError('BUSY', 'too many requests wait for model m')],
    ['404', modelNotFound('m')],
  ])('waits for unavailable machines instead of failing its lines with %s', async (_status, refusal) => {
    const { host, coordinator, submit, shown, names, refuse } = scene();
    const one = coordinator();
    await host.advance(600_000);
    await submit(one, 200);
    void one.batches.hold();
    await host.advance(2_500);
    refuse(refusal);
    names.length = 0;
    await host.advance(3 * 3_600_000);
    expect(await shown()).toMatchObject({ status: 'in_progress', request_counts: { failed: 0 } });
    refuse(null);
    await host.advance(30_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { total: 200, completed: 200, failed: 0 } });
    one.batches.close();
  });

  it('waits for machines no longer than its window', async () => {
    const { host, coordinator, submit, shown, refuse } = scene();
    const one = coordinator();
    await submit(one, 40);
    refuse(modelNotFound('m'));
    void one.batches.hold();
    await host.advance(86_400_000 + 20_000);
    expect(await shown()).toMatchObject({ status: 'expired', request_counts: { total: 40, completed: 0, failed: 0 } });
    one.batches.close();
  });

  it.each([
    ['an unknown model', modelNotFound('none')],
    ['a model that cannot be loaded', new GridError('MODEL_FAILED', 'its host died')],
  ])('fails its lines soon for %s', async (_why, refusal) => {
    const { host, coordinator, submit, shown, refuse } = scene();
    const one = coordinator();
    await host.advance(60_000);
    await submit(one, 20, { model: 'none' });
    refuse(refusal);
    void one.batches.hold();
    await host.advance(10_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { total: 20, completed: 0, failed: 20 } });
    one.batches.close();
  });

  it('ends within seconds when its key is revoked', async () => {
    const { host, store, asked, coordinator, submit, shown } = scene();
    await store.createApiKey({ id: KEY.keyId, tenant: 't', name: 'k', role: 'submitter', createdAt: 1, revokedAt: null }, 'hash');
    const one = coordinator();
    await submit(one, 1_000);
    void one.batches.hold();
    await host.advance(1_500);
    await store.revokeApiKey(KEY.keyId, host.clock.wall());
    await host.advance(5_000);
    expect(await shown()).toMatchObject({ status: 'cancelled' });
    expect(asked.length).toBeLessThan(200);
    one.batches.close();
  });
});
