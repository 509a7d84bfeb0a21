import { describe, expect, it } from 'vitest';

import { openNote, sealNote } from '#actors/generation/generation-note.ts';
import { MAX_NOTE } from '#contract/inference/generation.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';

import { REQUEST, uuid } from './scene.ts';

const key = generateKeyPair();
const body = {
  generation: uuid(1),
  attempt: uuid(2),
  model: 'm',
  file: 'a'.repeat(64),
  coordinator: 'first',
  tenant: 't',
  apiKey: 'k',
  moves: 1,
  pieces: [
    { tokens: [100, 101], text: 'one two' },
    {
      tokens: [102],
      text: ' three',
      logprobs: [{ token: 102, logprob: -0.5, bytes: Uint8Array.of(32, 116), top: [{ token: 7, logprob: -1, bytes: Uint8Array.of(255) }] }],
    },
  ],
  shown: '{}',
};
const note = sealNote(key, body, REQUEST) ?? '';
const returned = { generation: uuid(2), model: 'm', request: REQUEST, note };

describe('a generation note', () => {
  it('survives a round trip in every state of the completion', () => {
    const { request: _request, ...rest } = openNote(key.publicKey, returned) ?? { request: '' };
    expect(rest).toEqual(body);
    const further = { ...returned, request: { ...REQUEST, resume: { tokens: [100, 101], textLength: 7 } } };
    expect(openNote(key.publicKey, further)).not.toBeNull();
  });

  it.each([
    ['about another attempt', { generation: uuid(3) }],
    ['about another model', { model: 'other' }],
    ['about another request', { request: { ...REQUEST, prompt: 'do something else' } }],
    ['that was changed', { note: note.replace('one two', 'two one') }],
    ['that another grid signed', { note: sealNote(generateKeyPair(), body, REQUEST) ?? '' }],
    ['that is malformed', { note: 'nonsense' }],
    ['without a signature', { note: JSON.stringify({ body: JSON.parse(note).body as string }) }],
  ])('%s is rejected', (_what, change) => {
    expect(openNote(key.publicKey, { ...returned, ...change })).toBeNull();
  });

  it('is not issued if it is too long or contains text that would not survive a round trip', () => {
    expect(sealNote(key, { ...body, pieces: [{ tokens: [], text: 'x'.repeat(MAX_NOTE) }] }, REQUEST)).toBeUndefined();
    expect(sealNote(key, body, { ...REQUEST, prompt: '\ud800' })).toBeUndefined();
  });
});
