/**
 * The devices of one site that fetch or have one object, and who reads from whom (decision 0079).
 *
 *   (a report) ──▶ fetching ──▶ complete
 *   any state ──dropped, or its session ends──▶ gone; its receivers move to its own source
 *
 * A receiver gets the forwarding member with the fewest receivers. Members that forward therefore make a chain, in which each link carries
 * one copy and only the first reads from the store.
 */

/** Rates are measured over this time. A fetching member that has been silent for as long is no source. */
const WINDOW_MS = 10_000;
/** A source that gives its receivers less, in bytes per millisecond, is slow. */
const MIN_RATE = 1_000;
/** For this long a slow member gets no receivers. It is also the time after which a member that gets nothing from the store is slow. */
const SLOW_MS = 60_000;
/** A device avoids a source that has failed for `ms`. With `most` failed sources, the device reads from the object store. */
const FAILED_SOURCES = { ms: 300_000, most: 3 };
/** A source may be this far behind a new receiver, because their reports are not simultaneous. */
const SLACK_BYTES = 64 * 1024 ** 2;

export interface MemberReport {
  readonly isComplete: boolean;
  readonly position: number;
  readonly forwards: boolean;
  readonly failed?: readonly string[] | undefined;
}

interface Member {
  readonly device: string;
  isComplete: boolean;
  position: number;
  heardAt: number;
  advancedAt: number;
  /** Null: the store. */
  source: Member | null;
  readonly receivers: Set<Member>;
  /** Until when this member avoids each device. A device can lie, so its report of a failure affects only itself. */
  readonly avoided: Map<string, number>;
  slowUntil: number;
  /** The member's download rate in its last window, in bytes per millisecond. */
  rate?: number;
  /** The start of the current measuring window: its time, the member's byte position, and that of its source (`ahead`). */
  window: { readonly at: number; readonly position: number; readonly ahead: number };
}

function some(members: ReadonlySet<Member>, predicate: (member: Member) => boolean): boolean {
  for (const member of members) if (predicate(member)) return true;
  return false;
}

export class Swarm {
  readonly #mayServe: (source: string, receiver: string) => boolean;
  readonly #members = new Map<string, Member>();
  readonly #forwarding = new Set<Member>();

  /** @param mayServe whether one device may give the object to another now */
  constructor(mayServe: (source: string, receiver: string) => boolean) {
    this.#mayServe = mayServe;
  }

  get size(): number {
    return this.#members.size;
  }

  has(device: string): boolean {
    return this.#members.has(device);
  }

  /** Whether any member may forward to the device, even one that has failed it. */
  serves(device: string): boolean {
    return some(this.#forwarding, (member) => this.#mayServe(member.device, device));
  }

  /** Returns the device from which this one shall read, or null for the store. `now` is monotonic, in ms. */
  report(device: string, { isComplete, position, forwards, failed = [] }: MemberReport, now: number): string | null {
    const member = this.#members.get(device) ?? this.#add(device, now);
    if (position !== member.position) member.advancedAt = now;
    Object.assign(member, { isComplete, position, heardAt: now });
    if (forwards) this.#forwarding.add(member);
    else this.#forwarding.delete(member);
    for (const source of failed) if (this.#members.has(source)) member.avoided.set(source, now + FAILED_SOURCES.ms);
    const isMeasured = !isComplete && now - member.window.at >= WINDOW_MS;
    if (isMeasured) this.#measure(member, now);
    const source = isComplete ? null : this.#sourceOf(member, isMeasured, now);
    if (isMeasured || source !== member.source) this.#attach(member, source, now);
    return source?.device ?? null;
  }

  leave(device: string, now: number): void {
    const member = this.#members.get(device);
    if (member === undefined) return;
    for (const receiver of member.receivers) this.#attach(receiver, member.source, now);
    this.#attach(member, null, now);
    this.#members.delete(device);
    this.#forwarding.delete(member);
  }

  #add(device: string, now: number): Member {
    const times = { heardAt: now, advancedAt: now, slowUntil: -Infinity, window: { at: now, position: 0, ahead: 0 } };
    const member: Member = { device, isComplete: false, position: 0, source: null, receivers: new Set(), avoided: new Map(), ...times };
    this.#members.set(device, member);
    return member;
  }

  #attach(member: Member, source: Member | null, now: number): void {
    member.source?.receivers.delete(member);
    source?.receivers.add(member);
    member.source = source;
    member.window = { at: now, position: member.position, ahead: source?.position ?? 0 };
  }

  /** Decides whether the member or its source is slow. The rate of a member that has caught up with its source shows neither. */
  #measure(member: Member, now: number): void {
    const { source, window, receivers } = member;
    const rate = (member.rate = (member.position - window.position) / (now - window.at));
    if (source === null) {
      // The store may be slow for the whole site, so only a member that forwards takes over.
      const hasSuccessor = rate < MIN_RATE && some(receivers, (receiver) => this.#forwarding.has(receiver));
      if (hasSuccessor || now - member.advancedAt >= SLOW_MS) member.slowUntil = now + SLOW_MS;
    } else if (window.ahead > member.position) {
      let totalRate = 0;
      const isMemberSlow =
        source.receivers.size === 1
          ? rate < (source.rate ?? 0) / 2
          : rate < MIN_RATE && some(source.receivers, (one) => (one.rate ?? 0) >= 2 * MIN_RATE);
      // The source is slow if all its receivers together get less than MIN_RATE.
      if (!some(source.receivers, (one) => (totalRate += one.rate ?? Infinity) >= MIN_RATE))
        member.avoided.set(source.device, now + FAILED_SOURCES.ms);
      else if (isMemberSlow) member.slowUntil = now + SLOW_MS;
    }
  }

  #sourceOf(member: Member, mayMove: boolean, now: number): Member | null {
    for (const [device, until] of member.avoided) if (until <= now || !this.#mayServe(device, member.device)) member.avoided.delete(device);
    if (member.avoided.size >= FAILED_SOURCES.most) return null;
    const isUsable = (source: Member): boolean =>
      this.#forwarding.has(source) &&
      source.slowUntil <= now &&
      (source.isComplete || now - source.heardAt < WINDOW_MS) &&
      !member.avoided.has(source.device) &&
      this.#mayServe(source.device, member.device);
    let best = member.source;
    while (best !== null && !isUsable(best)) best = best.source;
    if (best !== null && !(mayMove && best.receivers.size > 2)) return best;
    // A set also visits what is added during the loop.
    const downstream = new Set([member]);
    for (const one of downstream) for (const receiver of one.receivers) downstream.add(receiver);
    const loadOf = (source: Member): number => source.receivers.size - (source === member.source ? 1 : 0);
    for (const source of this.#forwarding) {
      const isBetter =
        best === null || (loadOf(source) - loadOf(best) || (best === member.source ? 0 : best.position - source.position)) < 0;
      if (isBetter && source.position + SLACK_BYTES >= member.position && !downstream.has(source) && isUsable(source)) best = source;
    }
    return best;
  }
}
