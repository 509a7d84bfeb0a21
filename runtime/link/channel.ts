import type { Cancellable, Host } from '#runtime/kernel/host.ts';
import { createFrameBuffers } from './frame-buffers.ts';
import { frameLayout, isHandshakeFrame, KIND, MAX_HEADER_BYTES, type FrameKind, type Header } from './frame.ts';
import type { Inbox } from './inbox.ts';
import type { Lane, PerLane } from './lane.ts';
import { createLaneReader, type Arrived } from './lane-reader.ts';
import { BATCH_SLACK, createLaneWriter, type LaneWriter, type Piece } from './lane-writer.ts';
import { DEFAULT_LIMITS, type LinkLimits } from './limits.ts';
import type { Outbox } from './outbox.ts';
import { CLOSE, type SocketLike } from './socket.ts';
import { FIRST_VERSION } from './version.ts';
import { LinkViolation } from './violation.ts';

/**
 * One authenticated socket in the life of a session: open, then ended, once and for good.
 *
 * While open it sends what waits in the lanes, in frames of many messages, the control lane always first; answers pings;
 * acknowledges on everything that it sends anyway, and by a frame of its own when too much or too long is owed. Of the data lane
 * no more is on its way than the peer has heard but for `flightBytes`: neither this process's buffers, nor the operating systems',
 * nor the peer's hold more, so a control message never has more than that before it. And a few messages of that lane wait for others, for a
 * moment, while a frame that just left is not heard yet: a frame costs more than what is in it. (Version 1 cannot say what it heard.) It ends
 * - `lost`: the socket closed, or nothing was heard for `deadAfterMs` in spite of a ping, or the peer asks on and on without
 *   reading the answers. The session may go on elsewhere. While the owner rests and the peer has consumed all that was sent, nobody waits
 *   for a word, and the ping comes late;
 * - `closed`: the peer said that the session is over;
 * - `failed`: the peer broke the protocol, or the owner's handler threw. The peer is told that the session is over;
 * - silently, by `close` or `abandon` from this side.
 */
export interface Channel {
  /** Something waits in a lane: sent when the event loop has gone round, with all that comes until then; sooner when much waits. */
  requestFlush(): void;
  receive(data: Uint8Array): void;
  socketClosed(): void;
  /** The owner has consumed what had arrived before: acknowledge it. */
  consumed(messages: number, bytes: number): void;
  /** Sends what waits, as far as the peer takes it, and says that the session is over. */
  close(reason: string): void;
  /** The owner does not rest any more. What it sends now may go to nobody, so it asks at once. */
  wake(): void;
  /** Drops the socket: the session goes on without it. */
  abandon(): void;
  /** Ends it as `failed`. */
  fail(reason: FailureReason, error: unknown): void;
}

/** `protocol`: the peer's doing. `crashed`: the owner's. */
export type FailureReason = 'protocol' | 'crashed';

export type Down =
  | { readonly kind: 'lost'; readonly reason: string }
  | { readonly kind: 'closed'; readonly reason: string }
  | { readonly kind: 'failed'; readonly reason: FailureReason; readonly error: unknown };

/** What the session keeps of a lane. */
export interface ChannelLane {
  readonly outbox: Outbox<unknown>;
  readonly inbox: Inbox;
}

/** The session as its socket sees it. No getters: V8 keeps an object literal that has one as a hash table, and each frame comes by here. */
export interface ChannelPort {
  readonly lanes: PerLane<ChannelLane>;
  /** The owner waits for nothing. */
  isResting(): boolean;
  /** The peer has consumed everything up to this number. Throws `LinkViolation` when that cannot be. */
  acknowledged(lane: Lane, seq: number): void;
  /** Messages arrived. Answers how many of them are consumed. Throws what `decode` or the numbering objects to. */
  arrived(lane: Lane, messages: Arrived): number;
  /** Called once, unless this side ended it. */
  down(cause: Down): void;
}

export interface ChannelOptions {
  readonly host: Host;
  readonly limits: LinkLimits;
  readonly socket: SocketLike;
  /** Version of the wire. */
  readonly version: number;
  readonly generation: number;
  readonly port: ChannelPort;
}

const NOTHING = new Uint8Array(0);
const MAX_REASON_BYTES = 120;
/** Of all links of the process. */
const buffers = createFrameBuffers(DEFAULT_LIMITS.frameBytes + MAX_HEADER_BYTES, 32);

export function createChannel({ host, limits, socket, version, generation, port }: ChannelOptions): Channel {
  const layout = frameLayout(version);
  const { control, data } = port.lanes;
  const writers: PerLane<LaneWriter> = {
    control: createLaneWriter(version, control.outbox, limits),
    data: createLaneWriter(version, data.outbox, limits),
  };
  const readers = { control: createLaneReader(version, control.inbox, limits), data: createLaneReader(version, data.inbox, limits) };
  // Everything that an honest end can have under way, twice over.
  const maxBuffered = 2 * (limits.messageBytes + limits.windowBytes + limits.reserveBytes);
  const paced = version !== FIRST_VERSION;
  let ended = false;
  let sentFrames = 0;
  let heardFrames = 0;
  let flushRequested = false;
  /** Enough waits in the control lane: it does not wait for the event loop to go round. */
  let promptly = false;

  /** Frames with data or with pieces of something large that the peer has not heard yet. */
  let flight: { readonly frame: number; readonly bytes: number }[] = [];
  let flightBytes = 0;
  /** What is not small waits for the peer to hear. */
  let held = false;
  /** When the last of them was sent. */
  let flownAt = Number.NEGATIVE_INFINITY;
  let gathering: Cancellable | undefined;

  let owedMessages = 0;
  let owedBytes = 0;
  /** Since when; undefined: nothing is owed. */
  let owedAt: number | undefined;
  /** Runs on through frames that pay what is owed: making a timer for each costs more than looking once more. */
  let ackTimer: Cancellable | undefined;

  let heardAt = host.clock.now();
  let unansweredSince: number | undefined;
  let silenceTimer = host.scheduler.after(limits.pingAfterMs, checkSilence);
  /** The next look at the silence is further away than somebody who waits could bear. */
  let asleep = false;
  /** It was brought forward for something that was sent at rest. */
  let watching = false;

  function transmit(kind: FrameKind, body: Uint8Array, lane: Lane = 'data', first = 0): void {
    sentFrames += 1;
    owedMessages = 0;
    owedBytes = 0;
    owedAt = undefined;
    const header: Header = {
      kind,
      lane,
      generation,
      frame: sentFrames,
      heard: heardFrames,
      first,
      controlAck: control.inbox.consumed,
      ack: data.inbox.consumed,
    };
    if (!buffers.suits(body.length)) return socket.send(layout.write(header, body));
    const frame = layout.write(header, body, buffers.take);
    socket.send(frame, () => buffers.giveBack(frame));
  }

  function transmitPiece(lane: Lane, { kind, first, body }: Piece): void {
    transmit(kind, body, lane, first);
    watch();
    if (!isInFlight({ lane, kind })) return;
    flight.push({ frame: sentFrames, bytes: body.length });
    flightBytes += body.length;
    flownAt = host.clock.now();
  }

  /** Whether the bytes of a frame are counted until its peer has heard it. */
  function isInFlight({ lane, kind }: Pick<Header, 'lane' | 'kind'>): boolean {
    return paced && (lane === 'data' || kind === KIND.part);
  }

  /** One frame of what waits, if anything may be sent. */
  function transmitNext(): boolean {
    if (ended) return false;
    held = flightBytes > 0 && flightBytes + limits.frameBytes > limits.flightBytes;
    const urgent = !paced ? undefined : writers.control.next(held);
    const piece = urgent ?? (held ? undefined : writers.data.next(false));
    if (piece === undefined) return false;
    transmitPiece(urgent === undefined ? 'data' : 'control', piece);
    return true;
  }

  function heardBy(peer: number): void {
    if (peer > sentFrames) throw new LinkViolation(`The peer heard frame ${peer}, but only ${sentFrames} were sent.`);
    let count = 0;
    for (const { frame, bytes } of flight) {
      if (frame > peer) break;
      flightBytes -= bytes;
      count += 1;
    }
    if (count === 0) return;
    flight = flight.slice(count);
    if (held || (gathering !== undefined && flight.length === 0)) requestFlush();
  }

  /** Milliseconds for which more may come to what waits; 0 or less: it goes now. */
  function patience(): number {
    const { waiting } = data.outbox;
    if (held || flight.length === 0 || waiting === 0 || waiting >= limits.gatherMessages || control.outbox.pending) return 0;
    return flownAt + limits.gatherMs - host.clock.now();
  }

  function flushSoon(): void {
    flushRequested = false;
    if (ended) return;
    const ms = patience();
    if (ms <= 0) return flush();
    gathering ??= host.scheduler.after(ms, flush);
    if (ackIsDue()) transmit(KIND.ack, NOTHING);
  }

  function flush(): void {
    gathering?.cancel();
    gathering = undefined;
    try {
      while (transmitNext());
    } catch (error) {
      // Only a message that its sender changed after `send` cannot be encoded.
      return fail(error instanceof LinkViolation ? 'protocol' : 'crashed', error);
    }
    if (!ended && ackIsDue()) transmit(KIND.ack, NOTHING);
  }

  function flushPromptly(): void {
    promptly = false;
    if (!ended) flush();
  }

  function requestFlush(): void {
    if (ended) return;
    if (!promptly && control.outbox.waiting >= limits.promptMessages) {
      promptly = true;
      host.scheduler.microtask(flushPromptly);
    }
    if (flushRequested) return;
    flushRequested = true;
    host.scheduler.yieldThen(flushSoon);
  }

  /** Who rests will hardly say anything that an acknowledgement could travel with. */
  const ackIsDue = (): boolean =>
    owedMessages >= limits.ackAfterMessages || owedBytes >= limits.ackAfterBytes || (port.isResting() && owedMessages > 0);

  function owe(messages: number, bytes: number): void {
    owedMessages += messages;
    owedBytes += bytes;
    if (ackIsDue()) return requestFlush();
    owedAt ??= host.clock.now();
    ackTimer ??= host.scheduler.after(limits.ackAfterMs, payLate);
  }

  function payLate(): void {
    ackTimer = undefined;
    if (owedAt === undefined) return;
    const left = owedAt + limits.ackAfterMs - host.clock.now();
    if (left > 0) ackTimer = host.scheduler.after(left, payLate);
    else transmit(KIND.ack, NOTHING);
  }

  function receive(bytes: Uint8Array): void {
    if (ended) return;
    heardAt = host.clock.now();
    unansweredSince = undefined;
    if (isHandshakeFrame(bytes)) return;
    if (socket.bufferedBytes > maxBuffered) return lose('it does not read what it asks for');
    try {
      read(bytes);
    } catch (error) {
      return fail('protocol', error);
    }
    if (watching) sleepAgain();
  }

  function read(bytes: Uint8Array): void {
    const { header, body } = layout.read(bytes, limits.frameBytes + BATCH_SLACK);
    if (header.generation !== generation || header.frame <= heardFrames) return;
    if (header.frame !== heardFrames + 1) throw new LinkViolation(`Frame ${header.frame} came after frame ${heardFrames}.`);
    heardFrames = header.frame;
    heardBy(header.heard);
    port.acknowledged('control', header.controlAck);
    port.acknowledged('data', header.ack);
    if (ended) return;
    switch (header.kind) {
      case KIND.data:
      case KIND.part: {
        const arrived = readers[header.lane].read(header.kind, header.first, body);
        const consumed = arrived === undefined ? 0 : port.arrived(header.lane, arrived);
        // Nobody waits to hear of what is small and urgent, only for the end of the work on it. A large message that is consumed whole frees
        // more than its last piece.
        if (!ended && (consumed > 0 || isInFlight(header))) owe(consumed, consumed > 0 ? (arrived?.bytes ?? 0) : body.length);
        return;
      }
      case KIND.ping:
        return transmit(KIND.pong, NOTHING);
      case KIND.close: {
        const reason = Buffer.from(body).toString('utf8').slice(0, MAX_REASON_BYTES);
        end();
        socket.close(CLOSE.normal, reason);
        return port.down({ kind: 'closed', reason });
      }
      case KIND.ack:
      case KIND.pong:
        return;
    }
  }

  const rests = (): boolean => port.isResting() && control.outbox.size + data.outbox.size === 0;

  function checkSilence(): void {
    const now = host.clock.now();
    const pingAfterMs = rests() ? limits.restAfterMs : limits.pingAfterMs;
    if (now - heardAt < pingAfterMs) return watchSilence(pingAfterMs - (now - heardAt));
    // Counted from the ping, not from the last word: a pause of this whole process is not the peer's silence.
    unansweredSince ??= now;
    const patience = limits.deadAfterMs - limits.pingAfterMs - (now - unansweredSince);
    if (patience > 0) {
      transmit(KIND.ping, NOTHING);
      return watchSilence(Math.min(limits.pingAfterMs, patience));
    }
    // And after such a pause the answer may lie in the socket: let the event loop read it first.
    host.scheduler.yieldThen(() => {
      if (ended) return;
      if (unansweredSince !== undefined) return lose('silent');
      watchSilence(limits.pingAfterMs);
    });
  }

  function watchSilence(ms: number): void {
    watching = false;
    asleep = ms > limits.pingAfterMs;
    silenceTimer = host.scheduler.after(ms, checkSilence);
  }

  function watch(): void {
    if (!asleep || ended) return;
    silenceTimer.cancel();
    watchSilence(limits.pingAfterMs);
    watching = true;
  }

  /** The answer came: no need to look for it. */
  function sleepAgain(): void {
    if (ended || !rests()) return;
    silenceTimer.cancel();
    watchSilence(limits.restAfterMs);
  }

  function end(): void {
    ended = true;
    silenceTimer.cancel();
    ackTimer?.cancel();
    gathering?.cancel();
  }

  function drop(): void {
    end();
    if (socket.abort === undefined) socket.close(CLOSE.goingAway);
    else socket.abort();
  }

  function lose(reason: string): void {
    drop();
    port.down({ kind: 'lost', reason });
  }

  function farewell(code: number, reason: string): void {
    transmit(KIND.close, Buffer.from(reason.slice(0, MAX_REASON_BYTES)));
    end();
    socket.close(code, reason);
  }

  function fail(reason: FailureReason, error: unknown): void {
    if (ended) return;
    farewell(CLOSE.violation, reason);
    port.down({ kind: 'failed', reason, error });
  }

  return {
    requestFlush,
    receive,
    fail,
    wake() {
      if (!asleep || ended) return;
      silenceTimer.cancel();
      checkSilence();
    },
    consumed(messages, bytes) {
      if (!ended) owe(messages, bytes);
    },
    socketClosed() {
      if (ended) return;
      end();
      port.down({ kind: 'lost', reason: 'disconnected' });
    },
    close(reason) {
      if (ended) return;
      flush();
      if (!ended) farewell(CLOSE.normal, reason);
    },
    abandon() {
      if (!ended) drop();
    },
  };
}
