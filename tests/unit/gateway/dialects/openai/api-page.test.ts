import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { BatchBody as Batch, DIALECT_ROUTES } from '#gateway/dialects/declarations.ts';
import { Body as Response } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { CompletionBody } from '#gateway/dialects/openai/schema-others.ts';
import { EmbeddingBody, RerankBody } from '#gateway/dialects/openai/schema-search.ts';
import { Body as Chat } from '#gateway/dialects/openai/schema.ts';
import { DetokenizeBody, TokenizeBody } from '#gateway/dialects/openai/tokenizer.ts';
import { ERRORS } from '#runtime/errors.ts';

/** Checks that docs/reference/openai-api.md and the gateway agree. */

const ROOT = path.join(import.meta.dirname, '../../../../..');
const GATEWAY = path.join(ROOT, 'gateway');
const page = readFileSync(path.join(ROOT, 'docs/reference/openai-api.md'), 'utf8');
const sources = ['dialects/openai', 'inference']
  .flatMap((folder) =>
    readdirSync(path.join(GATEWAY, folder), { recursive: true, encoding: 'utf8' }).map((name) => path.join(folder, name)),
  )
  .filter((name) => name.endsWith('.ts'))
  .concat('dialects/routes.ts')
  .map((name) => readFileSync(path.join(GATEWAY, name), 'utf8'))
  .join('\n');

/** The code spans in the first column of the table under a heading. */
function rowsUnder(heading: string): string[] {
  const from = page.indexOf(`\n${heading}\n`);
  if (from < 0) throw new Error(`docs/reference/openai-api.md has no heading "${heading}"`);
  const [section = ''] = page.slice(from + heading.length + 2).split(/^#/m);
  const first = section.split('\n').flatMap((line) => /^\| (`[^|]*) \|/.exec(line)?.[1] ?? []);
  return first.flatMap((cell) => [...cell.matchAll(/`([^`]+)`/g)].map(([, name = '']) => name)).sort();
}

const found = (pattern: RegExp): string[] => [...new Set([...sources.matchAll(pattern)].map((match) => match.slice(1).join(' ')))];

describe('the reference page of the OpenAI API', () => {
  it('has every endpoint', () => {
    const served = Object.keys(DIALECT_ROUTES['OpenAI API']).filter((route) => !route.startsWith('OPTIONS'));
    expect(rowsUnder('## Endpoints')).toEqual(served.sort());
  });

  it.each([
    ['chat/completions', Chat],
    ['responses', Response],
    ['completions', CompletionBody],
    ['embeddings', EmbeddingBody],
    ['rerank', RerankBody],
    ['tokenize', TokenizeBody],
    ['detokenize', DetokenizeBody],
    ['batches', Batch],
  ])('has every field of /v1/%s', (where, { shape }) => {
    expect(rowsUnder(`### \`POST /v1/${where}\``)).toEqual(Object.keys(shape).sort());
  });

  it('has every error code of this API, and no other', () => {
    const reported = rowsUnder('## Errors');
    expect(reported).toEqual(expect.arrayContaining(found(/(?:BadChatRequest|reply)\(\s*(?:\d+, )?'([a-z_]+)'/g)));
    const known = new Set([...found(/'([a-z_]+)'/g), ...Object.keys(ERRORS).map((code) => code.toLowerCase())]);
    expect(reported.filter((code) => !known.has(code))).toEqual([]);
  });

  it('has every header of our own', () => {
    const ours = rowsUnder('## Headers').filter((name) => name.startsWith('x-corpgrid-'));
    expect(ours).toEqual(found(/'(x-corpgrid-[a-z]+)'/g).sort());
  });
});
