import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { HEADER_BYTES, isHandshakeFrame, KIND, readFrame, writeFrame } from '#runtime/link/frame.ts';
import { LANES } from '#runtime/link/lane.ts';
import { LinkViolation } from '#runtime/link/violation.ts';

const u48 = fc.integer({ min: 0, max: 2 ** 48 - 1 });
const u32 = fc.integer({ min: 0, max: 2 ** 32 - 1 });

const header = fc.record({
  kind: fc.constantFrom(...Object.values(KIND)),
  lane: fc.constantFrom(...LANES),
  generation: u32,
  frame: u32,
  heard: u32,
  first: u48,
  controlAck: u48,
  ack: u48,
});

describe('frames', () => {
  it('round-trip', async () => {
    await fc.assert(
      fc.property(header, fc.uint8Array({ maxLength: 200 }), (full, body) => {
        const read = readFrame(writeFrame(full, body), 200);
        expect(read.header).toEqual(full);
        expect(Uint8Array.from(read.body)).toEqual(body);
      }),
      { seed: 1 },
    );
  });

  it('are refused when they are too short, too long, or of no known kind or lane', () => {
    const blank = { kind: KIND.data, lane: 'data', generation: 1, frame: 1, heard: 0, first: 1, controlAck: 0, ack: 0 } as const;
    const frame = writeFrame(blank, new Uint8Array(10));
    for (let length = 0; length < HEADER_BYTES; length++) expect(() => readFrame(frame.subarray(0, length), 100)).toThrow(LinkViolation);
    expect(() => readFrame(frame, 9)).toThrow('over the limit');
    for (const kind of [0, 7, 15, 255]) {
      frame[0] = kind;
      expect(() => readFrame(frame, 100)).toThrow(`kind ${kind}`);
    }
    frame[0] = KIND.data;
    frame[1] = 2;
    expect(() => readFrame(frame, 100)).toThrow('no lane 2');
  });

  it('of the handshake are recognised', () => {
    expect([1, 6, 15, 16, 19].map((kind) => isHandshakeFrame(Uint8Array.of(kind)))).toEqual([false, false, false, true, true]);
    expect(isHandshakeFrame(new Uint8Array(0))).toBe(false);
  });
});
