/**
 * The common format of reasoning in a completion's text: `<think>`, the reasoning, `</think>`, then the response. If a model uses other
 * markers, or its chat template opens the reasoning in the prompt, the engine converts to this format.
 */
export const REASONING_OPEN = '<think>';
export const REASONING_CLOSE = '</think>';

/** After more whitespace than this, an opening tag is plain text. */
const MAX_SPACE = 64;

/** `mark` is an opening or closing tag, including the whitespace before it. */
export interface ReasoningPart {
  readonly type: 'mark' | 'thought' | 'answer';
  readonly text: string;
}

/**
 * Separates reasoning from the response in streamed text. The joined parts equal the input, however it was chunked. Several reasoning
 * blocks may follow each other; everything after the first word of the response belongs to the response.
 */
export class ReasoningSplitter {
  #state: 'before' | 'thought' | 'answer' = 'before';
  #held = '';

  /** Whether the text so far ends inside a reasoning block. */
  get thinking(): boolean {
    return this.#state === 'thought';
  }

  /** Whether the response has started. All further text belongs to it. */
  get answering(): boolean {
    return this.#state === 'answer';
  }

  push(text: string): ReasoningPart[] {
    if (this.#state === 'answer') return text === '' ? [] : [{ type: 'answer', text }];
    this.#held += text;
    const parts: ReasoningPart[] = [];
    while (this.#state === 'thought' ? this.#readReasoning(parts) : this.#state === 'before' && this.#readBefore(parts));
    return parts;
  }

  /** Flushes the buffered text at the end of the stream. */
  end(): ReasoningPart[] {
    const text = this.#held;
    this.#held = '';
    return text === '' ? [] : [{ type: this.thinking ? 'thought' : 'answer', text }];
  }

  /** Returns true if the buffer may contain further parts. */
  #readBefore(parts: ReasoningPart[]): boolean {
    const held = this.#held;
    const space = held.length - held.trimStart().length;
    const word = held.slice(space, space + REASONING_OPEN.length);
    if (space <= MAX_SPACE && word === REASONING_OPEN) {
      this.#take(parts, 'mark', space + word.length);
      this.#state = 'thought';
      return true;
    }
    if (space <= MAX_SPACE && REASONING_OPEN.startsWith(word)) return false;
    this.#state = 'answer';
    this.#take(parts, 'answer', held.length);
    return false;
  }

  #readReasoning(parts: ReasoningPart[]): boolean {
    const at = this.#held.indexOf(REASONING_CLOSE);
    this.#take(parts, 'thought', at >= 0 ? at : this.#held.length - overlap(this.#held, REASONING_CLOSE));
    if (at < 0) return false;
    this.#take(parts, 'mark', REASONING_CLOSE.length);
    this.#state = 'before';
    return true;
  }

  #take(parts: ReasoningPart[], type: ReasoningPart['type'], length: number): void {
    if (length > 0) parts.push({ type, text: this.#held.slice(0, length) });
    this.#held = this.#held.slice(length);
  }
}

/** The length of the longest suffix of `text` that is a prefix of `mark`. */
export function overlap(text: string, mark: string): number {
  for (let length = Math.min(text.length, mark.length - 1); length > 0; length--) if (text.endsWith(mark.slice(0, length))) return length;
  return 0;
}
