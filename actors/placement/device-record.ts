import { takesShards } from '#contract/agent/agent-link.ts';
import { machineClasses, type MachineClasses } from '#contract/jobs/machine-class.ts';
import type { JobKind } from '#contract/jobs/requirements.ts';
import { deviceMayHave, NO_RULES, type PoolRules } from '#contract/pools/pool-rules.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { Demand } from './demand.ts';
import type { FleetNode } from './fleet-node.ts';
import type { OwnerBar, ShardBars } from './hard-filters.ts';

interface Elsewhere {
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
  #rules = NO_RULES;
  #elsewhere: readonly Elsewhere[] = [];

  /** Replaces the snapshot. `devices` are all devices of the grid. */
  read(devices: readonly Pick<DeviceRow, 'id' | 'state' | 'capabilities' | 'principal' | 'pools'>[], rules: PoolRules = NO_RULES): void {
    this.#rules = rules;
    this.#sites = new Map(devices.map(({ id, capabilities }) => [id, capabilities?.site ?? null]));
    this.#principals = new Map(devices.map(({ id, principal }) => [id, principal]));
    this.#enrolled = devices.filter(({ state }) => state !== 'revoked');
    this.#elsewhere = devices.flatMap(({ id, state, capabilities, pools }) =>
      state === 'present' && capabilities !== null
        ? [{ device: id, kinds: capabilities.kinds, classes: machineClasses(capabilities), pools }]
        : [],
    );
  }

  /** The site that the device's agent last reported. */
  siteOf(device: string): string | null {
    return this.#sites.get(device) ?? null;
  }

  /** For a job that demands distinct owners. A device that enrolled since the last read may have any owner, so it waits for the next. */
  ownerBar({ needsDistinctOwners }: Demand, devices: Iterable<string>): OwnerBar | undefined {
    if (!needsDistinctOwners) return undefined;
    const taken = new Set(Array.from(devices, (device) => this.#principals.get(device)));
    return {
      add: (device) => void taken.add(this.#principals.get(device)),
      blocks: (device) => {
        const own = this.#principals.get(device);
        return taken.size > 0 && (own === undefined || taken.has(own) || taken.has(undefined));
      },
    };
  }

  /** The classes in which a new shard may start; undefined for any. `able`: the machines here that may run the job, busy or not. */
  beginning(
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
