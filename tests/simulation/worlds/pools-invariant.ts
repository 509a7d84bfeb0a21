import type { PoolService } from '#actors/services/pools/pool-service.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import type { Tables } from '#tests/support/memory-store/tables.ts';

export const POOLS = ['a', 'b', 'c'];
export const TENANTS = ['finance', 'sales', 'lab'];
/** A command that was sent before a change may arrive this much later. */
const TRANSIT_MS = 300;
/** A coordinator that has not confirmed a change polls for it. */
const UNCONFIRMED_MS = 6_000;

export interface Work {
  readonly tenant: string;
  /** The pools of its job. */
  readonly only?: readonly string[] | undefined;
  readonly hasSecrets?: boolean;
  readonly model?: string;
}

type Allows = (device: string, work: Work) => boolean;

/** The invariant of pools: work reaches a device only if the stored pools allow that, or did before a change that was not yet confirmed. */
export class PoolHistory {
  readonly #tables: Tables;
  readonly #clock: Clock;
  readonly #former: { readonly allows: Allows; until: number }[] = [];

  constructor(tables: Tables, clock: Clock) {
    this.#tables = tables;
    this.#clock = clock;
  }

  /** @param graceMs extends the time for which an earlier state counts */
  allows(device: string, work: Work, graceMs = 0): boolean {
    const now = this.#clock.now();
    return this.#stored()(device, work) || this.#former.some(({ allows, until }) => now <= until + graceMs && allows(device, work));
  }

  /** Makes an admin's change, and returns whether it was confirmed. */
  async change(make: () => Promise<unknown>): Promise<boolean> {
    const before = { allows: this.#stored(), until: Infinity };
    this.#former.push(before);
    const isConfirmed = await make().then(
      () => true,
      () => false,
    );
    before.until = this.#clock.now() + (isConfirmed ? TRANSIT_MS : UNCONFIRMED_MS);
    return isConfirmed;
  }

  /** The rule of docs/operate/pools.md on a copy of the tables, written without the product's function. */
  #stored(): Allows {
    const { pools, poolBindings, devices, modelSettings } = this.#tables;
    const [admitted, bound, models] = [new Map(pools), new Map(poolBindings), new Map(modelSettings)];
    const rows = new Map(Array.from(devices, ([id, { row }]) => [id, { own: row.pools ?? [], trusted: row.trusted }]));
    return (device, { tenant, only, hasSecrets = false, model = '' }) => {
      const { own = [], trusted = false } = rows.get(device) ?? {};
      if ((hasSecrets && !trusted) || models.get(model)?.settings.pools?.some((pool) => own.includes(pool)) === false) return false;
      const limits = [bound.get(tenant), only].filter((limit) => limit !== undefined);
      const open = own.filter((pool) => [tenant, '*'].some((name) => admitted.get(pool)?.includes(name)));
      return own.length === 0 ? limits.length === 0 : open.some((pool) => limits.every((limit) => limit.includes(pool)));
    };
  }
}

/** Random choices, and random changes of the pools of these devices. */
export function poolDice(seed: number, ids: readonly string[]) {
  const chance = seededRandom(seed ^ 0x9001);
  const pick = <T>(list: readonly T[]): T => list[Math.floor(chance() * list.length)] as T;
  const some = (list: readonly string[]): string[] => list.filter(() => chance() < 0.55);
  const changes: ((pools: PoolService) => Promise<unknown>)[] = [
    (pools) => pools.add(pick(POOLS), [pick(ids)]),
    (pools) => pools.remove(pick(POOLS), some(ids)),
    (pools) => pools.changeDevice(pick(ids), { pools: [pick(POOLS)], trusted: chance() < 0.4 }),
    (pools) => pools.changeDevice(pick(ids), { trusted: chance() < 0.5 }),
    (pools) => pools.change(pick(POOLS), { tenants: some(TENANTS) }),
    (pools) => pools.changeTenant(pick(TENANTS), { pools: some(POOLS) }),
    (pools) => (chance() < 0.4 ? pools.delete(pick(POOLS)) : pools.create(pick(POOLS), some(TENANTS), true)),
  ];
  return { chance, pick, some, changes };
}

/** The first `count` seeds, or those of `POOL_SEEDS=FIRST-LAST`. */
export function poolSeeds(count: number): number[] {
  const [first = 1, last = count] = process.env['POOL_SEEDS']?.split('-').map(Number) ?? [];
  return Array.from({ length: last - first + 1 }, (_, n) => first + n);
}
