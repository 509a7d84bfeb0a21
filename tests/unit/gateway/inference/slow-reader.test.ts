import { describe, expect, it } from 'vitest';

import { coalescing } from '#gateway/inference/slow-reader.ts';

function scene(): { crowd: (on: boolean) => void; reported: string[]; sink: ReturnType<typeof coalescing> } {
  const reported: string[] = [];
  const stream = { needsDrain: false, onRoom: (callback: () => void) => void (room = callback) };
  let room = (): void => {};
  const sink = coalescing(stream, {
    started: (device) => reported.push(`on ${device}`),
    text: (index, text, logprobs) => reported.push(`${index}: ${text} (${logprobs.length})`),
    finished: (index, reason) => reported.push(`${index} ${reason}`),
  });
  return {
    reported,
    sink,
    crowd(on) {
      stream.needsDrain = on;
      if (!on) room();
    },
  };
}

const LIKELY = [{ token: 1, logprob: -1, bytes: Uint8Array.of(65), top: [] }];

describe('output for a slow client', () => {
  it('is sent as it arrives while the client reads', () => {
    const { sink, reported } = scene();
    sink.started('a');
    sink.text(0, 'one', []);
    sink.text(1, 'two', LIKELY);
    sink.finished(0, 'stop');
    expect(reported).toEqual(['on a', '0: one (0)', '1: two (1)', '0 stop']);
  });

  it('is buffered as one piece per choice while the client stalls, complete and in order', () => {
    const { sink, reported, crowd } = scene();
    crowd(true);
    for (const text of ['a', 'b', 'c']) sink.text(0, text, LIKELY);
    sink.text(1, 'x', []);
    expect(reported).toEqual([]);
    crowd(false);
    sink.text(0, 'd', []);
    crowd(true);
    sink.text(0, 'e', []);
    sink.finished(0, 'length');
    expect(reported).toEqual(['0: abc (3)', '1: x (0)', '0: d (0)', '0: e (0)', '0 length']);
  });

  it('does not accumulate log-probabilities without accounting', () => {
    const { sink, reported, crowd } = scene();
    crowd(true);
    for (let token = 0; token < 2_500; token++) sink.text(token % 2, '', LIKELY);
    expect(reported).toEqual(['0:  (500)', '1:  (500)', '0:  (500)', '1:  (500)']);
  });
});
