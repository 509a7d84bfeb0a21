import { GridError } from '#runtime/errors.ts';

/** Every bound and interval of a link. Times are milliseconds, sizes bytes. Both ends should run with the same sizes. */
export interface LinkLimits {
  /** From the socket's start to the verified welcome. */
  readonly handshakeMs: number;
  /** Ping after receiving nothing for this long. */
  readonly pingAfterMs: number;
  /** The ping interval while this end is idle (`rest`). */
  readonly restAfterMs: number;
  /**
   * Drop the socket after receiving nothing for this long. An end that stops being idle pings at once, and waits for the remainder of this
   * time.
   */
  readonly deadAfterMs: number;
  /** How long the server keeps a session without a socket. */
  readonly keepSessionMs: number;
  /** Acknowledge at the latest after this long, this many messages, or this many bytes; earlier when something is sent anyway. */
  readonly ackAfterMs: number;
  readonly ackAfterMessages: number;
  readonly ackAfterBytes: number;
  /** The window: what may be unacknowledged in one direction. A single larger message is taken when nothing else waits. */
  readonly windowBytes: number;
  readonly windowMessages: number;
  /** The control lane's own window, so that a full data lane cannot block it. */
  readonly reserveBytes: number;
  /** The maximum bytes of the data lane in transit, and so the most that can be ahead of a control message in the buffers. */
  readonly flightBytes: number;
  /** The maximum size of a frame's body. Larger messages travel in parts, so that a slow connection still shows activity. */
  readonly frameBytes: number;
  readonly frameMessages: number;
  /** Fewer messages than this wait at most `gatherMs` for others to share their frame, and only while an earlier frame is unconfirmed. */
  readonly gatherMessages: number;
  readonly gatherMs: number;
  /** This many control messages are sent as soon as their producer yields, so that the peer works on them while more are produced. */
  readonly promptMessages: number;
  /** Largest message. */
  readonly messageBytes: number;
  /** The largest handshake frame, and so the most that an unauthenticated client can make the server read. */
  readonly helloBytes: number;
  /** Handshakes that a server runs at once. */
  readonly handshakes: number;
  /** When all handshake slots are taken, a client that has not answered the challenge for this long is dropped. */
  readonly silentMs: number;
  /** The client's delay between attempts doubles from the minimum to the maximum, with 50% jitter. */
  readonly backoffMinMs: number;
  readonly backoffMaxMs: number;
  /** A connection that lasted this long resets the delay to its minimum. */
  readonly stableAfterMs: number;
  /** This many `unauthenticated` refusals in a row are final. */
  readonly refusalsUntilFinal: number;
  /** How long `close()` waits for the sockets before it drops them. */
  readonly closeTimeoutMs: number;
}

export const DEFAULT_LIMITS: LinkLimits = {
  handshakeMs: 5_000,
  pingAfterMs: 1_000,
  restAfterMs: 30_000,
  deadAfterMs: 3_000,
  keepSessionMs: 30_000,
  ackAfterMs: 500,
  ackAfterMessages: 256,
  ackAfterBytes: 64 * 1024,
  windowBytes: 1024 * 1024,
  windowMessages: 8_192,
  reserveBytes: 256 * 1024,
  flightBytes: 256 * 1024,
  frameBytes: 64 * 1024,
  frameMessages: 256,
  gatherMessages: 16,
  gatherMs: 1,
  promptMessages: 16,
  messageBytes: 8 * 1024 * 1024,
  helloBytes: 2 * 1024 * 1024,
  handshakes: 512,
  silentMs: 500,
  backoffMinMs: 50,
  backoffMaxMs: 5_000,
  stableAfterMs: 1_000,
  refusalsUntilFinal: 5,
  closeTimeoutMs: 1_000,
};

const MIN_FRAME_BYTES = 1024;

/** The defaults with the given overrides. Throws `GridError('BAD_CONFIGURATION')` with the field's name for an invalid value. */
export function linkLimits(changes: Partial<LinkLimits> = {}): LinkLimits {
  const limits = { ...DEFAULT_LIMITS, ...changes };
  for (const [name, value] of Object.entries(limits)) {
    if (!(Number.isFinite(value) && value > 0)) throw bad(name, `${String(value)} is not a positive number`);
  }
  if (limits.deadAfterMs <= limits.pingAfterMs)
    throw bad('deadAfterMs', 'it must be longer than pingAfterMs, or no ping could be answered');
  if (limits.frameBytes < MIN_FRAME_BYTES) throw bad('frameBytes', `it must be at least ${MIN_FRAME_BYTES}`);
  if (limits.flightBytes < limits.frameBytes) throw bad('flightBytes', 'it must hold at least one frame');
  if (limits.backoffMaxMs < limits.backoffMinMs) throw bad('backoffMaxMs', 'it must not be shorter than backoffMinMs');
  return limits;
}

/** Largest WebSocket message that a peer sends: for the `maxPayload` of the WebSocket library. */
export function largestFrame(limits: LinkLimits = DEFAULT_LIMITS): number {
  return Math.max(limits.helloBytes, limits.frameBytes) + 128;
}

function bad(name: string, why: string): GridError {
  return new GridError('BAD_CONFIGURATION', `The link's limit ${name} is wrong: ${why}.`, { path: `limits.${name}` });
}
