import { takesShards } from '#contract/agent/agent-link.ts';
import { isOutdated } from '#contract/agent/link/greeting.ts';
import { machineClasses, type MachineClasses } from '#contract/jobs/machine-class.ts';
import type { JobKind } from '#contract/jobs/requirements.ts';
import { deviceMayHave, NO_RULES, type PoolRules } from '#contract/pools/pool-rules.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { Demand } from './demand.ts';
import type { FleetNode } from './fleet-node.ts';
import type { OwnerBar, ShardBars } from './hard-filters.ts';

interface PresentDevice {
  readonly device: string;
  readonly kinds: readonly JobKind[];
  readonly classes: MachineClasses;
  readonly pools: DeviceRow['pools'];
}

/**
 * What the store knows about all devices, including those that are not connected here.
 *
 * When a shard's attempts must stay in one machine class, the shard must not start in a class that is too small to reach its quorum. A
 * class's size counts the machines that may run the job now: here and, as far as the store knows, on other coordinators.
 */
export class DeviceRecord {
  #sites: ReadonlyMap<string, string | null> = new Map();
  #principals: ReadonlyMap<string, string> = new Map();
  /** All devices except revoked ones. */
  #enrolled: readonly Pick<DeviceRow, 'id' | 'state' | 'capabilities' | 'pools'>[] = [];
  /** For each temporary device that is connected here: its source, which is the principal that it shares with others. */
  readonly sources = new Map<string, string>();
  /** Voters that the last read lacked, because they are new or have retired. The next read asks for them. */
  readonly #missingVoters = new Set<string>();
  #listed: ReadonlySet<string> = new Set();
  #rules = NO_RULES;
  #elsewhere: readonly PresentDevice[] = [];

  /** Replaces the snapshot. `devices` are all devices of the grid, and `voters` are those that `takeMissingVoters` has returned. */
  read(
    devices: readonly Pick<DeviceRow, 'id' | 'state' | 'capabilities' | 'principal' | 'pools'>[],
    rules: PoolRules = NO_RULES,
    voters: typeof devices = [],
  ): void {
    this.#listed = new Set(devices.map(({ id }) => id));
    this.#rules = rules;
    this.#sites = new Map([...devices, ...voters].map(({ id, capabilities }) => [id, capabilities?.site ?? null]));
    this.#principals = new Map([...devices, ...voters].map(({ id, principal }) => [id, principal]));
    this.#enrolled = devices.filter(({ state }) => state !== 'revoked');
    this.#elsewhere = devices.flatMap(({ id, state, capabilities, pools }) =>
      state === 'present' && capabilities !== null && !isOutdated(capabilities)
        ? [{ device: id, kinds: capabilities.kinds, classes: machineClasses(capabilities), pools }]
        : [],
    );
  }

  takeMissingVoters(): string[] {
    const asked = [...this.#missingVoters];
    this.#missingVoters.clear();
    return asked;
  }

  /** The site that the device's agent last reported. */
  siteOf(device: string): string | null {
    if (!this.#listed.has(device)) this.#missingVoters.add(device);
    return this.#sites.get(device) ?? null;
  }

  /**
   * Keeps the votes of one owner apart if the job demands that, and those of one source of temporary devices in every verified job. A
   * device that the last read lacked may have any owner, so the shard waits for the next read.
   */
  ownerBar({ needsDistinctOwners, isVerified }: Demand, devices: Iterable<string>): OwnerBar | undefined {
    if (!needsDistinctOwners && (isVerified !== true || this.sources.size === 0)) return undefined;
    const ownerOf = (device: string): string | undefined => {
      if (!this.#listed.has(device)) this.#missingVoters.add(device);
      return this.sources.get(device) ?? this.#principals.get(device);
    };
    const taken = new Set(Array.from(devices, ownerOf));
    return {
      add: (device) => void taken.add(ownerOf(device)),
      blocks: ({ device, trusted }) => {
        if (taken.size === 0 || (!needsDistinctOwners && (trusted || !this.sources.has(device)))) return null;
        const own = ownerOf(device);
        if (own !== undefined && !taken.has(own) && !taken.has(undefined)) return null;
        return needsDistinctOwners ? 'sameOwner' : 'sameSource';
      },
    };
  }

  /** The classes in which a new shard may start; undefined for any. `able`: the machines here that may run the job, busy or not. */
  startingClasses(
    { kind, classBy: by, attempts, scope }: Demand,
    able: readonly FleetNode[],
    here: ReadonlyMap<string, FleetNode>,
  ): ShardBars['alike'] {
    if (by === null) return undefined;
    const sizes = new Map<string, number>();
    const mayHave = (device: Parameters<typeof deviceMayHave>[1]): boolean => deviceMayHave(this.#rules, device, scope);
    const elsewhere = this.#elsewhere.filter((other) => takesShards(other, kind) && !here.has(other.device) && mayHave(other));
    for (const { classes } of [...able, ...elsewhere]) {
      const name = classes[by];
      if (name !== null) sizes.set(name, (sizes.get(name) ?? 0) + 1);
    }
    // A grid with fewer machines than the quorum must still start shards; other rules decide whether their votes suffice.
    const connected = [...here.values()].filter((node) => takesShards(node, kind) && mayHave(node.membership)).length;
    const enrolled = this.#enrolled.filter((row) => takesShards(row.capabilities, kind) && mayHave(row)).length;
    const needed = Math.min(attempts, Math.max(enrolled, connected));
    return { by, classes: new Set([...sizes].flatMap(([name, size]) => (size >= needed ? [name] : []))) };
  }
}
