import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { createStopStrings } from '#agent/inference/stop-strings.ts';
import { StopReader } from '#gateway/inference/stop-reader.ts';

function read(stops: readonly string[], pieces: readonly string[], reason: 'stop' | 'length' = 'stop') {
  const reader = new StopReader(stops);
  const early = pieces.map((piece) => reader.push(piece)).join('');
  const { text, stop } = reader.end(reason);
  return { text: early + text, stop };
}

describe('the stop reader', () => {
  it('removes a stop string that ends the text, and names it', () => {
    expect(read(['D', 'END'], ['one E', 'ND'])).toEqual({ text: 'one ', stop: 'END' });
  });

  it('keeps the beginning of one, and one that the agent let pass', () => {
    expect(read(['END'], ['<think>END', '</think>the EN'])).toEqual({ text: '<think>END</think>the EN', stop: null });
    expect(read(['END'], ['<think>END'], 'length')).toEqual({ text: '<think>END', stop: null });
  });

  it('gives the text that the agent would have sent without the stop string', async () => {
    const letters = (minLength: number) => fc.string({ unit: fc.constantFrom('a', 'b', '😀'), minLength, maxLength: 3 });
    const property = fc.property(fc.array(letters(1), { maxLength: 3 }), fc.array(letters(0)), (stops, pieces) => {
      const sent = (included: readonly string[]): { texts: string[]; stopped: boolean } => {
        const search = createStopStrings(stops, included);
        const texts: string[] = [];
        const stopped = pieces.some((piece) => {
          const found = search.push(piece);
          texts.push(found.text);
          return found.stopped;
        });
        return { texts: [...texts, search.end()], stopped };
      };
      const [without, { text, stop }] = [sent([]), read(stops, sent(stops).texts)];
      expect([text, stop !== null]).toEqual([without.texts.join(''), without.stopped]);
    });
    await fc.assert(property, { numRuns: 300 });
  });
});
