import { ThoughtSplitter } from '#contract/inference/thought-text.ts';

import { type AnswerPart, ToolCallReader } from './tool-calls.ts';

/** Space at the end of a thought that waits for more of it. What is longer is shown. */
const MOST_SPACE = 64;

/** What an answer may hold besides its text. */
export interface AnswerKinds {
  readonly thoughts: boolean;
  readonly calls: boolean;
}

/**
 * Reads an answer's text, which arrives in pieces of any size: thoughts first, without the space around them, then the answer and its calls. The parts
 * joined are the same for every way to cut it.
 */
export class AnswerReader {
  readonly #thoughts: ThoughtSplitter | null;
  readonly #calls: ToolCallReader | null;
  /** Of a thought: it is shown only when more of that follows. */
  #space = '';
  /** The next word is the first of a thought, or of the answer behind one. */
  #first = false;

  constructor({ thoughts, calls }: AnswerKinds) {
    this.#thoughts = thoughts ? new ThoughtSplitter() : null;
    this.#calls = calls ? new ToolCallReader() : null;
  }

  /** Calls whose arguments came to their end. */
  get complete(): number {
    return this.#calls?.complete ?? 0;
  }

  /** All that follows is text of the answer as it stands. */
  get plain(): boolean {
    return this.#calls === null && !this.#first && (this.#thoughts?.answering ?? true);
  }

  push(text: string): AnswerPart[] {
    return this.#read(this.#thoughts?.push(text) ?? [{ type: 'answer', text }]);
  }

  /** What was held back, as nothing follows. */
  end(): AnswerPart[] {
    return [...this.#read(this.#thoughts?.end() ?? []), ...(this.#calls?.end() ?? [])];
  }

  #read(parts: ReturnType<ThoughtSplitter['push']>): AnswerPart[] {
    return parts.flatMap(({ type, text }) => {
      if (type === 'mark') {
        this.#space = '';
        this.#first = true;
        return [];
      }
      const shown = this.#first ? text.trimStart() : text;
      if (shown === '') return [];
      this.#first = false;
      return type === 'thought' ? this.#thought(shown) : (this.#calls?.push(shown) ?? [{ type: 'content', text: shown }]);
    });
  }

  #thought(text: string): AnswerPart[] {
    const all = this.#space + text;
    const shown = all.slice(0, Math.max(all.trimEnd().length, all.length - MOST_SPACE));
    this.#space = all.slice(shown.length);
    return shown === '' ? [] : [{ type: 'thought', text: shown }];
  }
}
