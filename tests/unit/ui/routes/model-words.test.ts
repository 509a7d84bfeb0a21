import { execFileSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { kindOf } from '#contract/inference/model-kind.ts';
import { inventFacts, inventModel } from '#tests/support/invented-models.ts';

import { commandFor, standingOf } from '../../../../ui/src/routes/models/model-words.ts';

const replica = (state: string) => ({ device: 'd', state, memoryBytes: 0, engine: null, active: 0 });

it.each([
  ['ready on 2 devices', { replicas: [replica('ready'), replica('ready'), replica('loading')] }],
  ['loading', { replicas: [replica('downloading')] }],
  ['loads on first request', {}],
  ['loads on first request', { stored: false, fitsOn: [], replicas: [replica('offered')] }],
  ['fits on no device', { fitsOn: [] }],
])('a model is %s', (text, over) => {
  expect(standingOf(inventModel('m', over)).text).toBe(text);
});

it.each([
  ['/v1/chat/completions', inventFacts('text')],
  ['/v1/completions', inventFacts('text', false)],
  ['/v1/embeddings', inventFacts('vectors', false)],
  ['/v1/rerank', inventFacts('scores', false)],
  ['/v1/chat/completions', null],
])('the command asks %s: embedders and rerankers were asked to write', (path, facts) => {
  expect(commandFor('m', { origin: 'http://grid', key: 'cg_key', kind: kindOf(facts) })).toContain(`http://grid${path} `);
});

it.each(['chat', 'text', 'embeddings', 'rerank'] as const)(
  'the command hands a model’s name to the grid as it is: the shell ran a part of it',
  (kind) => {
    const name = `it's'; echo ran #"$(echo ran)\\`;
    const command = commandFor(name, { origin: 'http://grid', key: 'cg_key', kind });
    const shown = execFileSync('sh', ['-c', `curl() { printf '%s\\n' "$@"; }; ${command}`], { encoding: 'utf8' })
      .trimEnd()
      .split('\n');
    expect(shown).toHaveLength(7);
    expect(JSON.parse(shown.at(-1) ?? '')).toMatchObject({ model: name });
  },
);
