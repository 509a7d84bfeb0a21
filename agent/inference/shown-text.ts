import { type ReasoningPart, ReasoningSplitter } from '#contract/inference/reasoning-text.ts';

import type { ReasoningState, Translator } from './reasoning.ts';
import { createStopStrings } from './stop-strings.ts';

/** Filters a completion's text for the client, and detects stop strings. */
export interface ShownText {
  /** Returns the text that can be sent. If `stopped` is true, a stop string was found and no more text follows. */
  push(text: string): { readonly text: string; readonly stopped: boolean };
  /** Returns the held-back text at the end of the completion. */
  end(): string;
  /** Whether the next token belongs to the reasoning, to which the grammar does not apply. */
  readonly thinking: boolean;
  /** Whether the answer has begun, so that no reasoning can follow. */
  readonly answering: boolean;
}

export interface ShownTextOptions {
  /** The request's stop strings. */
  readonly stop: readonly string[];
  /** Whether the text includes the stop string that ended it. */
  readonly includeStop?: boolean | undefined;
  /** Strings with which the model ends its message. */
  readonly replyEnds: readonly string[];
}

/** Treats all text as the answer, without reasoning. */
export function plainText({ stop, includeStop, replyEnds }: ShownTextOptions): ShownText {
  const stops = createStopStrings([...stop, ...replyEnds], includeStop ? stop : []);
  return { thinking: false, answering: true, push: (text) => stops.push(text), end: () => stops.end() };
}

/**
 * Emits the reasoning first, in the common form (contract/inference/reasoning-text.ts). Stop strings apply only to the answer after it,
 * because reasoning often contains one, such as an empty line.
 *
 * @param translator undefined if the model has no reasoning marks of its own
 * @param place whether the prompt ends inside the reasoning
 */
export function textWithReasoning(
  { stop, includeStop, replyEnds }: ShownTextOptions,
  translator: Translator | undefined,
  place: ReasoningState,
): ShownText {
  const ends = createStopStrings(replyEnds);
  const splitter = new ReasoningSplitter();
  const stops = createStopStrings(stop, includeStop ? stop : []);
  let hasStarted = false;

  function shown(parts: readonly ReasoningPart[]): { text: string; stopped: boolean } {
    let all = '';
    for (const { type, text } of parts) {
      const piece = type === 'answer' ? stops.push(text) : { text, stopped: false };
      all += piece.text;
      if (piece.stopped) return { text: all, stopped: true };
    }
    return { text: all, stopped: false };
  }

  /** Processes the final text, and flushes everything that was held back. */
  function last(text: string): string {
    const { text: all, stopped } = shown([...splitter.push(text), ...splitter.end()]);
    return stopped ? all : all + stops.end();
  }

  return {
    get thinking() {
      return hasStarted ? splitter.thinking : place === 'open';
    },
    get answering() {
      return splitter.answering;
    },
    push(piece) {
      hasStarted = true;
      const { text, stopped } = ends.push(translator?.push(piece) ?? piece);
      return stopped ? { text: last(text), stopped } : shown(splitter.push(text));
    },
    end() {
      if (!hasStarted) return '';
      const { text, stopped } = ends.push(translator?.end() ?? '');
      return last(stopped ? text : text + ends.end());
    },
  };
}
