import { platformOf } from '#contract/environments/built-environment.ts';
import { NO_RULES, type PoolRules } from '#contract/pools/pool-rules.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import { isTemporary } from '#store/principal.ts';

/** The cached list of devices is refreshed when it is older than this. */
const DEVICE_LIST_TTL_MS = 5_000;
/** A retired voter is forgotten this long after its last use. Ballots keep what they need of it. */
const RETIRED_TTL_MS = 600_000;

export type RosterDevice = Pick<DeviceRow, 'id' | 'principal' | 'trusted' | 'state' | 'capabilities' | 'pools'>;

/** Wraps a read so that concurrent callers share it. Its result is reused for `ttlMs` from its start. */
export function shared(clock: Clock, ttlMs: number, read: () => Promise<void>): () => Promise<void> {
  let readAt = Number.NEGATIVE_INFINITY;
  let reading: Promise<void> | null = null;
  return () => {
    if (reading !== null) return reading;
    if (clock.now() - readAt < ttlMs) return Promise.resolve();
    const began = clock.now();
    reading = read()
      .then(() => void (readAt = began))
      .finally(() => (reading = null));
    return reading;
  };
}

/** This coordinator's cache of the devices that may vote, and of the rules of their pools. */
export class Roster {
  /** Reads the devices again if the cache is stale. */
  readonly refresh: () => Promise<void>;
  readonly #members = new Map<string, RosterDevice>();
  readonly #platforms = new Map<string, string>();
  /** Retired devices whose votes may still be counted. */
  readonly #retired = new Map<string, RosterDevice & { usedAt: number }>();
  readonly #clock: Clock;
  readonly #store: Pick<Store, 'listDevices'>;
  #rules = NO_RULES;
  #version = 0;

  constructor(store: Pick<Store, 'listDevices' | 'poolRules'>, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    this.refresh = shared(clock, DEVICE_LIST_TTL_MS, async () => {
      const missing = new Map(this.#members);
      const [rows, rules] = await Promise.all([store.listDevices(), store.poolRules()]);
      this.#rules = rules;
      for (const row of rows) {
        this.#keep(row);
        missing.delete(row.id);
      }
      for (const member of missing.values()) if (isTemporary(member.principal)) this.#keep({ ...member, retired: true });
      for (const { id, usedAt } of this.#retired.values())
        if (clock.now() - usedAt >= RETIRED_TTL_MS && !this.#members.has(id))
          for (const map of [this.#retired, this.#platforms]) map.delete(id);
      this.changed();
    });
  }

  /** Reads the voters that are not cached, such as devices that retired long ago. */
  async recall(devices: readonly string[]): Promise<void> {
    const unknown = devices.filter((device) => this.find(device) === undefined);
    if (unknown.length === 0) return;
    for (const row of await this.#store.listDevices(unknown)) this.#keep(row);
    this.changed();
  }

  find(device: string): RosterDevice | undefined {
    const retired = this.#retired.get(device);
    if (retired !== undefined) retired.usedAt = this.#clock.now();
    return this.#members.get(device) ?? retired;
  }

  #keep(row: RosterDevice & Pick<DeviceRow, 'retired'>): void {
    const { id, principal, trusted, capabilities } = row;
    if (row.retired) {
      this.#members.delete(id);
      this.#retired.set(id, { id, principal, trusted, state: 'absent', capabilities: null, usedAt: this.#clock.now() });
    } else this.#members.set(id, row);
    if (capabilities === null) return;
    this.#platforms.set(id, platformOf(capabilities));
  }

  get members(): ReadonlyMap<string, RosterDevice> {
    return this.#members;
  }

  get rules(): PoolRules {
    return this.#rules;
  }

  /** Increases whenever the devices or their reputation change, which invalidates cached counts. */
  get version(): number {
    return this.#version;
  }

  changed(): void {
    this.#version += 1;
  }

  platformOf(device: string): string | undefined {
    return this.#platforms.get(device);
  }

  recordVoter(voter: Pick<RosterDevice, 'id' | 'principal' | 'trusted'>, platform?: string): void {
    if (platform !== undefined) this.#platforms.set(voter.id, platform);
    if (this.#members.has(voter.id)) return;
    this.#members.set(voter.id, { ...voter, state: 'present', capabilities: null });
    this.changed();
  }
}
