import type { TokenLogprob } from '#contract/inference/generation.ts';

import { type AnswerHead, sseEvent, type Usage } from './chunks.ts';

/** The objects of OpenAI's older text completions. */

const utf8 = new TextDecoder();

interface TextLogprobs {
  readonly tokens: string[];
  readonly token_logprobs: (number | null)[];
  readonly top_logprobs: (Record<string, number> | null)[];
  readonly text_offset: number[];
}

/** @param offset the position of the first token's text in the completion */
function textLogprobs(tokens: readonly TokenLogprob[], offset: number): TextLogprobs {
  const all: TextLogprobs = { tokens: [], token_logprobs: [], top_logprobs: [], text_offset: [] };
  // A token may be a part of a character.
  const continuous = new TextDecoder('utf-8', { ignoreBOM: true });
  let at = offset;
  for (const { logprob, bytes, top } of tokens) {
    // The first token of an echoed prompt has no likelihood.
    const isKnown = !Number.isNaN(logprob);
    all.tokens.push(utf8.decode(bytes));
    all.token_logprobs.push(isKnown ? Math.max(logprob, -9999) : null);
    all.top_logprobs.push(isKnown ? alternativesOf(top) : null);
    all.text_offset.push(at);
    at += continuous.decode(bytes, { stream: true }).length;
  }
  return all;
}

/** Of alternatives with the same text, such as parts of characters, the likeliest is kept. */
function alternativesOf(top: TokenLogprob['top']): Record<string, number> {
  const byText = Map.groupBy(top, ({ bytes }) => utf8.decode(bytes));
  return Object.fromEntries(Array.from(byText, ([text, same]) => [text, Math.max(-9999, ...same.map(({ logprob }) => logprob))]));
}

export class TextChoice {
  readonly #index: number;
  readonly #logprobs: TokenLogprob[] | null;
  readonly #echo: number;
  #text: string;
  #finish: 'stop' | 'length' | null = null;
  #sent = 0;

  constructor(index: number, { logprobs, echo }: { logprobs: boolean; echo: string }) {
    this.#index = index;
    this.#logprobs = logprobs ? [] : null;
    this.#text = echo;
    this.#echo = echo.length;
  }

  text(text: string, logprobs: readonly TokenLogprob[]): void {
    this.#text += text;
    if (this.#logprobs !== null) for (const token of logprobs) this.#logprobs.push(token);
  }

  finished(reason: 'stop' | 'length'): void {
    this.#finish = reason;
  }

  toJSON(): object {
    const logprobs = this.#logprobs === null ? null : textLogprobs(this.#logprobs, this.#echo);
    return { text: this.#text, index: this.#index, logprobs, finish_reason: this.#finish };
  }

  /** The output since the last call. */
  piece(): object {
    const logprobs = this.#logprobs === null ? null : textLogprobs(this.#logprobs.splice(0), this.#sent);
    const text = this.#text.slice(this.#sent);
    this.#sent = this.#text.length;
    return { text, index: this.#index, logprobs, finish_reason: this.#finish };
  }
}

export function textCompletion({ id, created, model }: AnswerHead, choices: readonly object[], usage: Usage | null | undefined): object {
  const head = { id, object: 'text_completion', created, model, choices };
  return usage === undefined ? head : { ...head, usage };
}

/** Writes the events of one choice of a streamed completion, as `ChoiceStream` does for chats. */
export class TextStream {
  readonly #head: AnswerHead;
  readonly #choice: TextChoice;
  readonly #echoes: boolean;
  /** The client asked for usage, which is then null in every chunk but the last. */
  readonly #usage: null | undefined;

  constructor(head: AnswerHead, index: number, { withUsage, ...choice }: { logprobs: boolean; echo: string; withUsage: boolean }) {
    this.#head = head;
    this.#choice = new TextChoice(index, choice);
    this.#echoes = choice.echo !== '';
    this.#usage = withUsage ? null : undefined;
  }

  begin(): string {
    return this.#echoes ? this.#piece() : '';
  }

  text(text: string, logprobs: readonly TokenLogprob[]): string {
    this.#choice.text(text, logprobs);
    return text === '' && logprobs.length === 0 ? '' : this.#piece();
  }

  finished(reason: 'stop' | 'length'): string {
    this.#choice.finished(reason);
    return this.#piece();
  }

  #piece(): string {
    return sseEvent(textCompletion(this.#head, [this.#choice.piece()], this.#usage));
  }
}

export function textUsageEvent(head: AnswerHead, usage: Usage): string {
  return sseEvent(textCompletion(head, [], usage));
}
