import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { OutputSyntax } from '#agent/inference/chat/output-reader.ts';
import { Credit } from '#agent/inference/credit.ts';
import { createAnswerText, type AnswerTextOptions } from '#agent/inference/llama-cpp/text/answer-text.ts';
import { runGeneration, type RunOptions } from '#agent/inference/llama-cpp/generation-run.ts';
import type { Sequence } from '#agent/inference/llama-cpp/sequence.ts';

const TEXT = '<think>a</think><think>b</think>c';
const PROMPT = [1 as Token];
const END = 0 as Token;

it('a grammar applies only to the text, however often the model reasons before it', async () => {
  /** The tokens that the engine's sampler received, and its constraints. */
  const runs: { behind: string; held: boolean }[] = [];
  let at = 0;
  /** Tokens that did not wait for those of others. */
  const firsts: number[] = [];
  let text = '';
  const textOf = (tokens: readonly number[]): string => String.fromCodePoint(...tokens);
  const sequence: Pick<Sequence, 'startRun'> = {
    startRun(_sampler, grammar) {
      let isRunning = false;
      return {
        async next(tokens) {
          if (!isRunning) runs.push({ behind: textOf(tokens), held: grammar !== undefined });
          isRunning = true;
          return (TEXT.codePointAt(at++) ?? END) as Token;
        },
        end: async () => void (isRunning = false),
      };
    },
  };
  // The minimal engine that a completion needs.
  const options = {
    loaded: {
      model: { isEogToken: (token: Token) => token === END },
      exactText: { detokenizer: () => textOf },
      template: { stopTokens: new Set(), stopTexts: [] },
      options: { contextSize: 512 },
    },
    pool: {
      acquire: async () => ({ sequence: sequence, cached: 0 }),
      release() {},
      discard: async () => {},
    },
    rounds: {
      piecesBeforeAnswer: (tokens: Token[]) => [tokens],
      take: async (_size: number, run: () => unknown) => run(),
      takeFirst: async (run: () => unknown) => {
        firsts.push(at);
        return run();
      },
    },
    grammar: { state: {} },
    batcher: { add: (_token: number, more: string) => void (text += more), addText: (more: string) => void (text += more), flush() {} },
    request: { thinking: 'auto', sampling: { maxTokens: 99, temperature: 0, topP: 1, seed: 1, stop: [] } },
    prompt: PROMPT,
    marked: { followsUser: false },
    place: 'free',
    likelihoods: false,
    credit: new Credit(99),
    cancelled: new AbortController().signal,
  } as unknown as RunOptions;

  expect(await runGeneration(options)).toMatchObject({ outcome: 'stop', completionTokens: TEXT.length });
  expect(text).toBe(TEXT);
  expect(firsts).toEqual([0]);
  expect(runs.map(({ behind, held }) => [behind, held])).toEqual([
    [textOf(PROMPT), true],
    ['>', false],
    ['>', true],
    ['>', false],
    ['>', true],
  ]);
});

it('the text has no partial character when the machine is reclaimed in the middle of one', async () => {
  const output = [...new TextEncoder().encode('a\u{1f98a}b')];
  const ids: number[] = [];
  let text = '';
  /** Until the model is unloaded before this token, or to the end. */
  const run = async (until: number): Promise<unknown> => {
    const unload = new AbortController();
    const resume = { tokens: [...ids], textLength: text.length };
    let at = ids.length;
    async function next(): Promise<Token> {
      if (at === until) unload.abort();
      return (output[at++] ?? END) as Token;
    }
    const sequence: Pick<Sequence, 'startRun'> = { startRun: () => ({ next, async end() {} }) };
    const options = {
      loaded: {
        model: { isEogToken: (token: Token) => token === END },
        exactText: { detokenizer: () => (tokens: number[]) => new TextDecoder().decode(Uint8Array.from(tokens)) },
        template: { stopTokens: new Set(), stopTexts: [] },
        options: { contextSize: 512 },
      },
      pool: {
        acquire: async () => ({ sequence: sequence, cached: 0 }),
        release() {},
        discard: async () => {},
      },
      rounds: {
        piecesBeforeAnswer: (tokens: Token[]) => [tokens],
        take: async (_: number, work: () => unknown) => work(),
        takeFirst: async (work: () => unknown) => work(),
      },
      batcher: {
        add: (id: number, more: string) => void (ids.push(id), (text += more)),
        addText: (more: string) => void (text += more),
        flush() {},
      },
      request: { resume, sampling: { maxTokens: 99, temperature: 0, topP: 1, seed: 1, stop: [] } },
      prompt: PROMPT,
      marked: { followsUser: false },
      place: 'free',
      likelihoods: false,
      credit: new Credit(99),
      cancelled: unload.signal,
    } as unknown as RunOptions;
    return runGeneration(options);
  };
  expect(await run(3)).toMatchObject({ outcome: 'cancelled', completionTokens: 3 });
  expect(await run(-1)).toMatchObject({ outcome: 'stop' });
  expect(text).toBe('a\u{1f98a}b');
});

it('a model does not stop at its end-of-reasoning marker, even if its file lists that as an end of message', () => {
  const [mark, end] = [7, 8];
  const stops = { stopTokens: new Set([mark]), stopTexts: [] };
  const chat = { output: () => ({ syntax: new OutputSyntax(undefined, [], new Map()) }) };
  const loaded = {
    model: { isEogToken: (token: number) => token === mark || token === end },
    exactText: { detokenizer: () => () => '' },
    template: { ...stops, nativeOf: () => ({ ...stops, chat, marks: new Map([[mark, '<|end|>']]) }) },
  };
  const textOf = (messages?: []): ReturnType<typeof createAnswerText> => {
    const request = { messages, sampling: { stop: [] } };
    return createAnswerText({ loaded, request, place: 'closed' } as unknown as AnswerTextOptions);
  };
  expect([textOf([]).isEnd(mark), textOf([]).isEnd(end)]).toEqual([false, true]);
  // Its prompt was not rendered by a template.
  expect(textOf().isEnd(mark)).toBe(true);
});
