import { Readable } from 'node:stream';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { BatchInput, validateInput } from '#gateway/dialects/openai/batches/batch-input.ts';
import { type BatchObject, batchText } from '#gateway/dialects/openai/batches/batch-object.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

const ENDPOINT = '/v1/embeddings';

describe('the input of a batch', () => {
  function read(text: string | Buffer, chunkBytes = 64 * 1024) {
    const bytes = Buffer.from(text);
    const chunks = Array.from({ length: Math.ceil(bytes.length / chunkBytes) }, (_, n) =>
      bytes.subarray(n * chunkBytes, (n + 1) * chunkBytes),
    );
    return validateInput(Readable.from(chunks), ENDPOINT, () => {});
  }
  const line = (id: string, input: string): string =>
    JSON.stringify({ custom_id: id, method: 'POST', url: ENDPOINT, body: { model: 'm', input } });

  it('is not read to its end if it has only line breaks', async () => {
    expect((await read('\n'.repeat(2 * MAX_BATCH_LINES))).errors).toMatchObject([{ code: 'too_many_tasks' }]);
    expect((await read('\n\n')).errors).toMatchObject([{ code: 'empty_file' }]);
  });

  it('gives each request back, wherever chunks and pages end', async () => {
    const inputs = fc.array(
      fc.constantFrom(0, 1, 9_000, 30_000).map((length) => '’'.repeat(length)),
      { minLength: 1 },
    );
    const property = fc.property(
      inputs,
      fc.constantFrom('\n', '\r\n', '\n \n'),
      fc.integer({ min: 100, max: 99_999 }),
      async (all, end, chunkBytes) => {
        const text = `\ufeff${all.map((input, n) => line(`${n}`, input)).join(end)}`;
        const objects = memoryObjects();
        const { index, errors } = await read(text, chunkBytes);
        const input = new BatchInput({ objects, retrying: (work) => work() }, objects.keep(Buffer.from(text)), index);
        expect([errors, input.lines]).toEqual([[], all.length]);
        for (const n of [...all.keys(), 0]) expect(await input.read(n)).toMatchObject({ custom_id: `${n}`, body: { input: all[n] } });
      },
    );
    await fc.assert(property, { seed: 1, numRuns: 20 });
  });

  it('is refused if it is not UTF-8, instead of being garbled', async () => {
    expect((await read(Buffer.from(line('a', 'café'), 'latin1'))).errors).toMatchObject([{ message: expect.stringContaining('UTF-8') }]);
  });

  it.each<[object, number]>([
    [{}, 0],
    [{ max_tokens: 'many', logprobs: false, top_logprobs: 20 }, 0],
    [{ max_tokens: 1, logprobs: true, top_logprobs: 20 }, 0],
    [{ max_output_tokens: 1e9 }, 2],
    [{ max_completion_tokens: 1_000, logprobs: true, top_logprobs: 20 }, 10],
    [{ max_tokens: 1, echo: true, logprobs: 1, prompt: 'x'.repeat(20_000) }, 5],
    [{ max_tokens: 1e5, logprobs: 20, n: 128 }, 2_048],
  ])('does not take every answer for a short one (%#)', async (body, mebibytes) => {
    const text = JSON.stringify({ custom_id: 'a', method: 'POST', url: ENDPOINT, body });
    const objects = memoryObjects();
    const input = new BatchInput({ objects, retrying: (work) => work() }, objects.keep(Buffer.from(text)), (await read(text)).index);
    expect(Math.round(input.memoryOf([0]) / 2 ** 20)).toBe(mebibytes);
  });

  it('stores nothing in its batch that the database cannot read back', () => {
    const batch = { metadata: { note: 'a\0b' }, errors: { data: [{ message: 'half \ud800' }] } } as unknown as BatchObject;
    expect(batchText(batch)).toBe('{"metadata":{"note":"a\ufffdb"},"errors":{"data":[{"message":"half \ufffd"}]}}');
  });

  it('has no line that would be too large as a request', async () => {
    const rest = MAX_BATCH_LINE_BYTES - line('a', '').length;
    const { errors } = await read([rest, rest + 1, 4 * rest, 1].map((length, n) => line(`${n}`, 'x'.repeat(length))).join('\r\n'));
    expect(errors).toMatchObject([2, 3].map((number) => ({ code: 'request_too_large', line: number })));
  });
});
