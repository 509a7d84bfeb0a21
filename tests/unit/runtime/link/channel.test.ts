import { afterEach, describe, expect, it } from 'vitest';
import * as fc from 'fast-check';

import { createChannel, type Channel, type ChannelEnd } from '#runtime/link/channel.ts';
import { createCodec } from '#runtime/link/codec.ts';
import { KIND, readFrame, writeFrame, type FrameKind, type Header } from '#runtime/link/frame.ts';
import { Inbox } from '#runtime/link/inbox.ts';
import type { Lane } from '#runtime/link/lane.ts';
import { linkLimits, type LinkLimits } from '#runtime/link/limits.ts';
import { Outbox } from '#runtime/link/outbox.ts';
import { LinkViolation } from '#runtime/link/violation.ts';
import { virtualHost, type VirtualHost } from '#runtime/simulation/virtual-host.ts';
import { createWire, type Wire } from '#tests/support/link-wire.ts';

const MIB = 1024 * 1024;

/** The server's end of a wire with a channel on it; the test speaks for the client. */
interface Bench {
  readonly host: VirtualHost;
  readonly wire: Wire;
  readonly channel: Channel;
  /** Sends on the data lane by default. */
  readonly send: (message: string, lane?: Lane) => void;
  readonly arrived: { first: number; messages: readonly unknown[] }[];
  readonly downs: ChannelEnd[];
  /** Makes the clock of the channel jump, as after a pause of the process. */
  readonly pauseProcess: (ms: number) => void;
  /** Bytes waiting in the socket. They are read in the next iteration of the event loop, before deferred callbacks. */
  readonly unread: Uint8Array[];
  /** Frames that came out of the channel. */
  readonly replies: () => Header[];
}

let benches: Bench[] = [];

function setUp(changes: Partial<LinkLimits> = {}): Bench {
  const limits = linkLimits(changes);
  const window = { bytes: limits.windowBytes, messages: limits.windowMessages };
  const lane = () => ({ outbox: new Outbox<unknown>(window), inbox: new Inbox(window) });
  const lanes = { control: lane(), data: lane() };
  const host = virtualHost(1);
  let jumped = 0;
  const wire = createWire({ host });
  const arrived: Bench['arrived'] = [];
  const downs: ChannelEnd[] = [];
  const unread: Uint8Array[] = [];
  const channel: Channel = createChannel({
    host: {
      ...host,
      clock: { now: () => host.clock.now() + jumped, wall: () => host.clock.wall() },
      scheduler: {
        ...host.scheduler,
        yieldThen(run) {
          host.scheduler.yieldThen(() => {
            for (const data of unread.splice(0)) channel.receive(data);
            run();
          });
        },
      },
    },
    limits,
    socket: wire.server,
    generation: 4,
    port: {
      lanes,
      isResting: () => false,
      acknowledged(_lane, seq) {
        if (seq > 0) throw new LinkViolation('nothing was sent');
      },
      arrived(name, { first, messages }) {
        arrived.push({ first, messages });
        for (let n = 0; n < messages.length; n++) lanes[name].inbox.advance();
        return messages.length;
      },
      down: (cause) => downs.push(cause),
    },
  });
  wire.server.onMessage((data) => channel.receive(data));
  wire.server.onClose(() => channel.socketClosed());
  const bench: Bench = {
    host,
    wire,
    channel,
    send(message, lane = 'data') {
      lanes[lane].outbox.offer(message, message.length);
      channel.requestFlush();
    },
    arrived,
    downs,
    unread,
    pauseProcess: (ms) => void (jumped += ms),
    replies: () => wire.sent.filter((frame) => frame.from === 'server').map((frame) => readFrame(frame.data, MIB).header),
  };
  benches.push(bench);
  return bench;
}

/** Throws when the channel left a timer behind. */
afterEach(async () => {
  for (const { channel, host, wire } of benches) {
    channel.abandon();
    await host.advance(40_000);
    expect([wire.closed, host.pendingTimers]).toEqual([true, 0]);
  }
  benches = [];
});

function frame(number: number, kind: FrameKind, header: Partial<Header> = {}, body: Uint8Array = new Uint8Array(0)): Uint8Array {
  return writeFrame({ kind, lane: 'data', generation: 4, frame: number, heard: 0, first: 0, controlAck: 0, ack: 0, ...header }, body);
}

const batch = (...messages: unknown[]): Uint8Array => createCodec().encode(messages);
const reasons = (downs: readonly ChannelEnd[]): unknown[] => downs.map((down) => (down.kind === 'failed' ? String(down.error) : down.kind));

describe('a channel', () => {
  it('accepts a frame once, and only from its own generation', () => {
    const { channel, arrived, downs } = setUp();
    const first = frame(1, KIND.data, { first: 1 }, batch('a'));
    channel.receive(first);
    channel.receive(first);
    channel.receive(frame(2, KIND.data, { first: 2, generation: 3 }, batch('late')));
    channel.receive(frame(2, KIND.data, { first: 2, generation: 5 }, batch('early')));
    channel.receive(frame(2, KIND.data, { first: 2 }, batch('b')));
    expect(arrived).toEqual([
      { first: 1, messages: ['a'] },
      { first: 2, messages: ['b'] },
    ]);
    expect(downs).toEqual([]);
  });

  it('fails on a missing frame', () => {
    const { channel, downs } = setUp();
    channel.receive(frame(1, KIND.ack));
    channel.receive(frame(3, KIND.ack));
    expect(reasons(downs)).toEqual(['LinkViolation: Frame 3 came after frame 1.']);
  });

  it('answers pings and reports why it ends', async () => {
    const { channel, downs, host, replies, wire } = setUp();
    channel.receive(frame(1, KIND.ping));
    channel.receive(frame(2, KIND.pong));
    channel.receive(frame(3, KIND.close, {}, Buffer.from('enough')));
    await host.advance(10);
    expect(replies().map((reply) => reply.kind)).toEqual([KIND.pong]);
    expect(downs).toEqual([{ kind: 'closed', reason: 'enough' }]);
    expect(wire.closed).toBe(true);
  });

  it('ignores late frames of the handshake', () => {
    const { channel, downs } = setUp();
    for (const kind of [16, 19, 20, 21]) channel.receive(Uint8Array.of(kind, 1, 2));
    expect(downs).toEqual([]);
  });

  it('fails on a body that is not a list of messages, and on impossible acknowledgements', () => {
    for (const body of [createCodec().encode('text'), createCodec().encode({ a: 1 }), createCodec().encode([])]) {
      const { channel, downs } = setUp();
      channel.receive(frame(1, KIND.data, { first: 1 }, body));
      expect(reasons(downs)).toEqual(['LinkViolation: The body of a frame is not a list of messages.']);
    }
    const { channel, downs } = setUp();
    channel.receive(frame(1, KIND.ack, { ack: 1 }));
    expect(reasons(downs)).toEqual(['LinkViolation: nothing was sent']);
  });

  it('ends only once, whatever follows', async () => {
    const { channel, downs, host, replies } = setUp();
    channel.receive(new Uint8Array(3));
    channel.receive(frame(1, KIND.ping));
    channel.fail('crashed', new Error('late'));
    channel.socketClosed();
    channel.close('late');
    channel.requestFlush();
    await host.advance(100);
    expect(downs).toHaveLength(1);
    expect(replies().map((reply) => reply.kind)).toEqual([KIND.close]);
  });

  it('survives whatever bytes come, in any number of frames', async () => {
    const anyFrame = fc.oneof(
      fc.uint8Array({ maxLength: 200 }),
      fc.tuple(fc.constantFrom(...Object.values(KIND)), fc.uint8Array({ maxLength: 300 })).map(([kind, body]) => ({ kind, body })),
    );
    await fc.assert(
      fc.property(fc.array(anyFrame, { maxLength: 10 }), (frames) => {
        const { channel, downs, host } = setUp();
        frames.forEach((one, i) => channel.receive(one instanceof Uint8Array ? one : frame(i + 1, one.kind, { first: 1 }, one.body)));
        expect(downs.length).toBeLessThanOrEqual(1);
        for (const down of downs) if (down.kind === 'failed') expect(down.error).toBeInstanceOf(LinkViolation);
        channel.abandon();
        benches.pop();
        expect(host.pendingTimers).toBeLessThanOrEqual(frames.length + 4);
      }),
      { seed: 1, numRuns: 1_000 },
    );
  });
});

describe('a few messages', () => {
  const received = (frameNumber: number): Uint8Array =>
    writeFrame(
      { kind: KIND.ack, lane: 'data', generation: 4, frame: frameNumber, heard: frameNumber, first: 0, controlAck: 0, ack: 0 },
      new Uint8Array(0),
    );
  /** Numbers of the first messages of all frames with messages. */
  const firsts = (replies: readonly Header[]): number[] => replies.filter(({ kind }) => kind === KIND.data).map(({ first }) => first);

  it('share a frame while the previous one is in transit, and are sent as soon as it is confirmed', async () => {
    const { channel, host, replies, send } = setUp();
    send('a');
    await host.settle();
    for (const message of ['b', 'c']) {
      send(message);
      await host.settle();
    }
    expect(firsts(replies())).toEqual([1]);
    channel.receive(received(1));
    await host.settle();
    expect(firsts(replies())).toEqual([1, 2]);
    channel.receive(received(2));
    send('d');
    await host.settle();
    expect(firsts(replies())).toEqual([1, 2, 4]);
  });

  it('wait only briefly, and not at all after an old frame or when they are many', async () => {
    const { host, replies, send } = setUp({ gatherMs: 1, gatherMessages: 3 });
    send('a');
    await host.settle();
    send('b');
    await host.advance(1);
    expect(firsts(replies())).toEqual([1, 2]);
    await host.advance(1);
    send('c');
    await host.settle();
    expect(firsts(replies())).toEqual([1, 2, 3]);
    for (const message of ['d', 'e', 'f']) send(message);
    await host.settle();
    expect(firsts(replies())).toEqual([1, 2, 3, 4]);
  });
});

describe('urgent messages', () => {
  it.each([
    [2, 0],
    [3, 1],
  ])(
    'wait for the next iteration of the event loop unless they are many: of %d, the frames sent before it are %d',
    async (count, frames) => {
      const { host, replies, send } = setUp({ promptMessages: 3 });
      const left: number[] = [];
      host.scheduler.yieldThen(() => void left.push(replies().length));
      for (let n = 0; n < count; n++) send('a', 'control');
      await host.settle();
      expect([left, replies().length]).toEqual([[frames], 1]);
    },
  );
});

describe('silence', () => {
  it('of 3 s ends it', async () => {
    const { downs, host, replies } = setUp();
    await host.advance(2_999);
    expect(replies().map((reply) => reply.kind)).toEqual([KIND.ping, KIND.ping]);
    expect(downs).toEqual([]);
    await host.advance(2);
    expect(downs).toEqual([{ kind: 'lost', reason: 'silent' }]);
  });

  it('of our own process does not count: after a pause the peer gets time to reply', async () => {
    const { downs, host, replies, pauseProcess, channel } = setUp();
    await host.advance(500);
    pauseProcess(60_000);
    await host.advance(600);
    expect(replies().map((reply) => reply.kind)).toEqual([KIND.ping]);
    expect(downs).toEqual([]);
    channel.receive(frame(1, KIND.pong));
    await host.advance(900);
    expect(downs).toEqual([]);
  });

  it('is not assumed before the event loop has read the socket', async () => {
    const { downs, host, pauseProcess, unread } = setUp();
    await host.advance(1_100);
    pauseProcess(60_000);
    unread.push(frame(1, KIND.pong));
    await host.advance(950);
    expect([unread, downs]).toEqual([[], []]);
    await host.advance(1_500);
    expect(downs).toEqual([]);
    await host.advance(1_500);
    expect(downs).toEqual([{ kind: 'lost', reason: 'silent' }]);
  });
});
