import type { Token } from 'node-llama-cpp';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { plainText, type ShownText, thoughtfulText } from '../shown-text.ts';
import type { Place } from '../thoughts.ts';
import type { LoadedModel } from './engine.ts';
import { readOverlong } from './overlong.ts';
import { createTextDecoder, REPLACEMENT } from './text-decoder.ts';

/** An answer's text as it is reported, out of its tokens. Whoever writes it and whoever audits it must read it alike, in whatever release. */
export interface AnswerText extends Pick<ShownText, 'thinking' | 'end'> {
  push(token: number): ReturnType<ShownText['push']>;
  /** Whether the model ends with it. */
  readonly isEnd: (token: number) => boolean;
}

export interface AnswerTextOptions {
  readonly loaded: Pick<LoadedModel, 'model' | 'template' | 'bytesOf'>;
  readonly request: Pick<GenerationRequest, 'sampling' | 'thinking' | 'grammar'>;
  /** Where the prompt left the model. */
  readonly place: Place;
}

export function createAnswerText({ loaded: { model, template, bytesOf }, request, place }: AnswerTextOptions): AnswerText {
  const decoder = createTextDecoder((ids, after) => {
    const text = model.detokenize(ids as Token[], false, after as Token[]);
    if (request.grammar === undefined || !text.includes(REPLACEMENT)) return text;
    return readOverlong(Buffer.concat(ids.map((id) => bytesOf(id as Token)))) ?? text;
  });
  const options = { stop: request.sampling.stop, includeStop: request.sampling.includeStop, turnEnds: template.stopTexts };
  const thoughts = request.thinking === undefined ? null : template.thoughts;
  const shown = request.thinking === undefined ? plainText(options) : thoughtfulText(options, thoughts?.form.translate(place), place);
  return {
    get thinking() {
      return shown.thinking;
    },
    push(token) {
      const mark = thoughts?.marks.get(token);
      return shown.push(mark === undefined ? decoder.push(token) : decoder.end() + mark);
    },
    // Some builds of the engine take the mark behind the thoughts for an end.
    isEnd: (token) => thoughts?.marks.has(token) !== true && (model.isEogToken(token as Token) || template.stopTokens.has(token)),
    end() {
      const rest = decoder.end();
      const { text, stopped } = rest === '' ? { text: '', stopped: false } : shown.push(rest);
      return stopped ? text : text + shown.end();
    },
  };
}

/** All the text of an answer that has ended. */
export function wholeText(tokens: readonly number[], options: AnswerTextOptions): string {
  const reader = createAnswerText(options);
  let all = '';
  for (const token of tokens) {
    const { text, stopped } = reader.push(token);
    all += text;
    if (stopped) return all;
  }
  return all + reader.end();
}
