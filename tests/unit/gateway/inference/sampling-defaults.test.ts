import { describe, expect, it } from 'vitest';

import type { SamplingDefaults } from '#contract/inference/model-settings.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { defaultsFor, withDefaults, withPenaltyWindow } from '#gateway/inference/sampling-defaults.ts';

const samplingOf = (fields: object) =>
  parseChatRequest({ model: 'm', messages: [{ role: 'user', content: 'hi' }], ...fields }, () => 1).request.sampling;
const applied = (fields: object, defaults: SamplingDefaults) => withDefaults(samplingOf(fields), defaultsFor(fields, defaults));

describe('the sampling defaults of a model', () => {
  it.each<[SamplingDefaults, object]>([
    [{}, {}],
    [{ temperature: 0, topK: 0, repetitionPenalty: 1 }, { temperature: 0 }],
    [
      { temperature: 0.6, topP: 0.95, topK: 20, minP: 0.05, frequencyPenalty: 0.1, presencePenalty: 1.5 },
      { temperature: 0.6, top_p: 0.95, top_k: 20, min_p: 0.05, frequency_penalty: 0.1, presence_penalty: 1.5 },
    ],
  ])('give the request that names the same values: %o', (defaults, fields) => {
    expect(applied({}, defaults)).toStrictEqual(samplingOf(fields));
  });

  it('yield to the request, also where it turns a filter off, but not to null', () => {
    const fields = { temperature: 1, top_k: 0, presence_penalty: 0, top_p: null };
    expect(applied(fields, { temperature: 0, topK: 20, presencePenalty: 1, topP: 0.5 })).toStrictEqual(samplingOf({ top_p: 0.5 }));
  });

  it('turn off the top-k that a dialect has by default', () => {
    expect(withDefaults(samplingOf({ top_k: 40 }), { topK: 0 })).toStrictEqual(samplingOf({}));
  });

  it('get the request’s window, as any penalty does', () => {
    const windowed = (fields: object, defaults = {}) => withPenaltyWindow(applied(fields, defaults), fields);
    expect(windowed({ repeat_last_n: 8 }, { repetitionPenalty: 1.1 }).repetition).toEqual({ penalty: 1.1, window: 8 });
    expect(windowed({ repeat_last_n: 8, frequency_penalty: 1 }).repetition).toEqual({ penalty: 1, window: 8 });
    expect(windowed({ repeat_last_n: 0, frequency_penalty: 1 }, { repetitionPenalty: 1.1 })).toStrictEqual(samplingOf({}));
    expect(windowed({ repeat_last_n: 8 })).toStrictEqual(samplingOf({}));
  });

  it('know both names of the repetition penalty', () => {
    expect(applied({}, { repetitionPenalty: 1.1 }).repetition).toEqual({ penalty: 1.1, window: 64 });
    for (const field of ['repetition_penalty', 'repeat_penalty'])
      expect(defaultsFor({ [field]: 1 }, { repetitionPenalty: 1.1 })).toEqual({});
  });
});
