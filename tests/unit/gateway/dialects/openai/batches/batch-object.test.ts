import { describe, expect, it } from 'vitest';

import { type BatchObject, batchText, readLines } from '#gateway/dialects/openai/batches/batch-object.ts';

const ENDPOINT = '/v1/embeddings';

describe('the input of a batch', () => {
  /** Reads it, and counts how often others had their turn. */
  async function read(text: string) {
    let turns = 0;
    const result = await readLines(text, ENDPOINT, async () => void (turns += 1));
    return { ...result, turns };
  }
  const line = (id: string, input: string): string =>
    JSON.stringify({ custom_id: id, method: 'POST', url: ENDPOINT, body: { model: 'm', input } });

  it('of nothing but line breaks is not taken apart to its end: an array that long ended the coordinator, again at each start', async () => {
    const { lines, errors } = await read('\n'.repeat(100_001));
    expect({ lines, errors }).toMatchObject({ lines: [], errors: [{ code: 'too_many_tasks' }] });
    expect((await read('\n\n')).errors).toMatchObject([{ code: 'empty_file' }]);
  });

  it('is read in portions: a large file held up everybody else for seconds', async () => {
    const large = 'x'.repeat(512 * 1024);
    const { lines, errors, turns } = await read(Array.from({ length: 8 }, (_, n) => line(`${n}`, large)).join('\n'));
    expect([lines.length, errors]).toEqual([8, []]);
    expect(turns).toBeGreaterThanOrEqual(3);
  });

  it('leaves nothing in its batch that the database cannot read back: no old batch was deleted any more', () => {
    const batch = { metadata: { note: 'a\0b' }, errors: { data: [{ message: 'half \ud800' }] } } as unknown as BatchObject;
    expect(batchText(batch)).toBe('{"metadata":{"note":"a\ufffdb"},"errors":{"data":[{"message":"half \ufffd"}]}}');
  });

  it('has no line that would be too large as a request', async () => {
    const { errors } = await read([line('a', 'x'), line('b', 'x'.repeat(8 * 1024 * 1024))].join('\n'));
    expect(errors).toMatchObject([{ code: 'request_too_large', line: 2 }]);
  });
});
