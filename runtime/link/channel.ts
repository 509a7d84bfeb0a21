import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { createFrameBuffers } from './frame-buffers.ts';
import { HEADER_BYTES, isHandshakeFrame, KIND, NO_BODY, readFrame, writeFrame, type FrameKind, type Header } from './frame.ts';
import type { Inbox } from './inbox.ts';
import { LaneReader, type ReceivedMessages } from './lane-reader.ts';
import { BATCH_SLACK, LaneWriter, type Piece } from './lane-writer.ts';
import type { Lane, PerLane } from './lane.ts';
import { DEFAULT_LIMITS, type LinkLimits } from './limits.ts';
import type { Outbox } from './outbox.ts';
import { CLOSE, type SocketLike } from './socket.ts';
import { LinkViolation } from './violation.ts';

/**
 * One authenticated socket of a session. It is open and then ended, permanently.
 *
 * While open, it sends the queued messages in frames of many, the control lane first, and answers pings. Every frame carries
 * acknowledgements; a separate frame is sent when too many are owed or for too long. At most `flightBytes` of the data lane are sent but
 * not yet received, in all buffers together, so a control message never waits behind more than that. While the last frame is unconfirmed, a
 * few data messages wait briefly for others, because a frame costs more than its content. The channel ends:
 *
 * - `lost`: the socket closed, nothing was received for `deadAfterMs` despite a ping, or the peer keeps pinging without reading the
 *   replies. The session may continue on another socket. While the application is idle (`rest`) and the peer has consumed everything, pings
 *   are rare.
 * - `closed`: the peer ended the session.
 * - `failed`: the peer violated the protocol, or the application's handler threw. The peer is told that the session is over.
 * - silently, by `close` or `abandon` on this side.
 */
export interface Channel {
  /** Schedules a flush for the next iteration of the event loop, or sooner if much is queued. */
  requestFlush(): void;
  receive(data: Uint8Array): void;
  socketClosed(): void;
  /** Acknowledges earlier messages that the application has now consumed. */
  consumed(messages: number, bytes: number): void;
  /** Sends as much of the queue as the peer accepts, and tells it that the session is over. */
  close(reason: string): void;
  /** Called when the application is no longer idle. The connection may be dead, so it is pinged at once. */
  wake(): void;
  /** Drops the socket without ending the session. */
  abandon(): void;
  /** Ends the channel as `failed`. */
  fail(reason: FailureReason, error: unknown): void;
}

/** `protocol`: the peer's fault. `crashed`: the application's fault. */
export type FailureReason = 'protocol' | 'crashed';

export type ChannelEnd =
  | { readonly kind: 'lost'; readonly reason: string }
  | { readonly kind: 'closed'; readonly reason: string }
  | { readonly kind: 'failed'; readonly reason: FailureReason; readonly error: unknown };

/** The session's state of one lane. */
export interface ChannelLane {
  readonly outbox: Outbox<unknown>;
  readonly inbox: Inbox;
}

/** The session as its socket sees it. */
export interface ChannelPort {
  readonly lanes: PerLane<ChannelLane>;
  /** Whether the application is idle and expects no message. */
  isResting(): boolean;
  /** The peer has consumed everything up to this number. Throws `LinkViolation` if that is impossible. */
  acknowledged(lane: Lane, seq: number): void;
  /** Delivers received messages, and returns how many were consumed at once. Throws if decoding fails or the numbering is wrong. */
  arrived(lane: Lane, messages: ReceivedMessages): number;
  /** Called once, unless this side ended it. */
  down(cause: ChannelEnd): void;
}

export interface ChannelOptions {
  readonly host: Host;
  readonly limits: LinkLimits;
  readonly socket: SocketLike;
  /** The number of this connection. Frames with another number are ignored. */
  readonly generation: number;
  readonly port: ChannelPort;
}

const MAX_REASON_BYTES = 120;
/** Shared by all links of the process. */
const buffers = createFrameBuffers(DEFAULT_LIMITS.frameBytes + HEADER_BYTES, 32);

export function createChannel(options: ChannelOptions): Channel {
  return new OpenChannel(options);
}

/**
 * A class, because a coordinator has thousands of channels. With closures, each frame would load two dozen function objects from memory.
 */
class OpenChannel implements Channel {
  readonly #host: Host;
  readonly #limits: LinkLimits;
  readonly #socket: SocketLike;
  readonly #generation: number;
  readonly #port: ChannelPort;
  readonly #control: ChannelLane;
  readonly #data: ChannelLane;
  readonly #writers: PerLane<LaneWriter>;
  readonly #readers: PerLane<LaneReader>;
  readonly #maxBuffered: number;
  #ended = false;
  #sentFrames = 0;
  #receivedFrames = 0;
  #flushRequested = false;
  /** Enough control messages are queued to flush before the next iteration of the event loop. */
  #isPromptFlushScheduled = false;

  /** Frames with data or with pieces of a large message that the peer has not confirmed yet. */
  #unconfirmedFrames: { readonly frame: number; readonly bytes: number }[] = [];
  #unconfirmedBytes = 0;
  /** Everything but small control messages waits for the peer's confirmation. */
  #isAwaitingConfirmation = false;
  /** When the last frame of `#unconfirmedFrames` was sent. */
  #lastSentAt = Number.NEGATIVE_INFINITY;
  #batchingTimer: Cancellable | undefined;

  #messagesToAck = 0;
  #bytesToAck = 0;
  /** Since when an acknowledgement is owed; undefined if none is. */
  #ackPendingSince: number | undefined;
  /** Keeps running when a frame carries the acknowledgement, because a new timer costs more than a spurious check. */
  #ackTimer: Cancellable | undefined;

  #receivedAt: number;
  #unansweredSince: number | undefined;
  #silenceTimer: Cancellable;
  /** The next liveness check is scheduled at the long idle interval. */
  #usesIdleInterval = false;
  /** The liveness check was moved forward for a message that was sent while idle. */
  #isIdleCheckAdvanced = false;

  constructor({ host, limits, socket, generation, port }: ChannelOptions) {
    const { control, data } = port.lanes;
    this.#host = host;
    this.#limits = limits;
    this.#socket = socket;
    this.#generation = generation;
    this.#port = port;
    this.#control = control;
    this.#data = data;
    this.#writers = { control: new LaneWriter(control.outbox, limits), data: new LaneWriter(data.outbox, limits) };
    this.#readers = { control: new LaneReader(control.inbox, limits), data: new LaneReader(data.inbox, limits) };
    // Twice the most that an honest peer can have in transit.
    this.#maxBuffered = 2 * (limits.messageBytes + limits.windowBytes + limits.reserveBytes);
    this.#receivedAt = host.clock.now();
    this.#silenceTimer = host.scheduler.after(limits.pingAfterMs, () => this.#checkSilence());
  }

  #transmit(kind: FrameKind, body: Uint8Array, lane: Lane = 'data', first = 0): void {
    this.#sentFrames += 1;
    this.#messagesToAck = 0;
    this.#bytesToAck = 0;
    this.#ackPendingSince = undefined;
    const header: Header = {
      kind,
      lane,
      generation: this.#generation,
      frame: this.#sentFrames,
      heard: this.#receivedFrames,
      first,
      controlAck: this.#control.inbox.consumed,
      ack: this.#data.inbox.consumed,
    };
    if (!buffers.suits(body.length)) return this.#socket.send(writeFrame(header, body));
    const frame = writeFrame(header, body, buffers.take);
    this.#socket.send(frame, () => buffers.release(frame));
  }

  #transmitPiece(lane: Lane, { kind, first, body }: Piece): void {
    this.#transmit(kind, body, lane, first);
    this.#advanceIdleCheck();
    if (!this.#isInFlight({ lane, kind })) return;
    this.#unconfirmedFrames.push({ frame: this.#sentFrames, bytes: body.length });
    this.#unconfirmedBytes += body.length;
    this.#lastSentAt = this.#host.clock.now();
  }

  /** Whether a frame's bytes count as in flight until the peer confirms it. */
  #isInFlight({ lane, kind }: Pick<Header, 'lane' | 'kind'>): boolean {
    return lane === 'data' || kind === KIND.part;
  }

  /** Sends one frame, if anything may be sent. */
  #transmitNext(): boolean {
    if (this.#ended) return false;
    this.#isAwaitingConfirmation =
      this.#unconfirmedBytes > 0 && this.#unconfirmedBytes + this.#limits.frameBytes > this.#limits.flightBytes;
    const urgent = this.#writers.control.next(this.#isAwaitingConfirmation);
    const piece = urgent ?? (this.#isAwaitingConfirmation ? undefined : this.#writers.data.next(false));
    if (piece === undefined) return false;
    this.#transmitPiece(urgent === undefined ? 'data' : 'control', piece);
    return true;
  }

  #confirmUpTo(lastFrame: number): void {
    if (lastFrame > this.#sentFrames)
      throw new LinkViolation(`The peer confirmed frame ${lastFrame}, but only ${this.#sentFrames} were sent.`);
    let count = 0;
    for (const { frame, bytes } of this.#unconfirmedFrames) {
      if (frame > lastFrame) break;
      this.#unconfirmedBytes -= bytes;
      count += 1;
    }
    if (count === 0) return;
    this.#unconfirmedFrames = this.#unconfirmedFrames.slice(count);
    if (this.#isAwaitingConfirmation || (this.#batchingTimer !== undefined && this.#unconfirmedFrames.length === 0)) this.requestFlush();
  }

  /** How many milliseconds the queued messages may wait for more; 0 or less means that they go now. */
  #batchingDelayMs(): number {
    const { waiting } = this.#data.outbox;
    if (
      this.#isAwaitingConfirmation ||
      this.#unconfirmedFrames.length === 0 ||
      waiting === 0 ||
      waiting >= this.#limits.gatherMessages ||
      this.#control.outbox.pending
    )
      return 0;
    return this.#lastSentAt + this.#limits.gatherMs - this.#host.clock.now();
  }

  #flushSoon(): void {
    this.#flushRequested = false;
    if (this.#ended) return;
    const ms = this.#batchingDelayMs();
    if (ms <= 0) return this.#flush();
    this.#batchingTimer ??= this.#host.scheduler.after(ms, () => this.#flush());
    if (this.#ackIsDue()) this.#transmit(KIND.ack, NO_BODY);
  }

  #flush(): void {
    this.#batchingTimer?.cancel();
    this.#batchingTimer = undefined;
    try {
      while (this.#transmitNext());
    } catch (error) {
      // Only a message that its sender changed after `send` cannot be encoded.
      return this.fail(error instanceof LinkViolation ? 'protocol' : 'crashed', error);
    }
    if (!this.#ended && this.#ackIsDue()) this.#transmit(KIND.ack, NO_BODY);
  }

  #flushPromptly(): void {
    this.#isPromptFlushScheduled = false;
    if (!this.#ended) this.#flush();
  }

  requestFlush(): void {
    if (this.#ended) return;
    if (!this.#isPromptFlushScheduled && this.#control.outbox.waiting >= this.#limits.promptMessages) {
      this.#isPromptFlushScheduled = true;
      this.#host.scheduler.microtask(() => this.#flushPromptly());
    }
    if (this.#flushRequested) return;
    this.#flushRequested = true;
    this.#host.scheduler.yieldThen(() => this.#flushSoon());
  }

  /** An idle application is unlikely to send a message that could carry the acknowledgement. */
  #ackIsDue(): boolean {
    return (
      this.#messagesToAck >= this.#limits.ackAfterMessages ||
      this.#bytesToAck >= this.#limits.ackAfterBytes ||
      (this.#messagesToAck > 0 && this.#port.isResting())
    );
  }

  #scheduleAck(messages: number, bytes: number): void {
    this.#messagesToAck += messages;
    this.#bytesToAck += bytes;
    if (this.#ackIsDue()) return this.requestFlush();
    this.#ackPendingSince ??= this.#host.clock.now();
    this.#ackTimer ??= this.#host.scheduler.after(this.#limits.ackAfterMs, () => this.#acknowledgeLate());
  }

  #acknowledgeLate(): void {
    this.#ackTimer = undefined;
    if (this.#ackPendingSince === undefined) return;
    const left = this.#ackPendingSince + this.#limits.ackAfterMs - this.#host.clock.now();
    if (left > 0) this.#ackTimer = this.#host.scheduler.after(left, () => this.#acknowledgeLate());
    else this.#transmit(KIND.ack, NO_BODY);
  }

  receive(bytes: Uint8Array): void {
    if (this.#ended) return;
    this.#receivedAt = this.#host.clock.now();
    this.#unansweredSince = undefined;
    if (isHandshakeFrame(bytes)) return;
    if (this.#socket.bufferedBytes > this.#maxBuffered) return this.#dropAsLost('the peer does not read the replies to its pings');
    try {
      this.#read(bytes);
    } catch (error) {
      return this.fail('protocol', error);
    }
    if (this.#isIdleCheckAdvanced) this.#resumeIdleInterval();
  }

  #read(bytes: Uint8Array): void {
    const { header, body } = readFrame(bytes, this.#limits.frameBytes + BATCH_SLACK);
    if (header.generation !== this.#generation || header.frame <= this.#receivedFrames) return;
    if (header.frame !== this.#receivedFrames + 1)
      throw new LinkViolation(`Frame ${header.frame} came after frame ${this.#receivedFrames}.`);
    this.#receivedFrames = header.frame;
    this.#confirmUpTo(header.heard);
    this.#port.acknowledged('control', header.controlAck);
    this.#port.acknowledged('data', header.ack);
    if (this.#ended) return;
    switch (header.kind) {
      case KIND.data:
      case KIND.part: {
        const arrived = this.#readers[header.lane].read(header.kind, header.first, body);
        const consumed = arrived === undefined ? 0 : this.#port.arrived(header.lane, arrived);
        // Small control messages need no confirmation, only an acknowledgement once consumed. Consuming a large message frees more than its
        // last piece.
        if (!this.#ended && (consumed > 0 || this.#isInFlight(header)))
          this.#scheduleAck(consumed, consumed > 0 ? (arrived?.bytes ?? 0) : body.length);
        return;
      }
      case KIND.ping:
        return this.#transmit(KIND.pong, NO_BODY);
      case KIND.close: {
        const reason = Buffer.from(body).toString('utf8').slice(0, MAX_REASON_BYTES);
        this.#end();
        this.#socket.close(CLOSE.normal, reason);
        return this.#port.down({ kind: 'closed', reason });
      }
      case KIND.ack:
      case KIND.pong:
        return;
    }
  }

  #isIdle(): boolean {
    return this.#port.isResting() && this.#control.outbox.size + this.#data.outbox.size === 0;
  }

  #checkSilence(): void {
    const now = this.#host.clock.now();
    if (this.#isIdle()) for (const writer of Object.values(this.#writers)) writer.rest();
    const pingAfterMs = this.#isIdle() ? this.#limits.restAfterMs : this.#limits.pingAfterMs;
    if (now - this.#receivedAt < pingAfterMs) return this.#watchSilence(pingAfterMs - (now - this.#receivedAt));
    // Counted from the ping and not from the last frame, so that a pause of this process is not taken for the peer's silence.
    this.#unansweredSince ??= now;
    const left = this.#limits.deadAfterMs - this.#limits.pingAfterMs - (now - this.#unansweredSince);
    if (left > 0) {
      this.#transmit(KIND.ping, NO_BODY);
      return this.#watchSilence(Math.min(this.#limits.pingAfterMs, left));
    }
    // After such a pause the reply may be waiting in the socket, so let the event loop read it first.
    this.#host.scheduler.yieldThen(() => {
      if (this.#ended) return;
      if (this.#unansweredSince !== undefined) return this.#dropAsLost('silent');
      this.#watchSilence(this.#limits.pingAfterMs);
    });
  }

  #watchSilence(ms: number): void {
    this.#isIdleCheckAdvanced = false;
    this.#usesIdleInterval = ms > this.#limits.pingAfterMs;
    this.#silenceTimer = this.#host.scheduler.after(ms, () => this.#checkSilence());
  }

  #advanceIdleCheck(): void {
    if (!this.#usesIdleInterval || this.#ended) return;
    this.#silenceTimer.cancel();
    this.#watchSilence(this.#limits.pingAfterMs);
    this.#isIdleCheckAdvanced = true;
  }

  /** Returns to the idle interval after the reply has arrived. */
  #resumeIdleInterval(): void {
    if (this.#ended || !this.#isIdle()) return;
    this.#silenceTimer.cancel();
    this.#watchSilence(this.#limits.restAfterMs);
  }

  #end(): void {
    this.#ended = true;
    this.#silenceTimer.cancel();
    this.#ackTimer?.cancel();
    this.#batchingTimer?.cancel();
  }

  #drop(): void {
    this.#end();
    if (this.#socket.abort === undefined) this.#socket.close(CLOSE.goingAway);
    else this.#socket.abort();
  }

  #dropAsLost(reason: string): void {
    this.#drop();
    this.#port.down({ kind: 'lost', reason });
  }

  #sendClose(code: number, reason: string): void {
    this.#transmit(KIND.close, Buffer.from(reason.slice(0, MAX_REASON_BYTES)));
    this.#end();
    this.#socket.close(code, reason);
  }

  fail(reason: FailureReason, error: unknown): void {
    if (this.#ended) return;
    this.#sendClose(CLOSE.violation, reason);
    this.#port.down({ kind: 'failed', reason, error });
  }

  wake(): void {
    if (!this.#usesIdleInterval || this.#ended) return;
    this.#silenceTimer.cancel();
    this.#checkSilence();
  }

  consumed(messages: number, bytes: number): void {
    if (!this.#ended) this.#scheduleAck(messages, bytes);
  }

  socketClosed(): void {
    if (this.#ended) return;
    this.#end();
    this.#port.down({ kind: 'lost', reason: 'disconnected' });
  }

  close(reason: string): void {
    if (this.#ended) return;
    this.#flush();
    if (!this.#ended) this.#sendClose(CLOSE.normal, reason);
  }

  abandon(): void {
    if (!this.#ended) this.#drop();
  }
}
