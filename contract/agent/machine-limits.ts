import { z } from 'zod';

import { sizeText } from '../data/size-text.ts';
import { MAX_POOLS } from '../pools/pool-names.ts';
import { Label, MIB } from '../primitives.ts';
import { changeShape, NONE, ON_OFF, PERMISSION, type Setting, settingWords, storedShape } from '../setting.ts';
import { describeHours, HOURS_EXAMPLE, hoursProblem } from './hours.ts';

interface MachineSetting extends Setting {
  /** Describes a value for users. A value without a description limits nothing, and a set of only such values is not sent to agents. */
  readonly words: NonNullable<Setting['words']>;
  /** Sets the admin's limit in the configuration of a system package. */
  readonly variable: string;
}

const RATE_ERROR = 'expected Mbit/s from 0.1 to 1000000, such as 20';
const CORES_ERROR = 'expected a whole number of cores from 1 to 4096, such as 4';
const SIZE_ERROR = 'expected a whole number of MiB, such as 8192';
const MAX_MIB = 1024 ** 3;
export const OR_NONE = ', or none to remove the limit';
const mibFrom = (min: number) =>
  ({ kind: 'mib', schema: z.number(SIZE_ERROR).int(SIZE_ERROR).min(min, SIZE_ERROR).max(MAX_MIB, SIZE_ERROR), reset: NONE }) as const;

/** The settings that a machine's user, its admin and its pools can each give it. */
export const MACHINE_SETTINGS = {
  cores: {
    kind: 'cores',
    schema: z.number(CORES_ERROR).int(CORES_ERROR).min(1, CORES_ERROR).max(4096, CORES_ERROR),
    reset: NONE,
    flag: '--cores <n>',
    help: `cores for shards and models${OR_NONE}`,
    field: { label: 'Cores' },
    words: (cores: number) => (cores === 1 ? '1 core' : `${cores} cores`),
    variable: 'CORPGRID_LIMIT_CORES',
  },
  memoryMiB: {
    ...mibFrom(1),
    flag: '--memory <size>',
    help: `main memory for shards and models, such as 8G${OR_NONE}`,
    field: { label: 'Memory in GiB', hint: 'For shards and models together.' },
    words: (mib: number) => `${sizeText(mib * MIB)} of memory`,
    audit: 'memory in MiB',
    variable: 'CORPGRID_LIMIT_MEMORY',
  },
  suspendedMemoryMiB: {
    ...mibFrom(0),
    flag: '--suspended-memory <size>',
    help: `main memory that suspended shards may keep, such as 4G; 0 to keep no shard${OR_NONE}`,
    field: { label: 'Memory of suspended shards in GiB', hint: 'With 0, a shard leaves when the device’s user returns.' },
    words: (mib: number) => `${mib === 0 ? 'no' : `${sizeText(mib * MIB)} of`} memory for suspended work`,
    audit: 'suspended memory in MiB',
    variable: 'CORPGRID_LIMIT_SUSPENDED_MEMORY',
  },
  paging: {
    ...PERMISSION,
    flag: '--paging <choice>',
    help: 'allow or forbid moving the memory of suspended shards to swap',
    field: { label: 'Forbid moving suspended shards to swap' },
    words: { forbid: 'no paging of suspended work' },
    variable: 'CORPGRID_PAGING',
  },
  diskMiB: {
    ...mibFrom(1),
    flag: '--disk <size>',
    help: `disk space for the caches and the files of running shards, such as 20G${OR_NONE}`,
    field: { label: 'Disk in GiB', hint: 'For the caches and the files of running shards together.' },
    words: (mib: number) => `${sizeText(mib * MIB)} of disk`,
    audit: 'disk in MiB',
    variable: 'CORPGRID_LIMIT_DISK',
  },
  bandwidthMbit: {
    kind: 'mbit',
    schema: z.number(RATE_ERROR).min(0.1, RATE_ERROR).max(1e6, RATE_ERROR),
    reset: NONE,
    flag: '--bandwidth <rate>',
    help: `speed of the agent’s downloads, and of its uploads, such as 20Mbit or 2MB/s${OR_NONE}`,
    field: { label: 'Bandwidth in Mbit/s', hint: 'For each device’s downloads, and for its uploads.' },
    words: (mbit: number) => `${mbit} Mbit/s`,
    audit: 'bandwidth in Mbit/s',
    variable: 'CORPGRID_LIMIT_BANDWIDTH',
  },
  /** The machine takes work on a metered link only if one of its sets allows that, and none forbids it. */
  metered: {
    ...PERMISSION,
    reset: NONE,
    flag: '--metered <choice>',
    help: 'allow or forbid work on a metered network, or none; without an allow it is forbidden',
    field: { label: 'Work on metered networks' },
    options: { '': 'Only if the device’s user allows it', allow: 'Allow', forbid: 'Forbid' },
    words: { allow: 'metered networks are allowed', forbid: 'no work on metered networks' },
    variable: 'CORPGRID_METERED',
  },
  hours: {
    kind: 'hours',
    schema: z.string().superRefine((hours, context) => {
      const problem = hoursProblem(hours);
      if (problem !== null) context.addIssue({ code: 'custom', message: `${problem}; write hours like "${HOURS_EXAMPLE}"` });
    }),
    reset: NONE,
    flag: '--hours <hours>',
    help: `when to work, in the machine’s local time, such as '${HOURS_EXAMPLE}'${OR_NONE}`,
    field: { label: 'Hours', hint: `In each device’s local time, such as ${HOURS_EXAMPLE}.`, placeholder: 'always' },
    words: (hours: string) => `hours ${describeHours(hours)}`,
    variable: 'CORPGRID_LIMIT_HOURS',
  },
  /** The setting applies only on mains power. Anyone's `off` overrides an `on`. */
  stayAwake: {
    ...ON_OFF,
    flag: '--stay-awake <choice>',
    help: `on to prevent idle sleep during its hours even without work, off to forbid that${OR_NONE}`,
    field: { label: 'Keep devices awake at those times, even without work' },
    words: { on: 'stays awake during its hours', off: 'may sleep when it has no work' },
    variable: 'CORPGRID_STAY_AWAKE',
  },
  /** Only a pool's `on` lets the grid wake a machine. Anyone's `off` overrides it. */
  wake: {
    ...ON_OFF,
    flag: '--wake <choice>',
    help: `on to take part in wake-on-LAN, which wakes a machine only if its pool has set it; off to forbid that${OR_NONE}`,
    field: { label: 'Wake sleeping devices when work waits (wake-on-LAN)' },
    words: { on: 'wake-on-LAN', off: 'no wake-on-LAN' },
    variable: 'CORPGRID_WAKE',
  },
  ownerAny: {
    ...PERMISSION,
    flag: '--owner-any <choice>',
    help: 'allow or forbid jobs with `constraints.owner: any`, and the loading of models, while the machine is in use',
    field: { label: 'Forbid jobs while a device is in use (owner: any)' },
    words: { forbid: 'no jobs while in use (owner: any is forbidden)' },
    variable: 'CORPGRID_OWNER_ANY',
  },
  modelsInUse: {
    ...PERMISSION,
    flag: '--models-in-use <choice>',
    help: 'allow or forbid models while the machine is in use or on battery, even if no other can serve them',
    field: { label: 'Forbid models while a device is in use or on battery' },
    words: { forbid: 'no models while in use or on battery' },
    variable: 'CORPGRID_MODELS_IN_USE',
  },
  exec: {
    ...PERMISSION,
    flag: '--exec <choice>',
    help: 'allow or forbid `corpgrid exec` in the shards that the machine runs',
    field: { label: 'Forbid shells and commands in running shards (exec)' },
    words: { forbid: 'no exec in its shards' },
    variable: 'CORPGRID_EXEC',
  },
} satisfies Record<string, MachineSetting>;

/** What the grid may take of a machine, for shards and models together. An absent field sets no limit. */
export const MachineLimits = z.object(storedShape(MACHINE_SETTINGS));
export type MachineLimits = z.infer<typeof MachineLimits>;

/** A change of limits. Omitted ones stay unchanged, and null removes one. */
export const LimitsChange = z.strictObject(changeShape(MACHINE_SETTINGS));
export type LimitsChange = z.infer<typeof LimitsChange>;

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

/** Completes "the limits of". */
export function whoseLimits({ pool, admin }: LimitSet): string {
  return pool === undefined ? (admin === true ? 'its admin' : 'its user') : `pool ${pool}`;
}

/** One phrase for each limit. */
export function limitWords(limits: MachineLimits): string[] {
  return settingWords(MACHINE_SETTINGS, limits).map(([, words]) => words);
}
