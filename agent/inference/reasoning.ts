import type { Thinking } from '#contract/inference/generation.ts';
import { overlap, REASONING_CLOSE, REASONING_OPEN } from '#contract/inference/reasoning-text.ts';

/**
 * How a model marks its reasoning, as detected in its chat template, and how to convert its text to the form of
 * contract/inference/reasoning-text.ts. A model uses either an opening and a closing mark, or separate channels (gpt-oss).
 */
export interface ReasoningForm {
  /** The control tokens that must be kept in the text, because they are marks. */
  readonly marks: readonly string[];
  /** The model's state after a prompt with this ending. */
  placeOf(end: string): ReasoningState;
  /** The text to append to a prompt in this state, so that the model answers without further reasoning. */
  close(place: ReasoningState): string;
  /** @param place whether the prompt ends inside the reasoning */
  translate(place: ReasoningState): Translator;
}

/** The model's state after a prompt. `open`: it is reasoning. `closed`: its reasoning is over or disabled. `free`: it may reason first. */
export type ReasoningState = 'open' | 'closed' | 'free';

/** Converts the model's output, in pieces of any size, to the form that all models share: reasoning between `<think>` tags. */
export interface Translator {
  push(text: string): string;
  /** Returns the held-back text at the end of the completion. */
  end(): string;
}

const PAIRS = [
  [REASONING_OPEN, REASONING_CLOSE],
  ['[THINK]', '[/THINK]'],
  ['<seed:think>', '</seed:think>'],
  ['<thought>', '</thought>'],
  ['<|START_THINKING|>', '<|END_THINKING|>'],
] as const;

const CHANNEL = '<|channel|>';
const START = '<|start|>';
const MESSAGE = '<|message|>';
const END = '<|end|>';

/** Null for a template without reasoning marks. */
export function reasoningFormOf(template: string): ReasoningForm | null {
  if (template.includes(CHANNEL) && template.includes(MESSAGE)) return CHANNELS;
  // Detect by the closing mark, because some templates do not contain the opening one.
  const [open, close] = PAIRS.find((pair) => template.includes(pair[1])) ?? [];
  return open === undefined || close === undefined ? null : formWithMarks(open, close);
}

function formWithMarks(open: string, close: string): ReasoningForm {
  return {
    marks: [open, close],
    placeOf(end) {
      const openedAt = end.lastIndexOf(open);
      const closedAt = end.lastIndexOf(close);
      return openedAt > closedAt ? 'open' : closedAt >= 0 ? 'closed' : 'free';
    },
    close: (place) => (place === 'closed' ? '' : `${place === 'open' ? '' : `${open}\n`}\n${close}\n\n`),
    translate: (place) => new MarkTranslator(open, close, place),
  };
}

class MarkTranslator implements Translator {
  /** The marks that are still expected, each with its replacement. */
  readonly #marks: [mark: string, common: string][];
  #buffered: string;

  constructor(open: string, close: string, place: ReasoningState) {
    this.#marks =
      place === 'closed'
        ? []
        : [
            [open, REASONING_OPEN],
            [close, REASONING_CLOSE],
          ];
    // If the prompt has opened the reasoning, the output still needs the opening mark.
    this.#buffered = place === 'open' ? open : '';
  }

  push(text: string): string {
    let all = this.#buffered + text;
    let done = '';
    for (let next = this.#marks[0]; next !== undefined; next = this.#marks[0]) {
      const [mark, common] = next;
      const at = all.indexOf(mark);
      const settled = at < 0 ? all.length - overlap(all, mark) : at;
      // The answer has begun, so any later mark is ordinary text.
      if (common === REASONING_OPEN && all.slice(0, settled).trim() !== '') {
        this.#marks.length = 0;
        break;
      }
      if (at < 0) {
        this.#buffered = all.slice(settled);
        return done + all.slice(0, settled);
      }
      done += all.slice(0, at) + common;
      all = all.slice(at + mark.length);
      this.#marks.shift();
    }
    this.#buffered = '';
    return done + all;
  }

  end(): string {
    const rest = this.#buffered;
    this.#buffered = '';
    return rest;
  }
}

/** The model always names its channel first. A prompt therefore ends before that header, where no grammar may apply yet. */
const CHANNELS: ReasoningForm = {
  marks: [CHANNEL, START, MESSAGE, END],
  placeOf: (end) => (end.endsWith(MESSAGE) ? 'closed' : 'open'),
  close: (place) => (place === 'closed' ? '' : `${CHANNEL}final${MESSAGE}`),
  translate: (place) => new ChannelTranslator(place),
};

/** Longer text is not treated as a header. */
const MAX_HEADER = 200;

class ChannelTranslator implements Translator {
  #state: 'header' | 'thought' | 'answer';
  /** An incomplete header, or the possible start of a mark. */
  #buffered = '';
  #hasStarted: boolean;
  /** Once the answer has begun, further reasoning is dropped, because reasoning must precede the answer. */
  #answered: boolean;

  constructor(place: ReasoningState) {
    this.#state = place === 'closed' ? 'answer' : 'header';
    this.#hasStarted = place === 'closed';
    this.#answered = place === 'closed';
  }

  push(text: string): string {
    let done = this.#hasStarted ? '' : REASONING_OPEN;
    this.#hasStarted = true;
    this.#buffered += text;
    for (let more: string | null = this.#step(); more !== null; more = this.#step()) done += more;
    return done;
  }

  end(): string {
    const rest = this.#buffered;
    this.#buffered = '';
    if (this.#state === 'thought') return this.#answered ? '' : rest;
    if (this.#state === 'answer') return rest.startsWith(END) ? '' : rest;
    // Text without a mark is not a header, but the whole answer.
    return rest === '' || rest.includes(START) || rest.includes(CHANNEL) ? '' : this.#beginAnswer() + rest;
  }

  /** Returns null when it needs more input. */
  #step(): string | null {
    const buffered = this.#buffered;
    if (buffered === '') return null;
    // An answer may mention the marks, so it ends only where another message starts.
    const mark = { header: MESSAGE, thought: END, answer: END + START }[this.#state];
    const at = buffered.indexOf(mark);
    if (this.#state !== 'header') {
      const taken = this.#take(at >= 0 ? at : buffered.length - overlap(buffered, mark));
      const text = this.#state === 'thought' && this.#answered ? '' : taken;
      if (at < 0) return text === '' ? null : text;
      this.#buffered = buffered.slice(at + END.length);
      this.#state = 'header';
      return text;
    }
    if (at < 0 && buffered.length <= MAX_HEADER) return null;
    const isReasoning = at >= 0 && buffered.slice(0, at).includes(`${CHANNEL}analysis`);
    this.#buffered = at < 0 ? buffered : buffered.slice(at + mark.length);
    this.#state = isReasoning ? 'thought' : 'answer';
    return isReasoning ? '' : this.#beginAnswer();
  }

  #beginAnswer(): string {
    const close = this.#answered ? '' : REASONING_CLOSE;
    this.#answered = true;
    return close;
  }

  #take(length: number): string {
    const text = this.#buffered.slice(0, length);
    this.#buffered = this.#buffered.slice(length);
    return text;
  }
}

/** The template variables that switch reasoning on or off, under the names that different templates use. */
export function thinkingParameters(thinking: Thinking): Record<string, boolean | string> {
  if (thinking === 'auto') return {};
  const on = thinking !== 'none';
  return { enable_thinking: on, thinking: on, ...(on && thinking !== 'on' ? { reasoning_effort: thinking } : {}) };
}

/**
 * The text to append to a prompt so that the model does not reason, if the request says so.
 *
 * @param end the end of the rendered prompt
 */
export function leadIn(form: ReasoningForm, end: string, thinking: Thinking): { readonly more: string; readonly place: ReasoningState } {
  const place = form.placeOf(end);
  return thinking === 'none' ? { more: form.close(place), place: 'closed' } : { more: '', place };
}
