import { z } from 'zod';

import { SavedUse } from '../inference/saved-states.ts';
import { Label } from '../primitives.ts';
import { forbidsOwnerAny } from './machine-limits.ts';
import { ShownVitals } from './shown-facts.ts';
import { MAX_OFFERED_MODELS, UpstreamReport } from './upstream-report.ts';
import { WakeInfo } from './wake.ts';

/** The machine's owner has paused it: until this time (ms since 1970), or until the owner resumes it (null). */
export const Pause = z.object({ until: z.number().int().nonnegative().nullable() });
export type Pause = z.infer<typeof Pause>;

export const MAX_REPORTED_ENVIRONMENTS = 64;
export const MAX_REPORTED_SAVED = 256;

/** A machine's telemetry, as its agent last read it. An unknown reading is reported as unknown, never as 0 or as healthy. */
export const Vitals = ShownVitals.extend({
  /** A machine without any battery is on mains. One whose power state cannot be read is not: it is `unknown`. */
  power: z.enum(['mains', 'battery', 'unknown']),
  /** The system marks the machine's link as metered. */
  metered: z.literal(true).optional(),
  /** `unwatched`: the machine has no user, so its agent does not check for one. `unknown` counts as present. */
  owner: z.enum(['away', 'present', 'unwatched', 'unknown']),
  /** The hottest sensor; null if none can be read. Above 84 °C only sustained heat counts, rescaled so that the chip's limit is 98. */
  celsius: z.number().min(-100).max(500).nullable(),
  /** The hottest sensor's present reading, for display; absent if it equals `celsius`. */
  measuredCelsius: z.number().min(-100).max(500).optional(),
  /** Free bytes where attempts write; null when unknown. */
  diskFreeBytes: z.number().int().nonnegative().nullable(),
  /** What the files of jobs may take there if the caches are emptied. Absent if unknown. */
  diskRoomBytes: z.number().int().nonnegative().optional(),
  /** The memory in use on each GPU by all programs, in the order of `capabilities.gpus`; null where unknown. */
  gpuUsedBytes: z.array(z.number().int().nonnegative().nullable()).max(64),
  /** The temperature of each GPU in degrees Celsius, in the same order. */
  gpuCelsius: z.array(z.number().min(-100).max(500).nullable()).max(64).optional(),
  /** The power draw of each GPU in watts, in the same order; absent if none reports it. */
  gpuWatts: z.array(z.number().nonnegative().nullable()).max(64).optional(),
  /** Replaces `unused` of each GPU once a model has tried to install its engine; null for a GPU that runs models. */
  gpuUnused: z.array(z.string().max(500).nullable()).max(64).optional(),
  /** Absent unless paused. During a pause `owner` is `present`. */
  paused: Pause.optional(),
  /** The cause of `paused` is not a command of the user, but the hours in `limits`. */
  outsideHours: z.literal(true).optional(),
  /** The pause also delays the download of an update. */
  updateWaits: z.literal(true).optional(),
  /** Within its hours: the next period outside them, in ms since 1970. */
  closes: z.object({ at: z.number().nonnegative(), until: z.number().nonnegative() }).optional(),
  /** The agent has delivered everything, and ends now. */
  isDone: z.literal(true).optional(),
  /** The fence numbers of the suspended attempts, and of delayed uploads of results. */
  suspended: z.array(z.number().int().nonnegative()).max(8192).optional(),
  /** The attempts that are suspended on the order `displace`. */
  displaced: z.array(z.number().int().nonnegative()).max(8192).optional(),
  /** The attempts of idle sessions, whose slots and cores other work may use. */
  lending: z.array(z.number().int().nonnegative()).max(8192).optional(),
  /** Reported by servers and by machines with `wake: on`, unless someone has set `off`. */
  wake: WakeInfo.optional(),
  /** The loaded models that save conversations which have lost their sequences. Absent if there are none. */
  savedStates: z
    .array(SavedUse.extend({ model: Label }))
    .max(MAX_REPORTED_SAVED)
    .optional(),
  /** Replaces the upstreams' models in `capabilities.models`. Absent if there have been none. */
  upstreams: z.array(UpstreamReport).max(MAX_OFFERED_MODELS).optional(),
  /** The cache keys of the environments that the machine used last; absent if it has none. */
  environments: z.array(z.string().max(32)).max(MAX_REPORTED_ENVIRONMENTS).optional(),
});
export type Vitals = z.infer<typeof Vitals>;

/** The vitals of a machine that reports none. Placement gives it no work that requires mains power. */
export const UNKNOWN_VITALS: Vitals = { power: 'unknown', owner: 'unwatched', celsius: null, diskFreeBytes: null, gpuUsedBytes: [] };

/** At this temperature a machine is about to throttle. */
export const HOT_CELSIUS = 95;
/** A machine that resumes above this temperature overheats again within seconds. */
export const COOLED_CELSIUS = 85;

/** A condition that a job may choose to keep running through. */
export const Disturbance = z.enum(['owner', 'battery']);
export type Disturbance = z.infer<typeof Disturbance>;

/** Whether work must yield, because of a pause, the machine's user or its battery. Unknown readings do not count. */
export function isWantedBack({ power, worksOnBattery, owner, paused, limits }: Vitals, through: readonly Disturbance[] = []): boolean {
  if (paused !== undefined || (power === 'battery' && worksOnBattery !== true && !through.includes('battery'))) return true;
  return owner === 'present' && (!through.includes('owner') || forbidsOwnerAny(limits));
}

/** Whether a metered link bars new work: nobody allows it, or somebody forbids it. The coordinator's own agent does not use the link. */
export function isMeteredOut({ metered, worksOnBattery, limits }: Vitals): boolean {
  if (metered !== true || worksOnBattery === true) return false;
  const choices = new Set(limits?.map((set) => set.metered));
  return choices.has('forbid') || !choices.has('allow');
}

/** Whether the machine is too hot to work. Once it is, it has to cool down by some degrees first. */
export function isTooHot({ celsius }: Vitals, wasTooHot: boolean): boolean {
  return celsius !== null && celsius >= (wasTooHot ? COOLED_CELSIUS : HOT_CELSIUS);
}

/** With less free space an attempt cannot be relied on to store its module, its output and its vote. */
const MIN_FREE_DISK_BYTES = 16 * 1024 ** 2;

/** Whether the disk of the agent's state folder is too full for jobs. An unknown reading is not. */
export function isDiskFull({ diskFreeBytes }: Vitals): boolean {
  return diskFreeBytes !== null && diskFreeBytes < MIN_FREE_DISK_BYTES;
}
