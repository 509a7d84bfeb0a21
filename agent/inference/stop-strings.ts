import { overlap } from '#contract/inference/reasoning-text.ts';

export interface StopStrings {
  /** Returns the text that can be sent. If `stopped` is true, a stop string was found and no more text follows. */
  push(text: string): { text: string; stopped: boolean };
  /** Returns the text that was held back as the possible start of a stop string. */
  end(): string;
}

/**
 * Finds stop strings in streamed text. It returns the text before the first one, and holds back a suffix that might still become one.
 *
 * @param included those of `stops` that are kept at the end of the text
 */
export function createStopStrings(stops: readonly string[], included: readonly string[] = []): StopStrings {
  // Half a surrogate pair would match half a character.
  const wanted = stops.map((stop) => stop.toWellFormed()).filter((stop) => stop !== '');
  let buffered = '';
  return {
    push(text) {
      const all = buffered + text;
      const hits = wanted.map((stop) => all.indexOf(stop)).filter((index) => index >= 0);
      if (hits.length > 0) {
        buffered = '';
        const at = Math.min(...hits);
        const [shortest = ''] = included.filter((stop) => all.startsWith(stop, at)).toSorted((a, b) => a.length - b.length);
        return { text: all.slice(0, at) + shortest, stopped: true };
      }
      const keep = Math.max(0, ...wanted.map((stop) => overlap(all, stop)));
      buffered = all.slice(all.length - keep);
      return { text: all.slice(0, all.length - keep), stopped: false };
    },
    end() {
      const rest = buffered;
      buffered = '';
      return rest;
    },
  };
}
