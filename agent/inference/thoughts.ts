import type { Thinking } from '#contract/inference/generation.ts';
import { overlap, THOUGHT_CLOSE, THOUGHT_OPEN } from '#contract/inference/thought-text.ts';

/**
 * How a model marks its thoughts, read out of its chat template, and how its text becomes that of contract/inference/thought-text.ts. Two kinds: a mark before and one
 * behind the thoughts, or channels (gpt-oss), of which one is for thoughts and another for the answer.
 */
export interface ThoughtForm {
  /** Control tokens that stand in its text like words: they are marks. */
  readonly marks: readonly string[];
  /** Where a prompt with this end leaves the model. */
  placeOf(end: string): Place;
  /** What ends the thoughts in a prompt that leaves the model at this place, so that it answers at once. */
  close(place: Place): string;
  /** What begins them, where the model has the choice. */
  readonly open: string;
  /** @param place where the prompt left the model */
  translate(place: Place): Translator;
}

/** `open`: it is thinking already. `closed`: it has thought, or shall not. `free`: it may think first. */
export type Place = 'open' | 'closed' | 'free';

/** Turns what the model writes, in pieces of any size, into the common form. */
export interface Translator {
  push(text: string): string;
  /** What was held back, as nothing follows. */
  end(): string;
}

const PAIRS = [
  [THOUGHT_OPEN, THOUGHT_CLOSE],
  ['[THINK]', '[/THINK]'],
  ['<seed:think>', '</seed:think>'],
  ['<thought>', '</thought>'],
  ['<|START_THINKING|>', '<|END_THINKING|>'],
] as const;

const CHANNEL = '<|channel|>';
const START = '<|start|>';
const MESSAGE = '<|message|>';
const END = '<|end|>';

/** Null for a template that says nothing of thoughts. */
export function thoughtFormOf(template: string): ThoughtForm | null {
  if (template.includes(CHANNEL) && template.includes(MESSAGE)) return CHANNELS;
  // Some open them only in the prompt of the answer, and some only know how they end.
  const [open, close] = PAIRS.find((pair) => template.includes(pair[1])) ?? [];
  return open === undefined || close === undefined ? null : between(open, close);
}

function between(open: string, close: string): ThoughtForm {
  return {
    marks: [open, close],
    placeOf(end) {
      const [begun, over] = [end.lastIndexOf(open), end.lastIndexOf(close)];
      return begun > over ? 'open' : over >= 0 ? 'closed' : 'free';
    },
    close: (place) => (place === 'closed' ? '' : `${place === 'open' ? '' : `${open}\n`}\n${close}\n\n`),
    open: `${open}\n`,
    translate: (place) => new MarkTranslator(open, close, place),
  };
}

class MarkTranslator implements Translator {
  /** The next mark, and what stands for it. */
  readonly #marks: [mark: string, common: string][];
  #held: string;

  constructor(open: string, close: string, place: Place) {
    this.#marks = place === 'closed' ? [] : [[open, THOUGHT_OPEN], [close, THOUGHT_CLOSE]]; // prettier-ignore
    // What the prompt has begun already is part of the text too.
    this.#held = place === 'open' ? open : '';
  }

  push(text: string): string {
    let all = this.#held + text;
    let done = '';
    for (let next = this.#marks[0]; next !== undefined; next = this.#marks[0]) {
      const [mark, common] = next;
      const at = all.indexOf(mark);
      const settled = at < 0 ? all.length - overlap(all, mark) : at;
      // The answer has begun: a mark in it is only a word.
      if (common === THOUGHT_OPEN && all.slice(0, settled).trim() !== '') {
        this.#marks.length = 0;
        break;
      }
      if (at < 0) {
        this.#held = all.slice(settled);
        return done + all.slice(0, settled);
      }
      done += all.slice(0, at) + common;
      all = all.slice(at + mark.length);
      this.#marks.shift();
    }
    this.#held = '';
    return done + all;
  }

  end(): string {
    const rest = this.#held;
    this.#held = '';
    return rest;
  }
}

/** The model always says first on which channel it speaks, so a prompt leaves it in front of that, where nobody may hold it to a form yet. */
const CHANNELS: ThoughtForm = {
  marks: [CHANNEL, START, MESSAGE, END],
  placeOf: (end) => (end.endsWith(MESSAGE) ? 'closed' : 'open'),
  close: (place) => (place === 'closed' ? '' : `${CHANNEL}final${MESSAGE}`),
  open: '',
  translate: (place) => new ChannelTranslator(place),
};

/** A header longer than this is none. */
const MOST_HEADER = 200;

class ChannelTranslator implements Translator {
  #state: 'header' | 'thought' | 'answer';
  /** Of a header, or the beginning of a mark. */
  #held = '';
  #begun: boolean;
  /** What it thinks from then on is not shown: thoughts stand before the answer. */
  #answered: boolean;

  constructor(place: Place) {
    this.#state = place === 'closed' ? 'answer' : 'header';
    this.#begun = place === 'closed';
    this.#answered = place === 'closed';
  }

  push(text: string): string {
    let done = this.#begun ? '' : THOUGHT_OPEN;
    this.#begun = true;
    this.#held += text;
    for (let more: string | null = this.#step(); more !== null; more = this.#step()) done += more;
    return done;
  }

  end(): string {
    const rest = this.#held;
    this.#held = '';
    if (this.#state === 'thought') return this.#answered ? '' : rest;
    if (this.#state === 'answer') return rest.startsWith(END) ? '' : rest;
    // Without a mark it is no header, and all that there is of the answer.
    return rest === '' || rest.includes(START) || rest.includes(CHANNEL) ? '' : this.#answer() + rest;
  }

  /** Null when more has to come. */
  #step(): string | null {
    const held = this.#held;
    if (held === '') return null;
    // An answer may speak of the marks; only a message that ends has another one behind it.
    const mark = { header: MESSAGE, thought: END, answer: END + START }[this.#state];
    const at = held.indexOf(mark);
    if (this.#state !== 'header') {
      const said = this.#take(at >= 0 ? at : held.length - overlap(held, mark));
      const text = this.#state === 'thought' && this.#answered ? '' : said;
      if (at < 0) return text === '' ? null : text;
      this.#held = held.slice(at + END.length);
      this.#state = 'header';
      return text;
    }
    if (at < 0 && held.length <= MOST_HEADER) return null;
    const isThought = at >= 0 && held.slice(0, at).includes(`${CHANNEL}analysis`);
    this.#held = at < 0 ? held : held.slice(at + mark.length);
    this.#state = isThought ? 'thought' : 'answer';
    return isThought ? '' : this.#answer();
  }

  #answer(): string {
    const close = this.#answered ? '' : THOUGHT_CLOSE;
    this.#answered = true;
    return close;
  }

  #take(length: number): string {
    const text = this.#held.slice(0, length);
    this.#held = this.#held.slice(length);
    return text;
  }
}

/** What a template is told: the names under which templates know it. */
export function thinkingParameters(thinking: Thinking): Record<string, boolean | string> {
  if (thinking === 'auto') return {};
  const on = thinking !== 'none';
  return { enable_thinking: on, thinking: on, ...(on && thinking !== 'on' ? { reasoning_effort: thinking } : {}) };
}

/**
 * What has to follow on a prompt, so that the model thinks or does not, as it was asked.
 *
 * @param end of the prompt, as the template wrote it
 * @param held the answer has to have a form, which begins behind the thoughts: the model cannot be left to choose whether there are any
 * @param withoutThoughts the end that the template writes for an answer without thoughts: one that has something to leave out thinks by itself
 */
export function leadIn(
  form: ThoughtForm,
  { end, thinking, held, withoutThoughts }: { end: string; thinking: Thinking; held: boolean; withoutThoughts: () => string },
): { readonly more: string; readonly place: Place } {
  const place = form.placeOf(end);
  // One that knows no thoughts for all that its template says. An answer that goes on elsewhere asks for none, and has to find the same prompt.
  if (held && place === 'free' && form.placeOf(withoutThoughts()) !== 'closed') return { more: '', place: 'closed' };
  if (thinking === 'none') return { more: form.close(place), place: 'closed' };
  return held && place === 'free' ? { more: form.open, place: 'open' } : { more: '', place };
}
