import type { Token } from 'node-llama-cpp';

import { continuesPrompt, type GenerationRequest } from '#contract/inference/generation.ts';

import { continuesText } from '../../chat/model-chat.ts';
import { OutputReader } from '../../chat/output-reader.ts';
import type { ReasoningState } from '../../reasoning.ts';
import { plainText, type ShownText, textWithReasoning } from '../../shown-text.ts';
import type { LoadedModel } from '../loaded-model.ts';
import { readOverlong } from './overlong.ts';
import { nativeFor } from './prompt.ts';
import { ReasoningBudget } from './reasoning-budget.ts';
import { createTextDecoder, REPLACEMENT } from './text-decoder.ts';

/** Converts a completion's tokens to the reported text. A device and its auditor must get the same text. */
export interface AnswerText extends Pick<ShownText, 'thinking' | 'end'> {
  push(token: number): ReturnType<ShownText['push']>;
  /** Whether `thinking` can ever be true. */
  readonly mayThink: boolean;
  /** `push` advances the budget. */
  readonly budget: ReasoningBudget | undefined;
  /** Whether this token ends the completion. */
  readonly isEnd: (token: number) => boolean;
  /** The tokens with which the template ends a message. */
  readonly stopTokens: ReadonlySet<number>;
}

export interface AnswerTextOptions {
  readonly loaded: Pick<LoadedModel, 'model' | 'template' | 'exactText'>;
  readonly request: GenerationRequest;
  /** Whether the prompt ends inside the reasoning. */
  readonly place: ReasoningState;
}

/** The grammar that the sampler follows. @throws Error for schemas that cannot be compiled */
export function grammarFor({ loaded: { template }, request, place }: AnswerTextOptions): string | undefined {
  const native = nativeFor(template, request);
  return native === null ? request.grammar : native.chat.output(request, place).grammar;
}

export function createAnswerText({ loaded, request, place }: AnswerTextOptions): AnswerText {
  const { model, template, exactText } = loaded;
  const native = nativeFor(template, request);
  const isContinuation = continuesPrompt(request) || (native !== null && continuesText(request));
  // An arbitrary word represents the text that is continued.
  const preceding = isContinuation ? model.tokenize('a') : [];
  const detokenize = exactText.detokenizer(isContinuation);
  const decoder = createTextDecoder((ids, after) => {
    const text = detokenize(ids as Token[], after as Token[]);
    if (request.grammar === undefined || !text.includes(REPLACEMENT)) return text;
    return readOverlong(Buffer.concat(ids.map((id) => exactText.bytesOf(id as Token)))) ?? text;
  }, preceding);
  const { stopTokens, stopTexts } = native ?? template;
  const options = { stop: request.sampling.stop, includeStop: request.sampling.includeStop, replyEnds: stopTexts };
  const marks = native?.marks;
  const translator = native === null ? undefined : new OutputReader(native.chat.output(request, place).syntax, place);
  const shown = native === null && request.thinking === undefined ? plainText(options) : textWithReasoning(options, translator, place);
  const budget =
    native === null || request.reasoningBudget === undefined
      ? undefined
      : new ReasoningBudget(request.reasoningBudget, model.tokenize(native.chat.closingText(request), true), request.grammar !== undefined);
  return {
    budget,
    // With the model's own chat template, the grammar covers the reasoning too, so the sampler need not suspend it.
    get thinking() {
      return native === null && shown.thinking;
    },
    mayThink: native === null && request.thinking !== undefined,
    push(token) {
      const mark = marks?.get(token);
      const piece = shown.push(mark === undefined ? decoder.push(token) : decoder.end() + mark);
      budget?.push(token, exactText.bytesOf(token as Token), shown);
      return piece;
    },
    stopTokens,
    // Some builds of the engine treat the closing mark of the reasoning as an end-of-generation token.
    isEnd: (token) => marks?.has(token) !== true && (model.isEogToken(token as Token) || stopTokens.has(token)),
    end() {
      const rest = decoder.end();
      const { text, stopped } = rest === '' ? { text: '', stopped: false } : shown.push(rest);
      return stopped ? text : text + shown.end();
    },
  };
}

/** The full text of a finished completion. */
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
