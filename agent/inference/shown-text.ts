import { type ThoughtPart, ThoughtSplitter } from '#contract/inference/thought-text.ts';

import { createStopStrings } from './stop-strings.ts';
import type { Place, Translator } from './thoughts.ts';

/** What of an answer's text may be shown, and whether it is over. */
export interface ShownText {
  /** Text that may be shown, and whether a stop string came: then this is the last of it. */
  push(text: string): { readonly text: string; readonly stopped: boolean };
  /** What was held back, as nothing follows. */
  end(): string;
  /** What comes next belongs to its thoughts: a grammar is for the answer behind them. */
  readonly thinking: boolean;
}

export interface ShownTextOptions {
  /** Those of the request. */
  readonly stop: readonly string[];
  /** The text ends with the one of `stop` that ended it. */
  readonly includeStop?: boolean | undefined;
  /** Texts with which the model ends its turn. */
  readonly turnEnds: readonly string[];
}

/** All of it is the answer. */
export function plainText({ stop, includeStop, turnEnds }: ShownTextOptions): ShownText {
  const stops = createStopStrings([...stop, ...turnEnds], includeStop ? stop : []);
  return { thinking: false, push: (text) => stops.push(text), end: () => stops.end() };
}

/**
 * Thoughts first, in the common form (contract/inference/thought-text.ts). Stop strings are looked for in the answer behind them: many a thought has an empty line.
 *
 * @param translator undefined: the model has no form of its own for thoughts
 * @param place where the prompt left the model
 */
export function thoughtfulText(
  { stop, includeStop, turnEnds }: ShownTextOptions,
  translator: Translator | undefined,
  place: Place,
): ShownText {
  const ends = createStopStrings(turnEnds);
  const splitter = new ThoughtSplitter();
  const stops = createStopStrings(stop, includeStop ? stop : []);
  let begun = false;

  function shown(parts: readonly ThoughtPart[]): { text: string; stopped: boolean } {
    let all = '';
    for (const { type, text } of parts) {
      const piece = type === 'answer' ? stops.push(text) : { text, stopped: false };
      all += piece.text;
      if (piece.stopped) return { text: all, stopped: true };
    }
    return { text: all, stopped: false };
  }

  /** With all that is held back, as nothing follows on `text`. */
  function last(text: string): string {
    const { text: all, stopped } = shown([...splitter.push(text), ...splitter.end()]);
    return stopped ? all : all + stops.end();
  }

  return {
    get thinking() {
      return begun ? splitter.thinking : place === 'open';
    },
    push(piece) {
      begun = true;
      const { text, stopped } = ends.push(translator?.push(piece) ?? piece);
      return stopped ? { text: last(text), stopped } : shown(splitter.push(text));
    },
    end() {
      if (!begun) return '';
      const { text, stopped } = ends.push(translator?.end() ?? '');
      return last(stopped ? text : text + ends.end());
    },
  };
}
