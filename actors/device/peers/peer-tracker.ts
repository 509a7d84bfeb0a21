import { type Holding, type PeerSource, ticketBytes } from '#contract/agent/peer-link.ts';
import type { Membership } from '#contract/pools/pool-rules.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

import type { DeviceGate } from '../device-gate.ts';
import type { ObjectAccess } from './object-access.ts';
import { Swarm } from './swarm.state.ts';

/** The lifetime of a ticket: the signed permission for one device to read one object from another. */
const TICKET_MS = 60_000;
/** Within `ms`, up to `most` devices are asked to fetch an object for others. Each may refuse, and the receivers wait meanwhile. */
const SEED_LIMIT = { ms: 300_000, most: 3 };
/** Further objects of a device are not tracked. */
const MAX_OBJECTS_PER_DEVICE = 4_096;

/** A connected device, as the tracker sees it. */
export interface Participant {
  readonly device: string;
  readonly key: string;
  readonly site: string | undefined;
  gate(): DeviceGate;
  /** Empty unless the device currently serves its peers. */
  addresses(): readonly string[];
  roomBytes(): number;
  seed(object: string, access: ObjectAccess): void;
}

interface TrackedObject {
  readonly name: string;
  readonly swarm: Swarm;
  /** Which devices may have the object, as of the last report. */
  access: ObjectAccess;
  readonly seededAt: Map<string, number>;
}

/** The pools of a device in which an admin has switched peers on. */
export function peerPoolsOf({ pools, rules }: Membership): string[] {
  return pools.filter((pool) => rules.settings?.get(pool)?.peers === true);
}

/** Chooses the peers of this coordinator's devices, and signs their tickets. It stores nothing: a new session reports its objects again. */
export class PeerTracker {
  readonly #key: KeyPair;
  readonly #clock: Clock;
  readonly #devices = new Map<string, { readonly participant: Participant; readonly objects: Map<string, TrackedObject> }>();
  readonly #swarms = new Map<string, TrackedObject>();

  constructor(key: KeyPair, clock: Clock) {
    this.#key = key;
    this.#clock = clock;
  }

  /** Replaces an earlier session of the device. */
  join(participant: Participant): void {
    const earlier = this.#devices.get(participant.device)?.participant;
    if (earlier !== undefined) this.leave(earlier);
    this.#devices.set(participant.device, { participant, objects: new Map() });
  }

  leave(participant: Participant): void {
    for (const object of this.#objectsOf(participant)?.keys() ?? []) this.drop(participant, object);
    if (this.#objectsOf(participant) !== undefined) this.#devices.delete(participant.device);
  }

  drop(participant: Participant, object: string): void {
    const objects = this.#objectsOf(participant);
    const tracked = objects?.get(object);
    objects?.delete(object);
    tracked?.swarm.leave(participant.device, this.#clock.now());
    if (tracked?.swarm.size === 0) this.#swarms.delete(tracked.name);
  }

  /** Records what a device has of an object, and returns the peer from which it shall read the rest, if there is one. */
  report(receiver: Participant, { object, state, ...report }: Holding, access: ObjectAccess): PeerSource[] {
    const tracked = access.allows(receiver.gate(), receiver.site) ? this.#track(receiver, object, access) : undefined;
    if (tracked === undefined) {
      this.drop(receiver, object);
      return [];
    }
    const next = (): string | null =>
      tracked.swarm.report(receiver.device, { ...report, isComplete: state === 'complete' }, this.#clock.now());
    let chosen = next();
    const forwards = report.forwards && receiver.addresses().length > 0;
    if (chosen === null && state === 'fetching' && !forwards && this.#trySeed(tracked, object, receiver)) chosen = next();
    const source = this.#devices.get(chosen ?? '')?.participant;
    if (source === undefined) return [];
    const claims = { object, source: source.device, receiver: receiver.key, expiresAt: Math.floor(this.#clock.wall()) + TICKET_MS };
    const ticket = { ...claims, signature: Buffer.from(this.#key.sign(ticketBytes(claims))).toString('hex') };
    return [{ key: source.key, addresses: [...source.addresses()], ticket }];
  }

  #objectsOf(participant: Participant): Map<string, TrackedObject> | undefined {
    const known = this.#devices.get(participant.device);
    return known?.participant === participant ? known.objects : undefined;
  }

  #track(participant: Participant, object: string, access: ObjectAccess): TrackedObject | undefined {
    const name = JSON.stringify([object, access.key, participant.site]);
    const objects = this.#objectsOf(participant);
    if (objects?.get(object)?.name !== name) this.drop(participant, object);
    if (objects === undefined || (objects.size >= MAX_OBJECTS_PER_DEVICE && !objects.has(object))) return undefined;
    const tracked: TrackedObject = this.#swarms.get(name) ?? {
      name,
      access,
      swarm: new Swarm((source, receiver) => this.#mayServe(tracked.access, source, receiver)),
      seededAt: new Map(),
    };
    tracked.access = access;
    this.#swarms.set(name, tracked);
    objects.set(object, tracked);
    return tracked;
  }

  #mayServe(access: ObjectAccess, from: string, to: string): boolean {
    const source = this.#devices.get(from)?.participant;
    const receiver = this.#devices.get(to)?.participant;
    if (source === undefined || receiver === undefined || source.addresses().length === 0 || source.site !== receiver.site) return false;
    const { pools } = receiver.gate().membership;
    return peerPoolsOf(source.gate().membership).some((pool) => pools.includes(pool)) && access.allows(source.gate(), source.site);
  }

  /** If no member can serve the receiver, has the serving device with the most room fetch the object: that is the site's cache. */
  #trySeed(tracked: TrackedObject, object: string, receiver: Participant): boolean {
    const { swarm, access, seededAt } = tracked;
    const now = this.#clock.now();
    for (const [device, at] of seededAt) if (now - at >= SEED_LIMIT.ms) seededAt.delete(device);
    if (seededAt.size >= SEED_LIMIT.most || swarm.serves(receiver.device)) return false;
    let best: Participant | undefined;
    for (const [device, { participant }] of this.#devices) {
      const isFree = !swarm.has(device) && !seededAt.has(device);
      if (isFree && this.#mayServe(access, device, receiver.device) && participant.roomBytes() > (best?.roomBytes() ?? -1))
        best = participant;
    }
    if (best === undefined || this.#track(best, object, access) === undefined) return false;
    seededAt.set(best.device, now);
    swarm.report(best.device, { isComplete: false, position: 0, forwards: true }, now);
    best.seed(object, access);
    return true;
  }
}
