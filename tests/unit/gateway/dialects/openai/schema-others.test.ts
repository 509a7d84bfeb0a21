import { describe, expect, it } from 'vitest';

import { parseCompletionRequest } from '#gateway/dialects/openai/schema-others.ts';

describe('a completion request', () => {
  it('with many prompts has a limit on its total number of choices', () => {
    const parse = (prompts: number, n: number) =>
      parseCompletionRequest({ model: 'm', prompt: Array.from({ length: prompts }, () => 'x'), n }, () => 1);
    expect(parse(128, 8)).toMatchObject({ n: 8, requests: { length: 128 } });
    expect(() => parse(128, 9)).toThrow("Invalid value for 'n': 128 prompts make 1152 choices, and the limit of a request is 1024.");
  });

  it('has its prompts scored only if `echo` needs the model', () => {
    const scoring = (fields: object) => parseCompletionRequest({ model: 'm', prompt: 'a', ...fields }, () => 1).scoring;
    expect([{ echo: true }, { logprobs: 1 }].map(scoring)).toEqual([undefined, undefined]);
    expect(
      [
        { echo: true, logprobs: 0 },
        { echo: true, prompt: [1] },
      ].map(scoring),
    ).toEqual([{ generates: true }, { generates: true }]);
    expect(scoring({ echo: true, max_tokens: 0 })).toEqual({ generates: false });
    expect(() => scoring({ max_tokens: 0 })).toThrow("0 needs 'echo'");
    expect(() => scoring({ echo: true, logprobs: 1, n: 2 })).toThrow("'n'");
    expect(() => scoring({ echo: true, logprobs: 1, quorum: 2 })).toThrow("'quorum'");
    expect(() => scoring({ echo: true, logprobs: 1, suffix: 'b' })).toThrow("'suffix'");
  });

  it('may name control tokens, as infill clients do', () => {
    const isAsked = (prompt: string[]): (boolean | undefined)[] =>
      parseCompletionRequest({ model: 'm', prompt }, () => 1).requests.map(({ controlTokens }) => controlTokens);
    const named = ['<PRE>a<SUF>b<MID>', '<|fim_prefix|>a', '<｜fim▁begin｜>a', '<fim_prefix>a', '[INST]a', '<s>a', '[SUFFIX]a'];
    expect(isAsked(named)).toEqual(named.map(() => true));
    const others = ['a', '<div class="a">b</div>', 'if (a[0] < b) c = [1, 2];', 'Array<string>'];
    expect(isAsked(others)).toEqual(others.map(() => undefined));
    expect(parseCompletionRequest({ model: 'm', prompt: [1, 2] }, () => 1).requests[0]).not.toHaveProperty('controlTokens');
  });
});
