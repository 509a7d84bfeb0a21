import { EventEmitter, once } from 'node:events';

import { bandwidthOf } from '#contract/agent/machine-limits.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import type { Fence } from '#contract/primitives.ts';
import type { Host } from '#runtime/actor/host.ts';
import { LinkSpeed } from '#runtime/net/link-speed.ts';
import { pause } from '#runtime/net/resumable.ts';

import type { Speed, SpeedRule } from './speed-rules.ts';

export type BulkChannel = 'download' | 'upload' | 'disk';

/** The speed rule for the bulk work (downloads, uploads, hashing, unpacking) of one purpose, such as the inputs of an attempt. */
export interface Pace {
  readonly bulk: BulkWork;
  /** Names the purpose to the machine's user. */
  readonly what: string;
  readonly rule: SpeedRule;
  /** The attempts that the work is for. */
  readonly fence?: Fence | readonly Fence[];
}

/** What `corpgrid agent status` shows of a piece of bulk work. */
export interface BulkActivity {
  readonly what: string;
  readonly activity: BulkChannel;
  readonly speed: Speed;
}

interface Operation {
  readonly pace: Pace;
  readonly activity: BulkChannel;
  interruption?: AbortController;
}

/**
 * The rates of slow work in bytes per second. A transfer gets `share` of the last upload's rate, between `least` and `most`. That
 * measurement expires after `validMs`, because a laptop changes its network.
 */
const SLOW = { least: 32_000, most: 500_000, share: 0.01, validMs: 1_800_000, disk: 2e6 };
/** A limited transfer moves in pieces of this duration, and may catch up by as much. */
const PIECE_MS = 100;
/** Each piece wakes the agent, which is most of its CPU use while the machine's user is present. */
const SLOW_PIECE_MS = 250;

export function describeShard({ job, shard }: { readonly job: string; readonly shard: number }): string {
  return `shard ${shard} of job ${job.slice(0, 8)}`;
}

/** The one place that decides how fast the agent downloads, uploads, hashes and unpacks. All work shares its rates. */
export class BulkWork {
  /** Whether the agent monitors the presence of the machine's user. */
  readonly isWatched: boolean;
  readonly host: Pick<Host, 'clock' | 'scheduler'>;
  #vitals = UNKNOWN_VITALS;
  #lastUpload = { rate: 0, at: 0 };
  readonly #links = { download: new LinkSpeed(), upload: new LinkSpeed() };
  readonly #operations = new Set<Operation>();
  readonly #needs = new Set<{ readonly pace: Pace; readonly key: unknown }>();
  /** For each rate limit, the time from which it lets the next bytes pass. */
  readonly #freeAt = new Map<string, number>();
  readonly #events = new EventEmitter().setMaxListeners(0);

  constructor(host: BulkWork['host'], isWatched: boolean) {
    this.host = host;
    this.isWatched = isWatched;
  }

  /** Bytes per second in each direction; Infinity without a limit. */
  get bandwidth(): number {
    return bandwidthOf(this.#vitals.limits);
  }

  pace(what: string, rule: SpeedRule, fence?: Pace['fence']): Pace {
    return { bulk: this, what, rule, ...(fence && { fence }) };
  }

  update(vitals: Vitals): void {
    this.#vitals = vitals;
    for (const { pace, interruption } of this.#operations) if (this.#speedOf(pace) === 'waiting') interruption?.abort();
    this.#events.emit('change');
  }

  describe(): BulkActivity[] {
    const latest = new Map(Array.from(this.#operations, ({ pace, activity }) => [pace, activity]));
    return Array.from(latest, ([pace, activity]) => ({ what: pace.what, activity, speed: this.#speedOf(pace) }));
  }

  /** The attempts whose inputs or results are slow or waiting. */
  delayed(): Fence[] {
    return [...this.#operations, ...this.#needs].flatMap(({ pace }) => (this.#speedOf(pace) === 'full' ? [] : (pace.fence ?? [])));
  }

  begin(pace: Pace, activity: BulkChannel): Operation & Disposable {
    const operation = { pace, activity, [Symbol.dispose]: (): void => void this.#operations.delete(operation) };
    this.#operations.add(operation);
    return operation;
  }

  /** Registers that this work needs the download or lock `key`. No work with that key waits while any may run at full speed. */
  need(pace: Pace, key: unknown): Disposable {
    const need = { pace, key };
    this.#needs.add(need);
    this.#events.emit('change');
    return { [Symbol.dispose]: () => void this.#needs.delete(need) };
  }

  /** @throws the signal's reason */
  async untilAllowed(pace: Pace, signal: AbortSignal | undefined): Promise<void> {
    while (this.#speedOf(pace) === 'waiting') await once(this.#events, 'change', { signal }).catch(() => signal?.throwIfAborted());
  }

  /** The link to the coordinator. Undefined for work that is slowed down, because compression would take the user's processor. */
  linkFor(pace: Pace, direction: 'download' | 'upload'): LinkSpeed | undefined {
    return this.#speedOf(pace) === 'full' ? this.#links[direction] : undefined;
  }

  recordUpload(bytes: number, ms: number): void {
    const rate = (1_000 * bytes) / Math.max(1, ms);
    // A short or slowed request says nothing about the link.
    if (bytes >= SLOW.most && rate * SLOW.share > SLOW.least) this.#lastUpload = { rate, at: this.host.clock.wall() };
  }

  /** Waits until some of these bytes may pass, and returns how many. @throws the signal's reason */
  async take(pace: Pace, channel: BulkChannel, wanted: number, signal: AbortSignal): Promise<number> {
    const limit = channel === 'disk' ? Infinity : this.bandwidth;
    const slow = this.#speedOf(pace) === 'slow' ? this.#slowRate(channel) : Infinity;
    const bytes = Math.min(wanted, Math.ceil(Math.min(limit * PIECE_MS, slow * SLOW_PIECE_MS) / 1_000));
    const waitMs = Math.max(this.#reserve(channel, bytes, limit), this.#reserve(`slow ${channel}`, bytes, slow));
    if (waitMs > 0) await pause({ signal, after: (ms, run) => this.host.scheduler.after(ms, run) }, waitMs);
    return bytes;
  }

  #reserve(name: string, bytes: number, rate: number): number {
    if (rate === Infinity) return 0;
    const now = this.host.clock.now();
    const start = Math.max(this.#freeAt.get(name) ?? now, now - PIECE_MS);
    this.#freeAt.set(name, start + (1_000 * bytes) / rate);
    return start - now;
  }

  #slowRate(channel: BulkChannel): number {
    // A metered link is no reason to spare the disk.
    if (channel === 'disk') return this.#vitals.owner === 'present' ? SLOW.disk : Infinity;
    const isKnown = this.#vitals.metered !== true && Math.abs(this.host.clock.wall() - this.#lastUpload.at) < SLOW.validMs;
    return Math.min(SLOW.most, Math.max(SLOW.least, isKnown ? SLOW.share * this.#lastUpload.rate : 0));
  }

  #speedOf(pace: Pace): Speed {
    const own = pace.rule(this.#vitals, this.isWatched);
    if (own !== 'waiting') return own;
    const keys = new Set([...this.#needs].flatMap((need) => (need.pace === pace ? [need.key] : [])));
    return [...this.#needs].some((need) => keys.has(need.key) && need.pace.rule(this.#vitals, this.isWatched) === 'full') ? 'full' : own;
  }
}
