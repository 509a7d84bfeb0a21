import { expect, it } from 'vitest';

import { FrameReader, FrameWriter, MAX_FRAME_BYTES, rowCountOf, type Segment } from '#contract/inference/stage-frame.ts';

const SHAPE = { width: 2_048, sequences: 2, contextSize: 300 };
const one: Segment = { sequence: 0, position: 0, rows: 1, checkpoint: false };
const batchOf = (segments: Segment[], value = 1) => ({ segments, rows: new Float32Array(rowCountOf(segments) * SHAPE.width).fill(value) });
const framesOf = (segments: Segment[], value = 1): Uint8Array[] => new FrameWriter(1, SHAPE.width).framesOf(batchOf(segments, value));

it('a token takes its row and 24 bytes, and a large batch several frames', () => {
  expect(framesOf([one]).map(({ length }) => length)).toEqual([4 * SHAPE.width + 24]);
  const segments = [{ ...one, rows: 256, checkpoint: true }];
  const frames = framesOf(segments);
  expect(frames.map(({ length }) => length <= MAX_FRAME_BYTES)).toEqual([true, true, true]);
  const reader = new FrameReader(1, SHAPE);
  const read = frames.map((frame) => reader.read(frame));
  expect(read.map((batch) => batch?.segments)).toEqual([undefined, undefined, segments]);
  expect(read[2]?.rows.every((value) => value === 1)).toBe(true);
});

it.each([
  ['whole rows', framesOf([one])[0]?.subarray(0, -4)],
  ['has 3 bytes', new Uint8Array(3)],
  ['ends at position 301', framesOf([{ ...one, position: 300 }])[0]],
  ['names sequence 2', framesOf([{ ...one, sequence: 2 }])[0]],
  ['ascending', framesOf([{ ...one, sequence: 1 }, one])[0]],
  ['at most 256', framesOf([{ ...one, rows: 257 }])[0]],
  ['frame 1 of its route', framesOf([{ ...one, rows: 256 }])[1]],
  ['NaN', framesOf([one], NaN)[0]],
  ['Infinity', framesOf([one], Infinity)[0]],
])('a frame is refused: %s', (reason, frame) => {
  expect(() => new FrameReader(1, SHAPE).read(frame as Uint8Array)).toThrow(reason);
});
