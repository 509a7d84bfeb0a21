import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import { z } from 'zod';

import { engineFiles, type EngineName, isEngineInstalled } from '#agent/engines/engines.ts';
import { cxxRuntime } from '#agent/engines/system-needs.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';
import { ifPossible, messageOf } from '#runtime/errors.ts';

import type { EngineTrial, PlanOptions, SeenGpus, TimedOut, Unused } from '../gpu-plan.ts';
import { hostEnvironment } from '../host-environment.ts';
import { isInstalled, isPublished } from './gpu-packages.ts';
import { engineEnvironment, engineFlags } from './installed-engine.ts';

const LOADER = fileURLToPath(new URL('./load-engine.main.ts', import.meta.url));
/** The start of an agent waits this long for an engine. */
const AT_START: Limit = { timeout: 30_000 };
/** A first load can take minutes, because Metal and CUDA compile their kernels. */
const FIRST_LOAD: Limit = { timeout: 300_000 };

interface Limit {
  /** In milliseconds. */
  readonly timeout: number;
  readonly signal?: AbortSignal | undefined;
}

/** Variables that select GPUs. */
type Variables = Readonly<Record<string, string>>;

const Answer = z.union([
  z.object({
    gpu: z.union([z.string(), z.literal(false)]),
    names: z.array(z.string()),
    memoryBytes: z.number(),
    freeBytes: z.number(),
    integrated: z.boolean(),
    failure: z.string().optional(),
  }),
  z.object({ gpu: z.null(), reason: z.string(), killed: z.boolean().optional() }),
]);

/**
 * Loads the built-in engine and reports its backend and GPUs. This runs in a child process, because an incompatible native library may
 * crash it.
 * @param engine undefined selects the best installed backend
 */
export async function loadEngine(engine?: ModelEngine, visible?: Variables, limit = AT_START): Promise<z.infer<typeof Answer>> {
  const args = [...engineFlags(), LOADER, ...(engine === undefined ? [] : [engine])];
  const ended = await runTrial(process.execPath, args, engineEnvironment(hostEnvironment(process.env, visible)), limit);
  try {
    // The native library may have written other output too.
    return Answer.parse({
      ...JSON.parse(/\{"gpu".*/.exec(ended.stdout)?.[0] ?? ''),
      failure: ended.failed ? kernelFailureIn(ended) : undefined,
    });
  } catch {
    const cause = ended.killed ? `took longer than ${limit.timeout / 1_000} s` : ['failed', errorIn(ended.stderr) ?? []].flat().join(': ');
    return { gpu: null, reason: `its process ${cause}`, killed: ended.killed };
  }
}

interface Ended {
  readonly stdout: string;
  readonly stderr: string;
  readonly failed: boolean;
  /** It has reached its time limit. */
  readonly killed: boolean;
}

async function runTrial(program: string, args: readonly string[], env: Variables, limit: Limit): Promise<Ended> {
  try {
    return { ...(await promisify(execFile)(program, args, { ...limit, env, windowsHide: true })), failed: false, killed: false };
  } catch (error) {
    limit.signal?.throwIfAborted();
    const { stdout = '', stderr = '', killed = false } = error as Partial<Ended>;
    return { stdout, stderr, failed: true, killed };
  }
}

function timedOut(engine: ModelEngine, { timeout }: Limit): TimedOut {
  return { reason: `the engine for ${engine} did not load within ${timeout / 1_000} s`, timedOut: true };
}

const errorIn = (stderr: string): string | undefined => /(?<=error: |what\(\): +)\S.{0,200}/i.exec(stderr)?.[0];

/** Undefined if the GPU was only full or busy, which says nothing about later loads. */
function kernelFailureIn({ stderr, killed }: Ended): string | undefined {
  if (killed || /out of memory|OutOfDeviceMemory|busy or unavailable/.test(stderr)) return undefined;
  return errorIn(stderr) ?? 'a test kernel crashed';
}

/** The compute capabilities for which the CUDA 13 build has machine code. Others get PTX, which only driver 590 can compile. */
const COMPILED_FOR = [8.6, 8.9, 12, 12.1];

/** CUDA 12.4 needs driver 550. CUDA 13 needs driver 580, and has dropped the GPUs before Turing. */
function cudaRuntimeFor(gpus: readonly FoundGpu[]): EngineName | undefined {
  const cards = gpus.filter(({ backend }) => backend === 'cuda');
  const driver = Number.parseInt(cards[0]?.driver ?? '', 10);
  if (driver < 550) return undefined;
  const runsCuda13 = ({ computeCapability = 0 }: FoundGpu): boolean =>
    computeCapability >= 7.5 && driver >= (COMPILED_FOR.includes(computeCapability) ? 580 : 590);
  return cards.every(runsCuda13) ? 'cuda-13' : 'cuda-12';
}

/**
 * node-llama-cpp takes its CUDA 12 build only if the CUDA 13 build does not load, and has no option for that. An empty library in the first
 * folder of the search path keeps it from loading with the machine's toolkit.
 */
function hideCuda13(): void {
  const name = process.platform === 'win32' ? 'cublas64_13.dll' : 'libcublas.so.13';
  ifPossible(() => writeFileSync(path.join(engineFiles('cuda-12'), name), ''));
}

const hasPassed = (trial: EngineTrial): boolean => 'names' in trial && trial.failure === undefined;

/** Tries the built-in engine, and installs what it lacks. Without `install`, it reports that as `missing`, and defers a slow load. */
export function installingTrial(
  gpus: readonly FoundGpu[],
  install?: (name: EngineName) => Promise<void>,
  { tryEngine = tryOwnEngine, has = isEngineInstalled } = {},
  signal?: AbortSignal,
): PlanOptions['tryEngine'] {
  const limit = { ...(install === undefined ? AT_START : FIRST_LOAD), signal };
  return async (engine, visible) => {
    let trial = await tryEngine(engine, visible, limit);
    if ('timedOut' in trial) return { ...trial, isDeferred: install === undefined };
    if (hasPassed(trial) || visible !== undefined) return trial;
    if (!isPublished(engine)) return { reason: `there is no ${engine} engine for ${process.platform}-${process.arch}` };
    const runtime = engine === 'cuda' ? cudaRuntimeFor(gpus) : [];
    if (runtime === undefined) return { reason: 'the cuda engine needs NVIDIA’s driver 550 or newer' };
    for (const name of ['cpu' as const, cxxRuntime(), engine === 'metal' ? [] : engine, runtime].flat()) {
      // The machine may have a CUDA runtime of its own.
      if (has(name) || hasPassed(trial) || 'timedOut' in trial) continue;
      if (install === undefined) return { missing: name };
      const failure = await install(name).catch(messageOf);
      if (typeof failure === 'string') return 'names' in trial ? trial : { reason: failure };
      trial = await tryEngine(engine, visible, limit);
    }
    if (runtime !== 'cuda-12' || !('names' in trial) || hasPassed(trial)) return trial;
    hideCuda13();
    return tryEngine(engine, visible, limit);
  };
}

export async function tryOwnEngine(engine: ModelEngine, visible?: Variables, limit = FIRST_LOAD): Promise<EngineTrial> {
  if (!isInstalled(engine) || !isEngineInstalled('cpu'))
    return { reason: `the engine for ${engine} is not installed`, fix: 'run `corpgrid engines install`' };
  const loaded = await loadEngine(engine, visible, limit);
  if (!('names' in loaded)) return loaded.killed === true ? timedOut(engine, limit) : notLoaded(engine, loaded.reason);
  return loaded.names.length > 0 ? loaded : notLoaded(engine, 'it sees no GPU');
}

function notLoaded(engine: ModelEngine, reason: string): Unused {
  const fix = {
    cuda: 'NVIDIA’s driver, and the CUDA runtime 12.4+ or 13.1+',
    vulkan: 'a driver with Vulkan and its loader (libvulkan1)',
    metal: 'macOS on Apple silicon',
  }[engine];
  return { reason: `the engine for ${engine} does not load here: ${reason}`, fix: `it needs ${fix}` };
}

/** Lists the GPUs that a llama-server sees, for an agent that uses it instead of the built-in engine. */
export async function tryLlamaServer(
  program: string,
  engine: ModelEngine,
  visible?: Variables,
  signal?: AbortSignal,
): Promise<EngineTrial> {
  const limit = { ...FIRST_LOAD, signal };
  const { stdout, stderr, failed, killed } = await runTrial(program, ['--list-devices'], hostEnvironment(process.env, visible), limit);
  if (killed) return timedOut(engine, FIRST_LOAD);
  const seen = parseLlamaDevices(`${stdout}\n${stderr}`, engine);
  return !failed && seen.names.length > 0 ? seen : { reason: `${program} was built without ${engine}, or sees no GPU` };
}

const DEVICE_NAMES: Readonly<Record<ModelEngine, string>> = { cuda: 'CUDA', vulkan: 'Vulkan', metal: 'Metal|MTL' };

/** Reads lines like `  CUDA0: NVIDIA L4 (22478 MiB, 22311 MiB free)`. Some builds also log `| uma: 1 |` for an integrated Vulkan device. */
export function parseLlamaDevices(text: string, engine: ModelEngine): SeenGpus {
  const devices = [...text.matchAll(new RegExp(`^ +(?:${DEVICE_NAMES[engine]})\\d*: (.+) \\((\\d+) MiB, (\\d+) MiB free\\)$`, 'gm'))];
  const kinds = engine === 'vulkan' ? [...text.matchAll(/\| uma: ([01]) \|/g)] : [];
  return {
    names: devices.map(([, name = '']) => name),
    memoryBytes: devices.reduce((sum, [, , mib]) => sum + Number(mib) * 1024 ** 2, 0),
    freeBytes: devices.reduce((sum, [, , , mib]) => sum + Number(mib) * 1024 ** 2, 0),
    integrated: kinds.length === 0 ? undefined : kinds.every(([, uma]) => uma === '1'),
  };
}
