import * as fc from 'fast-check';
import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { smallVocabulary } from '#tests/support/gguf/vocabularies.ts';

import { streamedText, texts, vocabularyOpener } from './round-trip.ts';

const open = vocabularyOpener();

it.each(['llama', 'gemma4', 'llama-bpe', 'falcon', 'qwen2'])(
  'a vocabulary of the kind %s returns every text, whole and streamed',
  async (kind) => {
    const loaded = await open(smallVocabulary(kind));
    await fc.assert(
      fc.property(texts, (part) => {
        // SentencePiece adds a space after an added token.
        const text = kind === 'llama' ? part.replaceAll('é!', 'é') : part;
        const tokens = loaded.model.tokenize(text);
        expect(loaded.exactText.textOf(tokens)).toBe(text);
        expect(streamedText(loaded, tokens)).toBe(text);
      }),
    );
  },
);

it('no space is lost after control tokens, or after the space that SentencePiece adds', async () => {
  const loaded = await open(smallVocabulary('llama', [' b']));
  const [b, space, control] = [0, 1, loaded.model.tokens.bos as Token];
  expect(streamedText(loaded, [space, b, control, control, control, control, control, b])).toBe(' b b');
  expect(streamedText(loaded, [b], { prompt: 'a' })).toBe(' b');
});
