import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { encodeFrame, FRAME, frameDecoder } from '#agent/drivers/wasm/attempt-protocol.ts';
import { allocateOutbox, createOutbox, type StreamOutbox, STDERR_BYTES } from '#agent/drivers/wasm/outbox.ts';

const PATTERN = Buffer.alloc(10 * STDERR_BYTES, 'abcdefghijklmnopqrstuvw');

/** The outboxes of a runner's two threads, and what the agent has received from them. */
function threads(): { main: StreamOutbox; io: StreamOutbox; received: (type: number) => Buffer } {
  const frames: { type: number; payload: Buffer }[] = [];
  const decode = frameDecoder(STDERR_BYTES, (type, payload) => frames.push({ type, payload }));
  const transmit = (bytes: Uint8Array): void => expect(decode(Buffer.from(bytes))).toBe(true);
  const memory = allocateOutbox();
  return {
    main: createOutbox(memory, transmit),
    io: createOutbox(memory, transmit),
    received: (type) => Buffer.concat(frames.filter((frame) => frame.type === type).map(({ payload }) => payload)),
  };
}

describe('the outbox', () => {
  it('delivers stdout unchanged, whenever the other thread flushes', async () => {
    const write = fc.record({ size: fc.oneof(fc.nat(10), fc.nat(200_000), fc.constant(65_536)), flush: fc.boolean() });
    const property = fc.property(fc.array(write, { maxLength: 12 }), (writes) => {
      const { main, io, received } = threads();
      const { stdout } = main.open();
      let at = 0;
      for (const { size, flush } of writes) {
        const part = Uint8Array.prototype.slice.call(PATTERN, at, (at += size));
        stdout.write(part);
        // A module may change its memory at once.
        part.fill(0);
        if (flush) io.flush();
      }
      expect(stdout.flush()).toBe(at);
      expect(received(FRAME.stdout).equals(PATTERN.subarray(0, at))).toBe(true);
    });
    await fc.assert(property, { numRuns: 40 });
  });

  it('keeps the head and the tail of a flood on stderr, and counts the rest, in each attempt', () => {
    const { main, io, received } = threads();
    const flood = PATTERN.subarray(0, -7);
    const tail = flood.subarray(9 * STDERR_BYTES);
    const once = Buffer.concat([flood.subarray(0, STDERR_BYTES), Buffer.from(`\n[${8 * STDERR_BYTES} bytes omitted]\n`), tail]);
    for (let attempt = 0; attempt < 2; attempt++) {
      main.open().stderr.write(flood);
      io.flush();
    }
    expect(received(FRAME.stderr).equals(Buffer.concat([once, once]))).toBe(true);
  });

  it('omits nothing of a long stderr that is flushed in time', () => {
    const { main, io, received } = threads();
    const { stderr } = main.open();
    for (let at = 0; at < PATTERN.length; at += 300_000) {
      stderr.write(PATTERN.subarray(at, at + 300_000));
      io.flush();
    }
    expect(received(FRAME.stderr).equals(PATTERN)).toBe(true);
  });
});

describe('the frame decoder', () => {
  it('finds the same frames however the stream is split', async () => {
    const frames = fc.array(fc.tuple(fc.nat(255), fc.string()));
    const property = fc.property(frames, fc.integer({ min: 1, max: 40 }), (sent, chunkBytes) => {
      const stream = Buffer.concat(sent.map(([type, payload]) => encodeFrame(type, payload)));
      const received: unknown[] = [];
      const decode = frameDecoder(1000, (type, payload) => received.push([type, payload.toString()]));
      for (let at = 0; at < stream.length; at += chunkBytes) decode(stream.subarray(at, at + chunkBytes));
      expect(received).toEqual(sent);
    });
    await fc.assert(property);
  });

  it('refuses an oversized frame at its header, and everything after it', () => {
    const decode = frameDecoder(3, () => expect.unreachable('a frame was decoded'));
    expect([decode(encodeFrame(1, 'four').subarray(0, 5)), decode(encodeFrame(1, 'ok'))]).toEqual([false, false]);
  });
});
