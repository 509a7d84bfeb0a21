import type { Holding, PeerReport, SeedOrder } from '#contract/agent/peer-link.ts';
import type { Timer } from '#runtime/actor/actor.ts';

import type { InferenceParts } from '../models/device-inference.ts';
import type { ObjectAccess } from './object-access.ts';
import { type Participant, peerPoolsOf } from './peer-tracker.ts';

/** The reports of one session that may wait for the store at a time. */
const MAX_PENDING_REPORTS = 8_192;
/** How often an agent is told the time, by which it checks the expiry of tickets (signed permissions to read from a peer). */
const CLOCK_SYNC_MS = 3_600_000;

/** One session's part in the transfers between peers. It exists for the tracker only while one of the device's pools has peers. */
export class DevicePeers {
  readonly #parts: InferenceParts;
  #participant: Participant | null = null;
  #clock: Timer | undefined;
  #addresses: readonly string[] = [];
  /** By object: the newest report whose job or model is being looked up. */
  readonly #pending = new Map<string, Holding>();

  constructor(parts: InferenceParts) {
    this.#parts = parts;
  }

  /** Where the device serves its peers. */
  get addresses(): readonly string[] {
    return this.#addresses;
  }

  /** Call it at the start of the session, and when the device's pools or their rules have changed. */
  assigned(): void {
    const { context, args, status, downlink } = this.#parts;
    const serve = peerPoolsOf(status.gate.membership).length > 0;
    if (serve === (this.#participant !== null)) return;
    const tell = (): void => void downlink.send({ type: 'peering', serve, now: Math.floor(context.clock.wall()) });
    tell();
    if (!serve) return this.end();
    this.#clock = context.every(CLOCK_SYNC_MS, tell);
    this.#participant = {
      device: status.row.id,
      key: status.row.publicKey,
      site: args.hello.capabilities.site,
      gate: () => status.gate,
      addresses: () => (status.condition.isDisconnected ? [] : this.#addresses),
      roomBytes: () => status.condition.vitals.diskRoomBytes ?? 0,
      seed: (object, access) => this.#seed(object, access),
    };
    args.peers.tracker.join(this.#participant);
  }

  end(): void {
    this.#clock?.cancel();
    if (this.#participant !== null) this.#parts.args.peers.tracker.leave(this.#participant);
    this.#participant = null;
    this.#addresses = [];
  }

  received(report: PeerReport): void {
    const { context, args, status, downlink } = this.#parts;
    const { tracker, accessOf } = args.peers;
    const participant = this.#participant;
    if (participant === null || this.#pending.size >= MAX_PENDING_REPORTS) return;
    if (report.type === 'serving') {
      this.#addresses = report.addresses;
      return status.changed();
    }
    const { object, use, state } = report;
    this.#pending.delete(object);
    if (state === 'dropped') return tracker.drop(participant, object);
    this.#pending.set(object, report);
    context.pipe(accessOf(object, use), (result) => {
      if (this.#pending.get(object) !== report) return;
      this.#pending.delete(object);
      const access = result.ok ? result.value : null;
      if (access === null) tracker.drop(participant, object);
      const peers = access === null ? [] : tracker.report(participant, report, access);
      if (state === 'fetching') downlink.send({ type: 'sources', object, peers });
    });
  }

  #seed(object: string, access: ObjectAccess): void {
    const { context, args, status, downlink, erasures } = this.#parts;
    const ordered = (order: SeedOrder | null): void => {
      if (this.#participant === null) return;
      // An admin may have changed the device meanwhile.
      if (order === null || !access.allows(status.gate, this.#participant.site)) return args.peers.tracker.drop(this.#participant, object);
      if (order.terms !== undefined) erasures.holds(order.terms.scope);
      downlink.send(order);
    };
    context.pipe(access.seedOrder(status.row.id), (result) => ordered(result.ok ? result.value : null));
  }
}
