import type { DeviceReason } from '#contract/jobs/why-pending.ts';
import { deviceMayHave, type PoolRules, type WorkScope } from '#contract/pools/pool-rules.ts';
import { insideText, limitingPools, poolsText, whyClosed } from '#contract/pools/pool-words.ts';
import type { DeviceRow } from '#store/rows.ts';

/** The parts of `--why` that name a job's device pools. All functions are pure. */

type Device = Pick<DeviceRow, 'state' | 'pools'> & Partial<Pick<DeviceRow, 'trusted' | 'builder'>>;

export interface PoolFacts {
  readonly rules: PoolRules;
  readonly scope: WorkScope;
  readonly devices: readonly Device[];
}

const MAX_NAMED_POOLS = 3;

/** The text of the reason `pool`. It continues "N devices". */
export function outsideText({ rules, scope, devices }: PoolFacts): string {
  const limiting = limitingPools(rules, scope);
  if (limiting !== undefined) return `are outside ${poolsText(limiting)}`;
  const closed = new Set(
    devices.flatMap((device) => (device.state === 'revoked' || deviceMayHave(rules, device, scope) ? [] : (device.pools ?? []))),
  );
  return `are in ${poolsText([...closed].sort())}, where the tenant ${scope.tenant} is not admitted`;
}

/**
 * What the job's pools lack, which no device outside them makes up for. Null if they lack nothing, or if pools do not limit the job.
 *
 * @param reasons why the connected devices cannot take the shard
 */
export function poolLack({ rules, scope, devices }: PoolFacts, reasons: ReadonlySet<DeviceReason>): string | null {
  const enrolled = devices.filter(({ state }) => state !== 'revoked');
  const inside = enrolled.filter((device) => deviceMayHave(rules, device, scope));
  const limiting = limitingPools(rules, scope);
  if (limiting === undefined && inside.length === enrolled.length) return null;
  const closed = limiting?.map((pool) => whyClosed(rules, pool, scope.tenant)) ?? [null];
  if (!closed.includes(null)) return closed.slice(0, MAX_NAMED_POOLS).join('; ');
  const where = insideText(rules, scope);
  if (inside.length === 0) return `there is no device ${where}`;
  if (reasons.has('builder') && !inside.some(({ builder }) => builder)) return `there is no builder ${where}`;
  const needsTrust = reasons.has('core') || reasons.has('secrets') || reasons.has('untrusted');
  return needsTrust && !inside.some(({ trusted }) => trusted) ? `there is no trusted device ${where}` : null;
}
