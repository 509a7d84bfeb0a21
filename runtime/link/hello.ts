import type { KeyPair } from '#runtime/identity/keys.ts';
import { HANDSHAKE, type ChallengeAndHello, type Challenge } from './handshake.ts';
import * as v1 from './legacy/handshake-v1.ts';
import * as v2 from './handshake-v2.ts';
import { START, type LanePosition, type LaneWindow, type PerLane } from './lane.ts';
import { FIRST_VERSION, VERSIONS, type VersionRange } from './version.ts';
import { LinkViolation } from './violation.ts';

/** The contents of a hello, independent of the protocol version. */
export interface HelloFields {
  /** The version that the client chose, in which this hello is written. */
  readonly version: number;
  readonly versions: VersionRange;
  readonly peer: string;
  /** Changes with each start of the client's process. */
  readonly bootId: string;
  readonly sessionId: string | null;
  /** For the control and the data stream: how far the other end's messages have been received. */
  readonly position: PerLane<LanePosition>;
  /** Undefined in a version without this field; both ends then use the same limits. */
  readonly window: PerLane<LaneWindow> | undefined;
  /** The application's payload, encoded. */
  readonly payload: Uint8Array;
}

/** The contents of a welcome, independent of the protocol version. */
export interface WelcomeFields {
  readonly sessionId: string;
  readonly generation: number;
  readonly resumed: boolean;
  readonly position: PerLane<LanePosition>;
  readonly window: PerLane<LaneWindow> | undefined;
}

/** Parses a hello, and returns a function that checks its signature against the peer's key. Throws `LinkViolation`. */
export function decodeHello(frame: Uint8Array): {
  fields: HelloFields;
  provedBy: (publicKey: string, challenge: Challenge) => boolean;
} {
  if (frame[0] === HANDSHAKE.hello) {
    const hello = v1.readHello(frame);
    const { protocol, peer, bootId, sessionId, payload } = hello;
    if (protocol > FIRST_VERSION && protocol <= VERSIONS.max)
      throw new LinkViolation(`A hello of version ${protocol} has the format of version 1.`);
    return {
      fields: {
        version: protocol,
        versions: { min: protocol, max: protocol },
        peer,
        bootId,
        sessionId,
        position: oneLane(hello.lastSeqSeen),
        window: undefined,
        payload,
      },
      provedBy: (publicKey, challenge) => v1.verifyHello(hello, challenge, publicKey),
    };
  }
  const { hello, provedBy } = v2.readHello(frame);
  if (hello.protocol <= FIRST_VERSION) throw new LinkViolation('A hello of version 1 has the format of a later version.');
  return { fields: { ...hello, version: hello.protocol }, provedBy };
}

/** Encodes a hello in the version that it names. `window` is required from version 2 on. */
export function encodeHello(
  { version, window, position, ...rest }: HelloFields,
  nonce: Uint8Array,
  challenge: Challenge,
  key: KeyPair,
): Uint8Array {
  if (version === FIRST_VERSION || window === undefined) {
    const { peer, bootId, sessionId, payload } = rest;
    const hello = { protocol: FIRST_VERSION, peer, bootId, sessionId, lastSeqSeen: position.data.seen, nonce, payload };
    return v1.writeHello(v1.signHello(hello, challenge, key));
  }
  return v2.writeHello({ ...rest, protocol: version, position, window, nonce }, challenge, key);
}

/** Parses the reply to our hello. Throws `LinkViolation`, also if the pinned key did not sign it. */
export function decodeWelcome(version: number, frame: Uint8Array, asked: ChallengeAndHello, serverKey: string): WelcomeFields {
  if (version !== FIRST_VERSION) return v2.readWelcome(frame, asked, serverKey);
  const welcome = v1.readWelcome(frame);
  if (!v1.verifyWelcome(welcome, asked, serverKey)) throw new LinkViolation('The welcome is not signed by the server.');
  const { sessionId, generation, resumed, lastSeqSeen } = welcome;
  return { sessionId, generation, resumed, position: oneLane(lastSeqSeen), window: undefined };
}

/** Encodes a welcome in the version of the hello. `window` is required from version 2 on. */
export function encodeWelcome(
  version: number,
  { window, position, ...rest }: WelcomeFields,
  asked: ChallengeAndHello,
  key: KeyPair,
): Uint8Array {
  if (version === FIRST_VERSION || window === undefined)
    return v1.writeWelcome(v1.signWelcome({ ...rest, lastSeqSeen: position.data.seen }, asked, key));
  return v2.writeWelcome({ ...rest, position, window }, asked, key);
}

/** Version 1 has only the data lane, and treats delivered messages as consumed. */
function oneLane(seen: number): PerLane<LanePosition> {
  return { control: START, data: { seen, consumed: seen, partial: 0 } };
}
