import type { Token } from 'node-llama-cpp';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { continuesText } from '../chat/model-chat.ts';
import { OutputReader } from '../chat/output-reader.ts';
import { plainText, type ShownText, thoughtfulText } from '../shown-text.ts';
import type { Place } from '../thoughts.ts';
import type { LoadedModel } from './engine.ts';
import { readOverlong } from './overlong.ts';
import { nativeFor } from './prompt.ts';
import { createTextDecoder, REPLACEMENT } from './text-decoder.ts';

/** An answer's text as it is reported, out of its tokens. Whoever writes it and whoever audits it must read it alike, in whatever release. */
export interface AnswerText extends Pick<ShownText, 'thinking' | 'end'> {
  push(token: number): ReturnType<ShownText['push']>;
  /** Whether the model ends with it. */
  readonly isEnd: (token: number) => boolean;
  /** The tokens with which the template ends a turn. */
  readonly stopTokens: ReadonlySet<number>;
}

export interface AnswerTextOptions {
  readonly loaded: Pick<LoadedModel, 'model' | 'template' | 'bytesOf'>;
  readonly request: GenerationRequest;
  /** Where the prompt left the model. */
  readonly place: Place;
}

/** The grammar that the sampler follows. @throws Error for schemas that cannot be compiled */
export function grammarFor({ loaded: { template }, request, place }: AnswerTextOptions): string | undefined {
  const native = nativeFor(template, request);
  return native === null ? request.grammar : native.chat.output(request, place).grammar;
}

export function createAnswerText({ loaded: { model, template, bytesOf }, request, place }: AnswerTextOptions): AnswerText {
  const native = nativeFor(template, request);
  // Any word stands for the prefill. Without `nativeTemplate` the text must stay that of older agents.
  const preceding = native !== null && continuesText(request) ? model.tokenize('a') : [];
  const decoder = createTextDecoder((ids, after) => {
    const text = model.detokenize(ids as Token[], false, after as Token[]);
    if (request.grammar === undefined || !text.includes(REPLACEMENT)) return text;
    return readOverlong(Buffer.concat(ids.map((id) => bytesOf(id as Token)))) ?? text;
  }, preceding);
  const { stopTokens, stopTexts } = native ?? template;
  const options = { stop: request.sampling.stop, includeStop: request.sampling.includeStop, turnEnds: stopTexts };
  const thoughts = request.thinking === undefined ? null : template.thoughts;
  const marks = (native ?? thoughts)?.marks;
  const translator = native === null ? thoughts?.form.translate(place) : new OutputReader(native.chat.output(request, place).syntax, place);
  const shown = native === null && request.thinking === undefined ? plainText(options) : thoughtfulText(options, translator, place);
  return {
    // A native grammar covers the reasoning too, so the sampler never leaves it.
    get thinking() {
      return native === null && shown.thinking;
    },
    push(token) {
      const mark = marks?.get(token);
      return shown.push(mark === undefined ? decoder.push(token) : decoder.end() + mark);
    },
    stopTokens,
    // Some builds of the engine take the mark behind the thoughts for an end.
    isEnd: (token) => marks?.has(token) !== true && (model.isEogToken(token as Token) || stopTokens.has(token)),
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
