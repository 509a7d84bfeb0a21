/**
 * How a model's thoughts stand in its text, before the answer: `<think>`, what it thinks, `</think>`. One form for all models; an engine whose
 * model marks them otherwise, or whose chat template has begun them in the prompt already, writes them down in this one.
 */
export const THOUGHT_OPEN = '<think>';
export const THOUGHT_CLOSE = '</think>';

/** More space than this before a thought, and it is none. */
const MOST_SPACE = 64;

/** `mark`: what opens and closes a thought, with the space in front. */
export interface ThoughtPart {
  readonly type: 'mark' | 'thought' | 'answer';
  readonly text: string;
}

/**
 * Tells thoughts from the answer in text that arrives in pieces of any size. Nothing is lost: the parts joined are the text, and the same for every way
 * to cut it. There may be several thoughts, one behind the other; whatever follows the first word of the answer belongs to it.
 */
export class ThoughtSplitter {
  #state: 'before' | 'thought' | 'answer' = 'before';
  #held = '';

  /** It thinks, as far as one can tell by now. */
  get thinking(): boolean {
    return this.#state === 'thought';
  }

  /** The answer has begun: all that follows is part of it. */
  get answering(): boolean {
    return this.#state === 'answer';
  }

  push(text: string): ThoughtPart[] {
    if (this.#state === 'answer') return text === '' ? [] : [{ type: 'answer', text }];
    this.#held += text;
    const parts: ThoughtPart[] = [];
    while (this.#state === 'thought' ? this.#readThought(parts) : this.#state === 'before' && this.#readBefore(parts));
    return parts;
  }

  /** What was held back, as nothing follows. */
  end(): ThoughtPart[] {
    const text = this.#held;
    this.#held = '';
    return text === '' ? [] : [{ type: this.thinking ? 'thought' : 'answer', text }];
  }

  /** True when there may be more to find in what is held. */
  #readBefore(parts: ThoughtPart[]): boolean {
    const held = this.#held;
    const space = held.length - held.trimStart().length;
    const word = held.slice(space, space + THOUGHT_OPEN.length);
    if (space <= MOST_SPACE && word === THOUGHT_OPEN) {
      this.#take(parts, 'mark', space + word.length);
      this.#state = 'thought';
      return true;
    }
    if (space <= MOST_SPACE && THOUGHT_OPEN.startsWith(word)) return false;
    this.#state = 'answer';
    this.#take(parts, 'answer', held.length);
    return false;
  }

  #readThought(parts: ThoughtPart[]): boolean {
    const at = this.#held.indexOf(THOUGHT_CLOSE);
    this.#take(parts, 'thought', at >= 0 ? at : this.#held.length - overlap(this.#held, THOUGHT_CLOSE));
    if (at < 0) return false;
    this.#take(parts, 'mark', THOUGHT_CLOSE.length);
    this.#state = 'before';
    return true;
  }

  #take(parts: ThoughtPart[], type: ThoughtPart['type'], length: number): void {
    if (length > 0) parts.push({ type, text: this.#held.slice(0, length) });
    this.#held = this.#held.slice(length);
  }
}

/** Length of the longest end of `text` that `mark` could begin with. */
export function overlap(text: string, mark: string): number {
  for (let length = Math.min(text.length, mark.length - 1); length > 0; length--) if (text.endsWith(mark.slice(0, length))) return length;
  return 0;
}
