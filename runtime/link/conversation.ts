import type { Host } from '#runtime/actor/host.ts';
import type { Admission } from '#runtime/actor/ref.ts';

import { createChannel, type Channel, type ChannelPort, type ChannelEnd } from './channel.ts';
import { Inbox } from './inbox.ts';
import type { ReceivedMessages } from './lane-reader.ts';
import { LANES, type Lane, type LanePosition, type LaneWindow, type PerLane } from './lane.ts';
import type { LinkLimits } from './limits.ts';
import { messageSize } from './message-size.ts';
import { Outbox } from './outbox.ts';
import type { SocketLike } from './socket.ts';

/**
 * A session on either end: two lanes (independent message streams, lane.ts), each numbered in both directions, and one socket at a time.
 * Sockets come (`attach`) and go (`down`) while the numbers stay, so no message is lost, repeated or reordered as long as both ends keep
 * their conversation.
 */
export interface Conversation<Out> {
  /** Throws `GridError` for what the link cannot carry: see `messageSize`. */
  send(message: Out): Admission;
  /** Messages that the peer has not acknowledged. */
  unacknowledged(): number;
  /** How far the peer's messages have been received here. */
  position(): PerLane<LanePosition>;
  /** Whether a peer at this position can resume the conversation. */
  canResume(position: PerLane<LanePosition>): boolean;
  /** Replaces the socket with an authenticated one, and sends everything after the peer's position again, in order. */
  attach(socket: SocketLike, terms: HandshakeResult): Channel;
  /** Marks the application as idle or not. An idle link is pinged rarely. */
  rest(on: boolean): void;
  /** Tells the peer that the session is over, if there is a socket. */
  close(reason: string): void;
  /** Resets the numbering to 1 on both sides. Returns the messages that the peer is not known to have. */
  restart(): readonly Out[];
}

/** What the handshake agreed on. */
export interface HandshakeResult {
  /** The number of this connection. Frames with another number are ignored. */
  readonly generation: number;
  /** How far the peer has received our messages. */
  readonly position: PerLane<LanePosition>;
  /** The peer's window. */
  readonly window: PerLane<LaneWindow>;
}

export interface ConversationOptions<In, Out> {
  readonly host: Host;
  readonly limits: LinkLimits;
  readonly decode: (raw: unknown) => In;
  /** Selects a message's lane. */
  readonly lane: (message: Out) => Lane;
  /**
   * Takes one message: it counts as delivered when this returns, and as consumed then or when the promise is fulfilled.
   * A throw or rejection ends the session as `crashed`.
   */
  readonly deliver: (message: In) => void | Promise<void>;
  /** The window has free capacity again after `send` returned 'full'. */
  readonly onRoom: () => void;
  /** The current socket ended, not by this side. */
  readonly onDown: (cause: ChannelEnd) => void;
}

/** How much this side accepts beyond what it has consumed. */
export function windowsOf(limits: LinkLimits): PerLane<LaneWindow> {
  return {
    control: { bytes: limits.reserveBytes, messages: limits.windowMessages },
    data: { bytes: limits.windowBytes, messages: limits.windowMessages },
  };
}

interface LaneState<Out> {
  readonly outbox: Outbox<Out>;
  inbox: Inbox;
  wasFull: boolean;
}

export function createConversation<In, Out>(options: ConversationOptions<In, Out>): Conversation<Out> {
  return new TwoLaneConversation(options);
}

/** Implements the conversation for its application and the port for its channel. A class needs less memory than closures. */
class TwoLaneConversation<In, Out> implements Conversation<Out>, ChannelPort {
  readonly lanes: PerLane<LaneState<Out>>;
  readonly #options: ConversationOptions<In, Out>;
  readonly #windows: PerLane<LaneWindow>;
  #channel: Channel | undefined;
  #resting = false;
  /** What the application's handler threw while there was no socket to end the session on. */
  #crash: { readonly error: unknown } | undefined;

  constructor(options: ConversationOptions<In, Out>) {
    this.#options = options;
    this.#windows = windowsOf(options.limits);
    this.lanes = { control: openLane(this.#windows.control), data: openLane(this.#windows.data) };
  }

  send(message: Out): Admission {
    const lane = this.lanes[this.#options.lane(message)];
    if (!lane.outbox.offer(message, messageSize(message, this.#options.limits.messageBytes))) {
      lane.wasFull = true;
      return 'full';
    }
    this.#channel?.requestFlush();
    return 'accepted';
  }

  unacknowledged(): number {
    return this.lanes.control.outbox.size + this.lanes.data.outbox.size;
  }

  position(): PerLane<LanePosition> {
    return { control: this.lanes.control.inbox.position, data: this.lanes.data.inbox.position };
  }

  canResume({ control, data }: PerLane<LanePosition>): boolean {
    return this.lanes.control.outbox.canResume(control) && this.lanes.data.outbox.canResume(data);
  }

  attach(socket: SocketLike, { generation, position, window }: HandshakeResult): Channel {
    const { host, limits, onRoom } = this.#options;
    this.#channel?.abandon();
    let hasCapacity = false;
    for (const name of LANES) {
      const lane = this.lanes[name];
      const before = lane.outbox.size;
      lane.outbox.resize(smaller(this.#windows[name], window[name]));
      lane.outbox.rewind(position[name]);
      if (hasCapacityAgain(lane, before)) hasCapacity = true;
    }
    const next = createChannel({ host, limits, socket, generation, port: this });
    this.#channel = next;
    if (this.#crash !== undefined) host.scheduler.microtask(() => next.fail('crashed', this.#crash?.error));
    else if (this.lanes.control.outbox.pending || this.lanes.data.outbox.pending) next.requestFlush();
    // The peer consumed these while disconnected, so no acknowledgement will follow. The microtask lets the application learn of the
    // reconnect first.
    if (hasCapacity) host.scheduler.microtask(onRoom);
    return next;
  }

  rest(on: boolean): void {
    const wakes = this.#resting && !on;
    this.#resting = on;
    if (wakes) this.#channel?.wake();
  }

  close(reason: string): void {
    this.#channel?.close(reason);
    this.#channel = undefined;
  }

  restart(): readonly Out[] {
    this.#crash = undefined;
    for (const name of LANES) {
      this.lanes[name].inbox = new Inbox(this.#windows[name]);
      this.lanes[name].wasFull = false;
    }
    return [...this.lanes.control.outbox.drain(), ...this.lanes.data.outbox.drain()];
  }

  isResting(): boolean {
    return this.#resting;
  }

  acknowledged(name: Lane, seq: number): void {
    const lane = this.lanes[name];
    const before = lane.outbox.size;
    lane.outbox.acknowledge(seq);
    if (hasCapacityAgain(lane, before)) this.#options.onRoom();
  }

  arrived(name: Lane, { first, messages, bytes }: ReceivedMessages): number {
    const { decode, deliver } = this.#options;
    // Earlier channels have ended and accept nothing.
    const on = this.#channel;
    const lane = this.lanes[name];
    const { inbox } = lane;
    const bytesPerMessage = bytes / messages.length;
    const before = inbox.consumed;
    for (let i = inbox.repeated(first, messages.length); i < messages.length; i++) {
      const message = decode(messages[i]);
      let consuming: void | Promise<void>;
      try {
        consuming = deliver(message);
      } catch (error) {
        on?.fail('crashed', error);
        return 0;
      }
      if (consuming === undefined) inbox.advance();
      else this.#consume(consuming, lane, bytesPerMessage);
      // The handler may have ended the session: what follows is not delivered, and so not acknowledged.
      if (this.#channel !== on) return 0;
    }
    return inbox.consumed - before;
  }

  down(cause: ChannelEnd): void {
    this.#channel = undefined;
    this.#options.onDown(cause);
  }

  #consume(consuming: Promise<void>, lane: LaneState<Out>, bytes: number): void {
    const { inbox } = lane;
    const done = inbox.hold(bytes);
    consuming.then(
      () => {
        const consumed = done();
        // The message belongs to an earlier session, so no acknowledgement is owed.
        if (inbox !== lane.inbox) return;
        if (consumed > 0) this.#channel?.consumed(consumed, consumed * bytes);
      },
      (error: unknown) => {
        if (inbox !== lane.inbox) return;
        if (this.#channel === undefined) this.#crash ??= { error };
        else this.#channel.fail('crashed', error);
      },
    );
  }
}

function openLane<Out>(window: LaneWindow): LaneState<Out> {
  return { outbox: new Outbox<Out>(window), inbox: new Inbox(window), wasFull: false };
}

/** Whether a full lane has become shorter than `before`. It returns true only once. */
function hasCapacityAgain(lane: LaneState<unknown>, before: number): boolean {
  if (!lane.wasFull || lane.outbox.size === before) return false;
  lane.wasFull = false;
  return true;
}

function smaller(one: LaneWindow, other: LaneWindow): LaneWindow {
  return { bytes: Math.min(one.bytes, other.bytes), messages: Math.min(one.messages, other.messages) };
}
