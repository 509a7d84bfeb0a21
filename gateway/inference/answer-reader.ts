import { ReasoningSplitter } from '#contract/inference/reasoning-text.ts';
import { type AnswerPart, ToolCallReader } from '#contract/inference/tool-call-reader.ts';

/** The maximum trailing whitespace of the reasoning that is held back until more follows. Longer runs are sent. */
const MAX_SPACE = 64;

/** What a completion may contain besides plain text. */
export interface AnswerKinds {
  readonly thoughts: boolean;
  readonly calls: boolean;
}

/**
 * Parses completion text that arrives in pieces of any size: first the reasoning, trimmed, then the content and its tool calls. The joined
 * parts do not depend on how the text was split.
 */
export class AnswerReader {
  readonly #splitter: ReasoningSplitter | null;
  readonly #calls: ToolCallReader | null;
  /** Part of the reasoning that is sent only if more reasoning follows. */
  #space = '';
  /** The next word is the first of the reasoning, or of the content after it. */
  #first = false;

  constructor({ thoughts, calls }: AnswerKinds) {
    this.#splitter = thoughts ? new ReasoningSplitter() : null;
    this.#calls = calls ? new ToolCallReader() : null;
  }

  /** The number of tool calls whose arguments are complete. */
  get complete(): number {
    return this.#calls?.complete ?? 0;
  }

  /** Whether all further text is content that needs no parsing. */
  get plain(): boolean {
    return this.#calls === null && !this.#first && (this.#splitter?.answering ?? true);
  }

  push(text: string): AnswerPart[] {
    return this.#read(this.#splitter?.push(text) ?? [{ type: 'answer', text }]);
  }

  /** Flushes the buffered text at the end of the completion. */
  end(): AnswerPart[] {
    return [...this.#read(this.#splitter?.end() ?? []), ...(this.#calls?.end() ?? [])];
  }

  #read(parts: ReturnType<ReasoningSplitter['push']>): AnswerPart[] {
    return parts.flatMap(({ type, text }) => {
      if (type === 'mark') {
        this.#space = '';
        this.#first = true;
        return [];
      }
      const shown = this.#first ? text.trimStart() : text;
      if (shown === '') return [];
      this.#first = false;
      return type === 'thought' ? this.#reasoning(shown) : (this.#calls?.push(shown) ?? [{ type: 'content', text: shown }]);
    });
  }

  #reasoning(text: string): AnswerPart[] {
    const all = this.#space + text;
    const shown = all.slice(0, Math.max(all.trimEnd().length, all.length - MAX_SPACE));
    this.#space = all.slice(shown.length);
    return shown === '' ? [] : [{ type: 'thought', text: shown }];
  }
}
