import { expect, it } from 'vitest';

import { serveFrames } from '#agent/inference/stages/child/inner-stage.ts';
import { FrameWriter, routeOf } from '#contract/inference/stage-frame.ts';

const shape = { width: 4, sequences: 1, contextSize: 16 };

/** A stage whose layers change nothing, and a record of what it does. */
function stageOnTrial() {
  const events: string[] = [];
  const receive = serveFrames(
    { shape, forward: ({ rows }) => rows, cache: { clear: () => void events.push('clear') } },
    {
      sendFrame: (frame) => void events.push(`frame ${routeOf(frame)}`),
      routeFailed: ({ route, code }) => void events.push(`${code} ${route}`),
    },
  );
  const after = (...frames: Uint8Array[]): string[] => {
    for (const frame of frames) receive(frame);
    return events.splice(0);
  };
  return after;
}

/** The first three frames of a route. */
function framesOf(route: number): [Uint8Array, Uint8Array, Uint8Array] {
  const writer = new FrameWriter(route, shape.width);
  const at = (position: number): Uint8Array =>
    writer.framesOf({ segments: [{ sequence: 0, position, rows: 1, checkpoint: false }], rows: new Float32Array(4) })[0] as Uint8Array;
  return [at(0), at(1), at(2)];
}

it('clears its caches for a new route, and drops the frames of older ones', () => {
  const after = stageOnTrial();
  const [old, current] = [framesOf(1), framesOf(2)];
  expect(after(old[0], current[0], old[1], current[1])).toEqual(['clear', 'frame 1', 'clear', 'frame 2', 'frame 2']);
});

it('reports a bad route once, and computes nothing until the next', () => {
  const after = stageOnTrial();
  const [first, second, third] = framesOf(1);
  expect(after(first, third, second, new Uint8Array(3))).toEqual(['clear', 'frame 1', 'BAD_FRAME 1']);
  expect(after(...framesOf(2).slice(1))).toEqual(['BAD_FRAME 2']);
  expect(after(framesOf(3)[0])).toEqual(['clear', 'frame 3']);
});

it('does not ignore all later routes after a frame with a damaged route number', () => {
  const after = stageOnTrial();
  const [first, , third] = framesOf(1);
  expect(after(first, framesOf(9_000)[1], third)).toEqual(['clear', 'frame 1', 'BAD_FRAME 9000', 'BAD_FRAME 1']);
  expect(after(framesOf(2)[0])).toEqual(['clear', 'frame 2']);
});
