import { z } from 'zod';

import { JobId } from '../primitives.ts';

const BUSY = ['slow', 'reserved', 'emptying', 'slots', 'cores', 'memory', 'limitReached', 'disk', 'vram', 'models'] as const;

/** Why a device may not run a shard now. The first reason that applies is reported, in the order of placement's checks. */
export const DEVICE_REASONS = [
  'absent',
  'revoked',
  'pool',
  'draining',
  'paused',
  'hours',
  'suspended',
  'kind',
  'builder',
  'agentVersion',
  'os',
  'arch',
  'environment',
  'access',
  'hosts',
  'mount',
  'secrets',
  'untrusted',
  'site',
  'excluded',
  'sandbox',
  'exec',
  'driver',
  'backend',
  'coresTotal',
  'memoryTotal',
  'vramTotal',
  'coresLimit',
  'memoryLimit',
  'diskLimit',
  'power',
  'owner',
  'ownerAny',
  'metered',
  'temperature',
  'diskFull',
  'quarantine',
  'backoff',
  'barred',
  'failed',
  'core',
  'class',
  'spread',
  'sameOwner',
  'sameSource',
  'lifetime',
  ...BUSY,
] as const;
export const DeviceReason = z.enum(DEVICE_REASONS);
export type DeviceReason = z.infer<typeof DeviceReason>;

/** The device could run the shard, but has no free capacity for it. */
export const BUSY_REASONS: ReadonlySet<DeviceReason> = new Set(BUSY);

/** The reasons as text for users; each continues "N devices". */
export const REASON_TEXT: Readonly<Record<DeviceReason, string>> = {
  absent: 'not connected',
  revoked: 'revoked',
  pool: 'are outside the job’s device pools',
  draining: 'are draining and accept no new work',
  paused: 'were paused by their owner',
  hours: 'are outside the hours that their user or their pool has set',
  suspended: 'lost their connection a moment ago',
  kind: 'cannot run this kind of job',
  builder: 'are not builders of environments (an admin adds one with `corpgrid builders add DEVICE`)',
  agentVersion: 'are outdated',
  os: 'have another operating system',
  arch: 'have another processor architecture',
  environment: 'cannot mount the job’s environment: run `corpgrid doctor` there',
  access: 'cannot give jobs a network, shared folders or secrets, which needs Linux',
  hosts: 'do not allow the job’s hosts: their owner can add them with `corpgrid agent --allow-host`',
  mount: 'do not share the job’s folders with its tenant: their owner can with `corpgrid agent --share`',
  secrets: 'are not trusted, as a job with secrets requires: an admin can trust one with `corpgrid devices set DEVICE --trusted on`',
  untrusted: 'are not trusted, as constraints.trusted requires: an admin can trust one with `corpgrid devices set DEVICE --trusted on`',
  site: 'are at another site',
  excluded: 'are excluded by the job',
  sandbox: 'have a weaker sandbox than the job asks for',
  exec: 'cannot be entered: a session needs the full Linux sandbox, and a user and a pool that allow `corpgrid exec`',
  driver: 'have an NVIDIA driver that is too old for the CUDA packages of the job’s environment',
  backend: 'have too few GPUs of the kind that the job needs',
  coresTotal: 'have too few cores',
  memoryTotal: 'have too little memory',
  vramTotal: 'have too little GPU memory',
  coresLimit: 'are limited to fewer cores than the job needs, by their user or their pool',
  memoryLimit: 'are limited to less memory than the job needs, by their user or their pool',
  diskLimit: 'are limited to less disk space than the job needs, by their user or their pool',
  power: 'are not known to be on mains power: `--power any` allows battery (in Python, `power="any"`; elsewhere, `constraints.power`)',
  owner: 'are in use by their owner',
  ownerAny: 'are in use, and their user or their pool forbids `constraints.owner: any`',
  metered: 'are on a metered network: their user can permit work with `corpgrid agent set --metered allow`',
  temperature: 'are too hot',
  diskFull: 'report “disk full” or “cannot write” for their state folder, which the agent’s log names',
  quarantine: 'are in quarantine for wrong results',
  backoff: 'are in backoff after failing this job, or several jobs with its module',
  barred: 'are running this shard, have voted on it, or are grouped with a device that has',
  failed: 'are in backoff after failing this shard',
  core: 'are not trusted, and a trusted device must decide',
  class: 'are in a different class than the devices that voted, or their class is too small for a quorum',
  spread: 'are at a site that is already running this shard',
  sameOwner: 'have the same owner as a device that works or has voted on it (constraints.distinctOwners)',
  sameSource: 'are temporary, and each source of temporary devices casts one vote, so the quorum needs a device of another source',
  lifetime: 'have too little time left for a shard: start agents with a longer --lifetime, or let the job save checkpoints',
  slow: 'are so slow for this job that its other machines will finish its last shards sooner',
  reserved: 'are reserved for a larger waiting job',
  emptying: 'accept no other work until this job fits on them',
  slots: 'have no free slot',
  cores: 'have too few free cores',
  memory: 'have too little free memory',
  limitReached: 'have reached the limit of cores, memory or disk that their user or their pool has set',
  disk: 'have too little free disk',
  vram: 'have too little free GPU memory',
  models: 'keep their remaining memory for the grid’s models, which the job calls: a lower --memory lets more shards run',
};

/** What blocks a job's shards regardless of the devices. */
export const JobHold = z.enum([
  'none',
  'queued',
  'paused',
  'ended',
  'needs',
  'quota',
  'share',
  'merge',
  'retry',
  'disk',
  'parallel',
  'upload',
]);
export type JobHold = z.infer<typeof JobHold>;

/** What some devices lack for a job. `text` is a line that names the first of them, and says how to supply it. */
export const DeviceLack = z.strictObject({ reason: DeviceReason, devices: z.number().int(), text: z.string() });
export type DeviceLack = z.infer<typeof DeviceLack>;

/** Where a job stands while the suitable devices are busy. Its texts name no job or person of another tenant. */
export const QueuePlace = z.strictObject({
  /** From 1, among the waiting jobs that compete for the same devices. */
  place: z.number().int(),
  /** The waiting jobs that come first; absent in place 1. */
  ahead: z.string().optional(),
  /** The jobs that run on those devices. */
  holders: z.string(),
  /** The job's submitter already runs at least as many shards on those devices as the average person. */
  isBehindOwn: z.boolean(),
  /** When its next shard starts, or on what that depends. */
  start: z.string(),
  /** Why running work makes no room for it, with what helps. */
  obstacles: z.array(z.strictObject({ reason: z.string(), text: z.string() })),
});
export type QueuePlace = z.infer<typeof QueuePlace>;

export const WhyPending = z.strictObject({
  job: JobId,
  /** The shard that was asked about or, if all have started, one that needs another vote. Null means any shard that has not started. */
  shard: z.number().int().nullable(),
  /** The number of shards that wait for their first lease, or for their merge. */
  pending: z.number().int(),
  hold: JobHold,
  /** One sentence for users. */
  text: z.string(),
  /** The number of devices in the grid, and of those that could take a shard now. */
  devices: z.number().int(),
  eligible: z.number().int(),
  /** The other devices, by reason; most first. */
  reasons: z.array(z.strictObject({ reason: DeviceReason, devices: z.number().int(), text: z.string() })),
  /** Only if no enrolled device can take the job, or the build of its environment. */
  lacks: z.array(DeviceLack).optional(),
  queue: QueuePlace.optional(),
});
export type WhyPending = z.infer<typeof WhyPending>;

/** Why no shard of a running job runs, in the short form of lists. */
export const JobWait = z.strictObject({
  /** `unplaceable`: no enrolled device can take it, even when connected and idle. The job starts if such a device joins. */
  status: z.enum(['waiting', 'unplaceable']),
  /**
   * The unmet requirement, the most common reason of the suitable devices, or what holds the job itself. `none`: it is about to start.
   * `starting`: machines are being started for it.
   */
  reason: z.union([DeviceReason, JobHold, z.literal('starting')]),
  text: z.string(),
  /** The job of the same tenant that occupies most of the suitable devices. Jobs of other tenants are never named. */
  ahead: z.strictObject({ id: JobId, name: z.string() }).optional(),
  queue: QueuePlace.optional(),
  /** For an unplaceable job. Devices outside its pools are left out. */
  lacks: z.array(DeviceLack).optional(),
});
export type JobWait = z.infer<typeof JobWait>;

/**
 * Why running work makes no room for a job. `progress`: long attempts keep their memory or GPUs. `effects`: they have a network or secrets.
 * `callers`: the job is a model server, and attempts that may be waiting for it have its room.
 */
export type Obstacle = 'share' | 'priority' | 'progress' | 'effects' | 'session' | 'server' | 'callers' | 'pool';
