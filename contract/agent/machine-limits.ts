import { z } from 'zod';

import { MAX_POOLS } from '../pools/pool-names.ts';
import { Label } from '../primitives.ts';
import { describeHours, HOURS_EXAMPLE, hoursProblem } from './hours.ts';

/** The feature of an agent that enforces limits itself. It takes the message `limits`, and `about` in the command of an attempt. */
export const MACHINE_LIMITS = 'machine-limits';

export const MAX_LIMIT_CORES = 4096;
export const MAX_LIMIT_MIB = 1024 ** 3;
export const BANDWIDTH_MBIT = { min: 0.1, max: 1e6 };

const RATE = `expected Mbit/s from ${BANDWIDTH_MBIT.min} to ${BANDWIDTH_MBIT.max}, such as 20`;
const CORES = `expected a whole number of cores from 1 to ${MAX_LIMIT_CORES}, such as 4`;
const SIZE = 'expected a whole number of MiB, such as 8192';
const MiB = z.number(SIZE).int(SIZE).min(1, SIZE).max(MAX_LIMIT_MIB, SIZE);

/** What the grid may take of a machine, for shards and models together. An absent field sets no limit. */
export const MachineLimits = z.object({
  cores: z.number(CORES).int(CORES).min(1, CORES).max(MAX_LIMIT_CORES, CORES).optional(),
  /** Main memory. */
  memoryMiB: MiB.optional(),
  /** The main memory that suspended attempts may keep. With 0 an attempt is released when it is suspended. */
  suspendedMemoryMiB: z.number(SIZE).int(SIZE).min(0, SIZE).max(MAX_LIMIT_MIB, SIZE).optional(),
  /** `forbid`: the agent moves no suspended attempt to swap. */
  paging: z.enum(['allow', 'forbid']).optional(),
  /** The size of the agent's caches and of its attempts' files, and the disk space that attempts may reserve. */
  diskMiB: MiB.optional(),
  /** The agent's transfers in each direction, in Mbit/s. */
  bandwidthMbit: z.number(RATE).min(BANDWIDTH_MBIT.min, RATE).max(BANDWIDTH_MBIT.max, RATE).optional(),
  /** Whether the machine takes work on a metered link. It does only if one of its sets allows that, and none forbids it. */
  metered: z.enum(['allow', 'forbid']).optional(),
  /** `forbid`: no model runs while the machine is in use or on battery, even if no other machine can serve it. */
  modelsInUse: z.enum(['allow', 'forbid']).optional(),
  /** When the machine works, in its local time, such as `Mon-Fri 19:00-07:00,Sat-Sun`. */
  hours: z
    .string()
    .superRefine((hours, context) => {
      const problem = hoursProblem(hours);
      if (problem !== null) context.addIssue({ code: 'custom', message: `${problem}; write hours like "${HOURS_EXAMPLE}"` });
    })
    .optional(),
  /** `forbid`: a job with `constraints.owner: any` yields to the machine's user like every other job, and no model is loaded then. */
  ownerAny: z.enum(['allow', 'forbid']).optional(),
  /** `forbid`: nobody may run commands in the sandboxes of its shards. */
  exec: z.enum(['allow', 'forbid']).optional(),
  /** `on`: on mains power the machine does not sleep during its hours, even without work. Anyone's `off` overrides that. */
  stayAwake: z.enum(['on', 'off']).optional(),
});
export type MachineLimits = z.infer<typeof MachineLimits>;

const { shape } = MachineLimits;

/** A change of limits. Omitted ones stay unchanged, and null removes one. */
export const LimitsChange = z.strictObject({
  cores: shape.cores.nullish(),
  memoryMiB: shape.memoryMiB.nullish(),
  suspendedMemoryMiB: shape.suspendedMemoryMiB.nullish(),
  paging: shape.paging.nullish(),
  diskMiB: shape.diskMiB.nullish(),
  bandwidthMbit: shape.bandwidthMbit.nullish(),
  metered: shape.metered.nullish(),
  modelsInUse: shape.modelsInUse.nullish(),
  hours: shape.hours.nullish(),
  ownerAny: shape.ownerAny.nullish(),
  exec: shape.exec.nullish(),
  stayAwake: shape.stayAwake.nullish(),
});
export type LimitsChange = z.infer<typeof LimitsChange>;

export function limitsAfter(before: MachineLimits, change: LimitsChange): MachineLimits {
  const given = Object.entries(change).filter(([, value]) => value !== undefined);
  return Object.fromEntries(Object.entries({ ...before, ...Object.fromEntries(given) }).filter(([, value]) => value !== null));
}

/** The limits of the machine's user; with `pool`, those of that pool's policy; with `admin`, those in a system package's configuration. */
export const LimitSet = z.object({ ...MachineLimits.shape, pool: Label.optional(), admin: z.literal(true).optional() });
export type LimitSet = z.infer<typeof LimitSet>;

/** All limits of one machine. Each of them applies. */
export const LimitSets = z.array(LimitSet).max(MAX_POOLS + 2);

/** The strictest value of each quantity; Infinity where nobody has set one. */
export interface Ceilings {
  readonly cores: number;
  readonly memoryMiB: number;
  readonly diskMiB: number;
}

const NO_CEILINGS: Ceilings = { cores: Infinity, memoryMiB: Infinity, diskMiB: Infinity };

export function ceilingsOf(sets: readonly MachineLimits[] | undefined): Ceilings {
  if (sets === undefined) return NO_CEILINGS;
  const least = (name: keyof Ceilings): number => Math.min(...sets.map((set) => set[name] ?? Infinity));
  return { cores: least('cores'), memoryMiB: least('memoryMiB'), diskMiB: least('diskMiB') };
}

/** In bytes per second; Infinity if nobody has set a limit. */
export function bandwidthOf(sets: readonly MachineLimits[] = []): number {
  return (Math.min(...sets.map(({ bandwidthMbit = Infinity }) => bandwidthMbit)) * 1e6) / 8;
}

export function forbidsOwnerAny(sets: readonly MachineLimits[] | undefined): boolean {
  return sets?.some(({ ownerAny }) => ownerAny === 'forbid') === true;
}

export function forbidsExec(sets: readonly MachineLimits[] | undefined): boolean {
  return sets?.some(({ exec }) => exec === 'forbid') === true;
}

export function limitsNothing(limits: MachineLimits): boolean {
  return limitWords(limits).length === 0;
}

export function mibWords(mib: number): string {
  return mib < 1024 ? `${mib} MiB` : `${Number((mib / 1024).toFixed(1))} GiB`;
}

/** Completes "the limits of". */
export function whoseLimits({ pool, admin }: LimitSet): string {
  return pool === undefined ? (admin === true ? 'its admin' : 'its user') : `pool ${pool}`;
}

/** One phrase for each limit. */
export function limitWords(limits: MachineLimits): string[] {
  const { cores, memoryMiB, suspendedMemoryMiB: kept, paging, diskMiB, hours } = limits;
  const { ownerAny, exec, stayAwake, modelsInUse, bandwidthMbit, metered } = limits;
  return [
    ...(cores === undefined ? [] : [cores === 1 ? '1 core' : `${cores} cores`]),
    ...(memoryMiB === undefined ? [] : [`${mibWords(memoryMiB)} of memory`]),
    ...(kept === undefined ? [] : [`${kept === 0 ? 'no' : `${mibWords(kept)} of`} memory for suspended work`]),
    ...(paging === 'forbid' ? ['no paging of suspended work'] : []),
    ...(diskMiB === undefined ? [] : [`${mibWords(diskMiB)} of disk`]),
    ...(hours === undefined ? [] : [`hours ${describeHours(hours)}`]),
    ...(ownerAny === 'forbid' ? ['no jobs while in use (owner: any is forbidden)'] : []),
    ...(modelsInUse === 'forbid' ? ['no models while in use or on battery'] : []),
    ...(bandwidthMbit === undefined ? [] : [`${bandwidthMbit} Mbit/s`]),
    ...(metered === undefined ? [] : [metered === 'allow' ? 'metered networks are allowed' : 'no work on metered networks']),
    ...(exec === 'forbid' ? ['no exec in its shards'] : []),
    ...(stayAwake === undefined ? [] : [stayAwake === 'on' ? 'stays awake during its hours' : 'may sleep when it has no work']),
  ];
}
