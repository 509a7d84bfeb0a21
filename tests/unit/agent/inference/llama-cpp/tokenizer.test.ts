import type { LlamaModel, Token } from 'node-llama-cpp';
import { describe, expect, it } from 'vitest';

import { Tokenizer } from '#agent/inference/llama-cpp/text/tokenizer.ts';
import { spell, tinyVocabulary } from '#tests/support/gguf/tiny-vocabulary.ts';

/** Kinds of tokens, as GGUF files have them. */
const [NORMAL, CONTROL] = [1, 3];

/** The engine's tokenizer is not available here. Like it, this one puts a space before the start of a text. */
function scene(model = 'llama', more: readonly string[] = [], type = NORMAL) {
  const { tokens, types } = tinyVocabulary();
  const asked: string[] = [];
  const ggml = { model, tokens: [...tokens, ...more], token_type: [...types, ...more.map(() => type)] };
  const engine = {
    fileInfo: { metadata: { tokenizer: { ggml } } },
    tokenize(text: string, _special: boolean, option?: string) {
      asked.push(text);
      return spell(option === 'trimLeadingSpace' ? text : ` ${text}`);
    },
  } as unknown as LlamaModel; // it is asked for nothing else
  let pauses = 0;
  const read = (text: string, room: number, special = false): Promise<Token[]> =>
    new Tokenizer(engine).read([{ text, special, option: undefined }], {
      room,
      contextSize: room + 1,
      pause: async () => void (pauses += 1),
    });
  return { read, asked, pauses: () => pauses };
}

const LONG = 'one day the little fox ran to the old river.\nThen it saw a big tree, '.repeat(2_000);

describe('the tokens of a long prompt', () => {
  it('equal those of the whole text, and are computed without blocking other completions', async () => {
    const { read, asked, pauses } = scene();
    expect(await read(LONG, Infinity)).toEqual(spell(` ${LONG}`));
    expect(asked.join('')).toBe(LONG);
    expect(Math.max(...asked.map((text) => text.length))).toBeLessThan(9_000);
    expect(pauses()).toBe(asked.length - 1);
  });

  it('are those of the whole text too where it names control tokens, whose names are never cut', async () => {
    const { read, asked } = scene();
    expect(await read(LONG, Infinity, true)).toEqual(spell(` ${LONG}`));
    expect(Math.max(...asked.map((text) => text.length))).toBeLessThan(9_000);
    const named = scene('llama', ['<|end of\u2581the turn|>'], CONTROL);
    await named.read(LONG, Infinity, true);
    expect(named.asked).toEqual([LONG]);
    await named.read(LONG, Infinity);
    expect(named.asked.length).toBeGreaterThan(2);
  });

  it('are not counted if there must be too many, and counting stops at the limit', async () => {
    const hopeless = scene();
    const about = expect.stringMatching(
      /^The prompt has about \d+ tokens and the model's context holds 513, including the completion/,
    ) as string;
    await expect(hopeless.read(LONG, 512)).rejects.toMatchObject({ code: 'CONTEXT_LENGTH', message: about });
    expect(hopeless.asked).toEqual([]);
    const unlikely = scene();
    const refused = unlikely.read(LONG, 20_000).catch((error: unknown) => error);
    const count = spell(` ${LONG}`).length;
    const { promptTokens } = (await refused) as { promptTokens: number };
    expect(Math.abs(promptTokens / count - 1)).toBeLessThan(0.05);
    expect(unlikely.asked.join('').length).toBeLessThan(LONG.length);
    // What fits is never refused.
    expect(await scene().read(LONG, count)).toHaveLength(count);
    await expect(scene().read(LONG, count - 1)).rejects.toMatchObject({ code: 'CONTEXT_LENGTH' });
  });

  it('are computed in one piece if a token may span words or match any text', async () => {
    for (const { read, asked } of [scene('llama', ['of\u2581the']), scene('t5')]) {
      await read(LONG, Infinity);
      expect(asked).toEqual([LONG]);
    }
  });
});
