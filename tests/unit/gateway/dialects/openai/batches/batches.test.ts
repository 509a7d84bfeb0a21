import { describe, expect, it } from 'vitest';

import { modelNotFound } from '#gateway/inference/errors.ts';
import { GridError } from '#runtime/errors.ts';
import { batchScene, KEY } from '#tests/support/batch-scene.ts';

describe('a batch', () => {
  it('reports the total usage of its completions', async () => {
    const { host, coordinator, submit, shown } = batchScene();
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
    const { host, store, asked, coordinator, submit, shown } = batchScene();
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
    const { host, asked, coordinator, submit, shown } = batchScene();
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

  it('does not wait for memory until the lanes of another batch have ended', async () => {
    const { host, coordinator, submit, shown } = batchScene();
    const one = coordinator();
    // Two such lines fit at a time.
    const large = { max_tokens: 4_000, logprobs: true, top_logprobs: 20 };
    await submit(one, 4 * 64, { more: { ...large, prompt: 'x'.repeat(400) } });
    void one.batches.hold();
    await host.advance(1_500);
    await submit(one, 3, { id: 'batch_2', more: large });
    void one.batches.hold();
    await host.advance(5_000);
    expect(await shown('batch_2')).toMatchObject({ status: 'completed' });
    await host.advance(200_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { completed: 4 * 64 } });
    one.batches.close();
  });

  it('stores a few results without waiting for more', async () => {
    const { host, store, coordinator, submit } = batchScene();
    const one = coordinator();
    await submit(one, 40, { more: { ms: 60_000 } });
    void one.batches.hold();
    await host.advance(62_000);
    expect(await store.answeredLines('batch_1')).toHaveLength(32);
    one.batches.close();
  });

  it('can be cancelled through the other coordinator', async () => {
    const { host, asked, coordinator, submit, shown } = batchScene();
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
    const { host, coordinator, submit, shown, failWrites } = batchScene();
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

  it.each([10, 100_000])('writes answers with %i numbers in their order, with their usage, and keeps their rows small', async (length) => {
    const { host, store, contentOf, coordinator, submit, shown } = batchScene();
    const data = [{ 'a"’': Array.from({ length }, (_, n) => n) }, null, [], {}];
    const one = coordinator();
    await submit(one, 3, { more: { data } });
    void one.batches.hold();
    await host.advance(5_000);
    const batch = await shown();
    expect(batch).toMatchObject({ status: 'completed', error_file_id: null, usage: { total_tokens: 15 } });
    const answers = (await contentOf(batch.output_file_id)).split('\n').map((line) => JSON.parse(line));
    expect(answers.map(({ custom_id: id, response }) => [id, JSON.stringify(response.body.data)])).toEqual(
      ['0', '1', '2'].map((id) => [id, JSON.stringify(data)]),
    );
    const rows = await store.batchResults(batch.id, -1, { results: 9, bytes: 1_000 });
    expect(rows.map(({ object }) => object !== undefined)).toEqual(Array(3).fill(length > 10));
    one.batches.close();
  });

  it('fails with the cause if the object of an answer is lost', async () => {
    const { host, store, coordinator, submit, shown } = batchScene();
    const one = coordinator();
    await submit(one, 33);
    await store.recordBatchResults('batch_1', [{ line: 0, failed: false, body: '{}', object: 'a'.repeat(64) }]);
    void one.batches.hold();
    await host.advance(5_000);
    expect(await shown()).toMatchObject({ status: 'failed', completed_at: null, errors: { data: [{ code: 'response_lost' }] } });
    one.batches.close();
  });

  it('fails when its input is gone', async () => {
    const { host, store, coordinator, submit, shown } = batchScene();
    const one = coordinator();
    await submit(one, 1);
    await store.deleteFile((await shown()).input_file_id);
    void one.batches.hold();
    await host.advance(1);
    expect(await shown()).toMatchObject({ status: 'failed', errors: { data: [{ code: 'file_not_found' }] } });
    one.batches.close();
  });

  it('delivers its results so far if its input is lost while it waits for machines', async () => {
    const { host, store, objects, contentOf, coordinator, submit, shown, refuse } = batchScene();
    const one = coordinator();
    await submit(one, 100, { more: { padding: 'x'.repeat(20_000) } });
    void one.batches.hold();
    await host.advance(2_500);
    refuse(new GridError('UNREACHABLE', 'no connected device offers it'));
    await host.advance(200_000);
    await objects.delete((await store.findFile((await shown()).input_file_id))?.sha256 ?? '');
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

  /** Its answer is expected to take more than half of the memory for large lines. */
  const LARGE = { n: 4_000 };

  it('runs large lines one at a time, without holding up small ones', async () => {
    const { host, coordinator, submit, shown } = batchScene();
    const one = coordinator();
    const ids = ['batch_1', 'batch_2', 'batch_3'];
    const rows = [];
    for (const id of ids) rows.push(await submit(one, 10, { id, more: id === 'batch_3' ? {} : LARGE }));
    const states = async (): Promise<string[]> => Promise.all(ids.map(async (id) => (await shown(id)).status));
    void one.batches.hold();
    await host.advance(2_500);
    expect(await states()).toEqual(['in_progress', 'in_progress', 'completed']);
    expect(ids.map((id) => one.batches.current(id)?.request_counts.completed)).toEqual([2, 0, undefined]);
    await one.batches.cancel(rows[1]);
    await host.advance(1_000);
    expect(await states()).toEqual(['in_progress', 'cancelled', 'completed']);
    await host.advance(7_000);
    expect(await states()).toEqual(['completed', 'cancelled', 'completed']);
    one.batches.close();
    await host.settle();
    expect(host.pendingTimers).toBe(0);
  });

  it('releases its memory while its model is unavailable, and resumes when it returns', async () => {
    const { host, asked, coordinator, submit, shown, names, refuse } = batchScene();
    names.push('away');
    refuse(new GridError('UNREACHABLE', 'no connected device offers it'), ({ model }) => model === 'away');
    const one = coordinator();
    await submit(one, 40, { id: 'batch_1', model: 'away', more: LARGE });
    await submit(one, 5, { id: 'batch_2', more: LARGE });
    void one.batches.hold();
    await host.advance(6_000);
    expect([(await shown('batch_1')).status, (await shown('batch_2')).status]).toEqual(['in_progress', 'completed']);
    expect((await shown('batch_1')).retry_reason).toContain('no connected device offers it');
    asked.length = 0;
    refuse(null);
    await host.advance(60_000);
    expect(await shown('batch_1')).not.toHaveProperty('retry_reason');
    expect(await shown('batch_1')).toMatchObject({ status: 'completed', request_counts: { total: 40, completed: 40, failed: 0 } });
    expect(asked.toSorted((a, b) => Number(a) - Number(b))).toEqual(Array.from({ length: 40 }, (_, n) => `${n}`));
    one.batches.close();
    await host.settle();
    expect(host.pendingTimers).toBe(0);
  });

  it('expires even while it waits for memory', async () => {
    const { host, coordinator, submit, shown } = batchScene();
    const one = coordinator();
    await submit(one, 1, { id: 'batch_1', more: { ...LARGE, ms: 600_000 } });
    await submit(one, 1, { id: 'batch_2', seconds: 60, more: LARGE });
    void one.batches.hold();
    await host.advance(61_000);
    expect(await shown('batch_2')).toMatchObject({ status: 'expired', request_counts: { completed: 0 } });
    expect(await shown('batch_1')).toMatchObject({ status: 'in_progress' });
    one.batches.close();
  });

  it('fails with the cause if it crashes each coordinator, and the batch beside it completes', async () => {
    const { host, contentOf, coordinator, submit, shown } = batchScene();
    let one = coordinator();
    await submit(one, 200, { id: 'batch_1', more: { crashes: '90' } });
    await submit(one, 400, { id: 'batch_2' });
    let deaths = 0;
    for (; ; deaths++, one = coordinator()) {
      void one.batches.hold();
      await host.advance(200_000);
      if (!one.isDead()) break;
    }
    const failed = await shown('batch_1');
    expect(failed).toMatchObject({ status: 'failed', errors: { data: [{ code: 'coordinator_crashed' }] } });
    expect([deaths, (await contentOf(failed.output_file_id)).split('\n').length]).toEqual([4, 90]);
    expect(await shown('batch_2')).toMatchObject({ status: 'completed', request_counts: { completed: 400 } });
    one.batches.close();
  });

  it.each([
    ['stopped while its model works', 30],
    ['killed while its model works', 10],
    ['killed while its model is unavailable', 30],
  ])('completes although its coordinators are %s, %i times in a row', async (how, times) => {
    const { host, coordinator, submit, shown, refuse } = batchScene();
    await submit(coordinator(), 2, { more: { ms: 60_000 } });
    if (how.endsWith('unavailable')) refuse(new GridError('UNREACHABLE', 'no connected device offers it'));
    for (let n = 0; n < times; n++) {
      const one = coordinator();
      void one.batches.hold();
      await host.advance(20_000);
      if (how.startsWith('killed')) one.kill();
      else one.batches.close();
    }
    refuse(null);
    const last = coordinator();
    void last.batches.hold();
    await host.advance(150_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { completed: 2 } });
    last.batches.close();
  });

  it.each([
    ['503', new GridError('UNREACHABLE', 'no connected device offers it')],
    ['429', new GridError('BUSY', 'too many requests wait for model m')],
    ['404', modelNotFound('m')],
  ])('waits for unavailable machines instead of failing its lines with %s', async (_status, refusal) => {
    const { host, coordinator, submit, shown, names, refuse } = batchScene();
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

  it('answers the other lines while a server refuses more lines as too busy than it has lanes', async () => {
    const { host, coordinator, submit, shown, refuse } = batchScene();
    const one = coordinator();
    refuse(new GridError('BUSY', 'too many tokens'), ({ q }) => Number(q) < 40);
    await submit(one, 100);
    void one.batches.hold();
    await host.advance(120_000);
    expect(await shown()).toMatchObject({ request_counts: { completed: 60, failed: 0 }, retry_reason: 'too many tokens' });
    refuse(null);
    await host.advance(30_000);
    expect(await shown()).toMatchObject({ status: 'completed', request_counts: { total: 100, completed: 100 } });
    one.batches.close();
  });

  it('waits for machines no longer than its window', async () => {
    const { host, coordinator, submit, shown, refuse } = batchScene();
    const one = coordinator();
    await submit(one, 40, { seconds: 4 * 3_600 });
    refuse(modelNotFound('m'));
    void one.batches.hold();
    await host.advance(4 * 3_600_000 + 20_000);
    expect(await shown()).toMatchObject({ status: 'expired', request_counts: { total: 40, completed: 0, failed: 40 } });
    one.batches.close();
  });

  it.each([
    ['cancelled', 'while it runs', 32],
    ['cancelled', 'before its validation', 0],
    ['cancelled', 'after its coordinator was killed', 32],
    ['expired', 'while it runs', 64],
    ['expired', 'before its validation', 0],
    ['expired', 'after its coordinator was killed', 32],
  ])('omits no line when it is %s %s', async (status, when, completed) => {
    const { host, store, contentOf, coordinator, submit, shown } = batchScene();
    const [one, two] = [coordinator(), coordinator()];
    const row = await submit(one, 600, { seconds: status === 'expired' ? 15 : 86_400, more: { ms: 10_000 } });
    if (!when.startsWith('before')) void one.batches.hold();
    await host.advance(12_000);
    if (when.endsWith('killed')) one.kill();
    if (status === 'cancelled') await two.batches.cancel(row);
    await host.advance(20_000);
    void two.batches.hold();
    await host.advance(20_000);
    const batch = await shown();
    expect(batch).toMatchObject({ status, request_counts: { total: 600, completed, failed: 600 - completed } });
    const texts = await Promise.all([batch.output_file_id, batch.error_file_id].map(contentOf));
    const lines = texts.flatMap((text) => text.split('\n').filter(Boolean)).map((line) => JSON.parse(line));
    expect(lines.map(({ custom_id: id }) => Number(id))).toEqual(Array.from({ length: 600 }, (_, n) => n));
    expect(lines.at(-1)).toMatchObject({ response: null, error: { code: `batch_${status}` } });

    // A coordinator that is lost during the last step leaves a result for every line.
    await store.saveBatch({
      ...row,
      id: 'batch_2',
      body: JSON.stringify({ ...batch, status: status === 'expired' ? 'finalizing' : 'cancelling' }),
    });
    await store.recordBatchResults('batch_2', await store.batchResults(row.id, -1, { results: 600, bytes: 1e9 }));
    await host.advance(5_000);
    expect(await shown('batch_2')).toMatchObject({ status, request_counts: batch.request_counts });
    for (const { batches } of [one, two]) batches.close();
  });

  it('says why it cannot list its lines if it is cancelled after its input was deleted', async () => {
    const { host, store, coordinator, submit, shown } = batchScene();
    const one = coordinator();
    await one.batches.cancel(await submit(one, 1));
    await store.deleteFile((await shown()).input_file_id);
    void one.batches.hold();
    await host.advance(1);
    expect(await shown()).toMatchObject({ status: 'cancelled', errors: { data: [{ code: 'file_not_found' }] } });
    one.batches.close();
  });

  it.each([
    ['an unknown model', modelNotFound('none')],
    ['a model that cannot be loaded', new GridError('MODEL_FAILED', 'its host died')],
  ])('fails its lines soon for %s', async (_why, refusal) => {
    const { host, coordinator, submit, shown, refuse } = batchScene();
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
    const { host, store, asked, coordinator, submit, shown } = batchScene();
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
