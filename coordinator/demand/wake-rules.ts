import { sleepOf } from '#actors/device/device-view.ts';
import { idleNodeOf, limitsOf } from '#actors/placement/idle-node.ts';
import { outsideHours } from '#contract/agent/hours.ts';
import type { Lan } from '#contract/agent/wake.ts';
import type { JobWait } from '#contract/jobs/why-pending.ts';
import type { PoolRules } from '#contract/pools/pool-rules.ts';
import type { DeviceRow, SleepNote } from '#store/rows.ts';

import type { WaitingItem } from './waiting-work.ts';

/** Which sleeping machines may be woken, and through which agents, as pure functions. */

export type Sleeper = DeviceRow & { readonly sleep: SleepNote };
export const isSleeper = (row: DeviceRow): row is Sleeper => sleepOf(row) !== undefined;

/** How many agents send each wake packet. A single one might be falling asleep itself. */
const SENDERS = 3;

/** Returns a function that chooses the senders for each interface of a machine. Each further try gets other senders. */
export function routesAmong(rows: readonly DeviceRow[]): (sleeper: Sleeper) => { readonly sender: string; readonly lan: Lan }[] {
  const awake = rows.filter(({ state }) => state === 'present' || state === 'draining');
  const interfaces = awake.flatMap(
    ({ id, sleep, capabilities }) => sleep?.wake?.lans.map((lan) => ({ ...lan, id, site: capabilities?.site })) ?? [],
  );
  const bySubnet = Map.groupBy(interfaces, ({ subnet }) => subnet);
  const mayEqual = (a?: string, b?: string): boolean => a === undefined || b === undefined || a === b;
  return ({ sleep: { wake, tries }, capabilities }) => {
    // An interface without a router may be a bridge for containers, which has the same range on every machine.
    const lans = wake?.lans.filter(({ router }) => router !== undefined || wake.lans.every((lan) => lan.router === undefined)) ?? [];
    return lans.flatMap((lan) => {
      const inSubnet =
        bySubnet.get(lan.subnet)?.filter(({ router, site }) => mayEqual(router, lan.router) && mayEqual(site, capabilities?.site)) ?? [];
      const withSameRouter = inSubnet.filter(({ router }) => router === lan.router);
      const senders = withSameRouter.length > 0 ? withSameRouter : inSubnet;
      const first = ((tries?.count ?? 0) * SENDERS) % senders.length;
      return [...senders.slice(first), ...senders.slice(0, first)].slice(0, SENDERS).map(({ id }) => ({ sender: id, lan }));
    });
  };
}

function isWithin(hours: readonly string[], timeZone: string, now: number): boolean {
  try {
    // The time at which this process's clock shows what the machine's shows now.
    return hours.length === 0 || outsideHours(hours, Date.parse(new Date(now).toLocaleString('en-US', { timeZone }))) === null;
  } catch {
    return false;
  }
}

/** Returns a function that says why a machine must not be woken at this time, in ms since 1970. */
export function wakeObstaclesAt(now: number, rules: PoolRules): (sleeper: Sleeper) => string | undefined {
  const within = new Map<string, boolean>();
  return (row) => {
    const { wake, power, paused } = row.sleep;
    const limits = limitsOf(row, rules);
    if (limits.some((set) => set.wake === 'off') || !limits.some((set) => set.pool && set.wake)) return 'wake-on-LAN is turned off';
    if (power !== 'mains') return 'the machine was not on mains power';
    if (paused && now < (paused.until ?? Infinity)) return 'the machine is paused';
    if (wake === undefined) return 'the agent has reported no IPv4 subnet';
    const hours = limits.flatMap((set) => set.hours ?? []);
    const key = [wake.timeZone, ...hours].join(';');
    if (!within.has(key)) within.set(key, isWithin(hours, wake.timeZone, now));
    return within.get(key) ? undefined : 'the machine is outside its hours';
  };
}

/** Adds to the reason of a job that lacks a machine what happens to the sleeping machines that could run it. */
export function withSleepers(wait: JobWait, work: WaitingItem, devices: readonly DeviceRow[], rules: PoolRules): JobWait {
  const states = devices.flatMap((row) => {
    const node = isSleeper(row) && idleNodeOf(row, rules);
    return (node && work.capacityOf(node) > 0 && sleepOf(row)) || [];
  });
  if (states.length === 0) return wait;
  if (states.some(({ sleep }) => sleep === 'waking')) return { status: 'waiting', reason: 'starting', text: 'machines are being woken' };
  if (states.some(({ whyNotWoken }) => !whyNotWoken))
    return { status: 'waiting', reason: 'absent', text: 'machines that can run it are asleep' };
  return { ...wait, text: `${wait.text}; a sleeping machine cannot be woken, because ${states[0]?.whyNotWoken}` };
}
