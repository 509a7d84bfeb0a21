import { describe, expect, it } from 'vitest';

import { WordPiece } from '#agent/inference/llama-cpp/text/word-piece.ts';

const PIECES = ['[UNK]', '[SEP]', '▁a', 'a', '▁cafe', '▁Café', '▁ᄒ', 'ᅡ', 'ᆫ', '▁क', 'ि', '▁中', '▁[', '▁]', '▁sep', '▁ο', 'σ', '▁$'];

function piecesOf(text: string, { cased = false, special = true } = {}): string {
  const controls = new Map([['[SEP]', 1]]);
  const tokenizer = new WordPiece({ pieces: PIECES, controls, unknown: 0, lowercase: !cased, stripAccents: !cased });
  return tokenizer
    .tokenize(text, special)
    .map((token) => PIECES[token])
    .join(' ');
}

describe('WordPiece', () => {
  it.each([
    ['removes accents and case', 'CAFÉ', '▁cafe'],
    ['keeps every letter of a Hangul syllable', '한', '▁ᄒ ᅡ ᆫ'],
    ['keeps spacing vowel signs', 'कि', '▁क ि'],
    ['makes a word of each ideograph and ASCII symbol', 'a中中$a', '▁a ▁中 ▁中 ▁$ ▁a'],
    ['has no final sigma', 'ΟΣ', '▁ο σ'],
    ['drops control characters and lone surrogates', 'a\0\u200b\ud800a\u00a0a', '▁a a ▁a'],
    ['makes the whole word unknown for an unknown part', 'a😀 a', '[UNK] ▁a'],
    ['makes a word of more than 100 characters unknown', 'a'.repeat(101), '[UNK]'],
    ['splits a word of 100 characters', 'a'.repeat(100), `▁a${' a'.repeat(99)}`],
    ['removes any number of accents', `a${'\u0301\u0316'.repeat(200_000)}`, '▁a'],
    ['finds nothing in white space', ' \n\t', ''],
  ])('%s', (_, text, pieces) => {
    expect(piecesOf(text)).toBe(pieces);
  });

  it('keeps case and accents for a cased model', () => {
    expect(piecesOf('Café cafe café', { cased: true })).toBe('▁Café ▁cafe [UNK]');
  });

  it('reads the names of control tokens only on request', () => {
    expect([piecesOf('a[SEP]a'), piecesOf('[SEP]', { special: false })]).toEqual(['▁a [SEP] ▁a', '▁[ ▁sep ▁]']);
  });
});
