import { describe, expect, it } from 'vitest';

import { parseEmbeddingRequest, parseRerankRequest } from '#gateway/dialects/openai/schema-search.ts';

const RERANK = { model: 'm', query: 'q', documents: ['a', 'b'] };

describe('truncation', () => {
  it.each([
    [{ truncate_prompt_tokens: -1 }, { side: 'end' }],
    [
      { truncate_prompt_tokens: 9, truncation_side: 'left' },
      { side: 'start', maxTokens: 9 },
    ],
    [{ truncate: true }, { side: 'end' }],
    [{ truncate: true, truncation_direction: 'Left' }, { side: 'start' }],
    [{ truncate: 'START' }, { side: 'start' }],
    [{ truncate: 'END' }, { side: 'end' }],
    [{ truncation: true }, { side: 'end' }],
    [{ truncate: 'NONE' }, undefined],
    [{ truncate: false, truncation_direction: 'Right' }, undefined],
    [{ truncate_prompt_tokens: null }, undefined],
  ])('is read from %j', (fields, truncation) => {
    for (const { task, ignored } of [
      parseEmbeddingRequest({ model: 'm', input: 'a', ...fields }),
      parseRerankRequest({ ...RERANK, ...fields }),
    ])
      expect(['truncation' in task ? task.truncation : undefined, ignored]).toEqual([truncation, []]);
  });

  it('is requested by a limit for the query or the documents, unless that is 0', () => {
    const { task } = parseRerankRequest({ ...RERANK, max_tokens_per_query: 3, max_tokens_per_doc: 5 });
    expect(task).toMatchObject({ truncation: { side: 'end', maxQueryTokens: 3, maxDocumentTokens: 5 } });
    expect(parseRerankRequest({ ...RERANK, max_tokens_per_doc: 0 }).task).not.toHaveProperty('truncation');
  });

  it.each([{ truncate: 'middle' }, { truncate: 5 }, { truncate_prompt_tokens: 0 }, { truncation_side: 'up' }])(
    'refuses %j, and names the field',
    (fields) => {
      const [name = ''] = Object.keys(fields);
      expect(() => parseEmbeddingRequest({ model: 'm', input: 'a', ...fields })).toThrow(name);
      expect(() => parseRerankRequest({ ...RERANK, ...fields })).toThrow(name);
    },
  );
});

describe('a rerank request', () => {
  it('returns all documents for a `top_n` of 0, and reads `top_k` too', () => {
    expect([{ top_n: 0 }, { top_n: 1 }, { top_k: 1 }].map((fields) => parseRerankRequest({ ...RERANK, ...fields }).topN)).toEqual([
      2, 1, 1,
    ]);
  });

  it('needs a model only with `documents`', () => {
    expect(parseRerankRequest({ query: 'q', texts: ['a'] })).toMatchObject({ model: undefined, field: 'texts', documents: ['a'] });
    expect(() => parseRerankRequest({ query: 'q', documents: ['a'] })).toThrow("Missing required parameter: 'model'.");
    expect(() => parseRerankRequest({ model: 'm', query: 'q' })).toThrow("Missing required parameter: 'documents'.");
  });
});
