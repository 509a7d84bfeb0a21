import { z } from 'zod';

import { MAX_JOB_POOLS, PoolName } from '../pools/pool-names.ts';
import { DeviceId, Label } from '../primitives.ts';

/**
 * A job's requirements on the machines that run its shards. All are optional: a job without any runs on every idle machine on mains power.
 */

export const JobKind = z.enum(['wasm', 'process', 'kernel', 'inference']);
export type JobKind = z.infer<typeof JobKind>;

/** The job kinds: a WebAssembly module, a native program in the operating system's sandbox, or a GPU kernel. */
export type RunnableKind = Exclude<JobKind, 'inference'>;
export const RUNNABLE_KINDS: readonly RunnableKind[] = JobKind.exclude(['inference']).options;
export const RunnableKind = JobKind.transform((kind, context): RunnableKind => {
  if (kind !== 'inference') return kind;
  const message = 'prompts do not run as job shards: submit them with `corpgrid batches run FILE` or POST /v1/batches';
  context.issues.push({ code: 'custom', input: kind, message });
  return z.NEVER;
});

export const GpuBackend = z.enum(['cuda', 'metal', 'vulkan', 'opencl', 'webgpu']);
export type GpuBackend = z.infer<typeof GpuBackend>;

/** The GPU backends that can run models. */
export const ModelEngine = GpuBackend.extract(['cuda', 'vulkan', 'metal']);
export type ModelEngine = z.infer<typeof ModelEngine>;

/** How well a machine confines a job's code, according to its self-test; weakest first. */
export const SANDBOX_GRADES = ['weak', 'limited', 'strong'] as const;
export const SandboxGrade = z.enum(SANDBOX_GRADES);
export type SandboxGrade = z.infer<typeof SandboxGrade>;

export const MAX_RESOURCE_COUNT = 1_000_000;
const RESOURCE_NAME = 'expected a name of up to 40 letters, digits, _ and -, such as matlab';
export const ResourceName = z.string().regex(/^[A-Za-z0-9][\w-]{0,39}$/, RESOURCE_NAME);

const GPU_TYPE = 'expected a part of a GPU’s vendor or name, such as nvidia or A100, or the word integrated';

/** The resources of one attempt, which are reserved on its device while it runs. */
export const Resources = z.strictObject({
  /** Processor cores; fractions are allowed. */
  cores: z.number().gt(0, 'expected more than 0 cores').max(4096).optional(),
  /** At least the memory that `limits` allows the module. */
  memoryMiB: z.number().int().min(1).max(16_777_216).optional(),
  diskMiB: z.number().int().min(0).max(1_073_741_824).optional(),
  gpu: z
    .strictObject({
      count: z.number().int().min(1).max(64).default(1),
      /** The memory needed on each GPU. Default: the whole GPU. */
      vramMiB: z.number().int().min(1).max(16_777_216).optional(),
      backend: GpuBackend.optional(),
      /** The least nominal size of each GPU. */
      minMemoryMiB: z.number().int().min(1).max(16_777_216).optional(),
      type: z
        .string()
        .regex(/^[A-Za-z0-9][\w ()./:[\]-]{0,99}$/, GPU_TYPE)
        .optional(),
    })
    .optional(),
  sandbox: SandboxGrade.optional(),
  /** The amounts of the grid's counted resources, such as licences. Agents do not get them. */
  uses: z
    .record(ResourceName, z.number().int().min(1).max(MAX_RESOURCE_COUNT), {
      error: ({ code }) => (code === 'invalid_key' ? RESOURCE_NAME : 'expected names with amounts, such as { matlab: 1 }'),
    })
    .optional(),
});
export type Resources = z.infer<typeof Resources>;

export function usesCountedResources({ resources }: { readonly resources?: Resources | undefined }): boolean {
  return Object.keys(resources?.uses ?? {}).length > 0;
}

/** What an attempt reserves. The default is one core. The memory is at least the job's memory limit, because its module may grow to that. */
export function reservationOf(spec: { readonly resources?: Resources | undefined; readonly limits: { readonly memoryMiB: number } }): {
  readonly cores: number;
  readonly memoryMiB: number;
} {
  return { cores: spec.resources?.cores ?? 1, memoryMiB: Math.max(spec.resources?.memoryMiB ?? 0, spec.limits.memoryMiB) };
}

export const SYSTEMS = ['linux', 'darwin', 'win32'] as const;
export type System = (typeof SYSTEMS)[number];
const ALIASES: Readonly<Record<string, readonly System[]>> = { macos: ['darwin'], windows: ['win32'], any: SYSTEMS };
const SystemName = z.enum([...SYSTEMS, 'macos', 'windows', 'any']);

export function systemName(system: string): string {
  return { linux: 'Linux', darwin: 'macOS', win32: 'Windows' }[system] ?? system;
}

/** Operating systems as users name them, which become a list of Node's names. */
export const Systems = z
  .union([SystemName, z.array(SystemName).min(1).max(6)], { error: 'expected linux, windows, macos or any, or a list of them' })
  .transform((names) => [...new Set([names].flat().flatMap((name): readonly string[] => ALIASES[name] ?? [name]))])
  .pipe(z.array(z.enum(SYSTEMS)));

/** Restrictions on the machines that may run a job's shards, in addition to its resources. */
export const Constraints = z.strictObject({
  os: Systems.optional(),
  arch: z
    .array(z.enum(['x64', 'arm64']))
    .min(1)
    .max(2)
    .optional(),
  /** `mains` by default, because jobs drain batteries. */
  power: z.enum(['mains', 'any']).default('mains'),
  /** `away` by default: the machine's user has priority. */
  owner: z.enum(['away', 'any']).default('away'),
  /** Degrees Celsius of the hottest sensor; machines without a sensor pass. */
  maxCelsius: z.number().min(20).max(150).default(90),
  /** Use only machines in these pools. Unlike a site, which a machine names itself, a pool is assigned by an admin. */
  pools: z.array(PoolName).min(1).max(MAX_JOB_POOLS).optional(),
  /** Use only machines that an admin has marked as trusted. */
  trusted: z.boolean().optional(),
  /** Use only machines at these sites. */
  sites: z.array(Label).min(1).max(100).optional(),
  /** Prefer machines of these sites, such as those near the data; use others when they are full. */
  nearSites: z.array(Label).min(1).max(100).optional(),
  /** Never use these machines. */
  excludeDevices: z.array(DeviceId).min(1).max(10_000).optional(),
  /** Run the attempts of one shard at different sites. */
  spread: z.enum(['site']).optional(),
  /** The votes of a quorum come from devices of different owners. An enrolment token without an owner is an owner of its own. */
  distinctOwners: z.boolean().optional(),
});
export type Constraints = z.infer<typeof Constraints>;
