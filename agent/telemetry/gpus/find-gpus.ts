import { run } from '#agent/telemetry/run.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { isMissing } from '#runtime/os/missing-file.ts';

import { type FoundGpu, type GpuReading, UNREAD } from './found-gpu.ts';
import { addDriverToSearchPaths, findNvidiaGpus, NvidiaReadings } from './nvidia-smi.ts';
import { MAC_QUERY, parseMacDisplays, parseWindowsAdapters, WINDOWS_QUERY } from './other-systems.ts';
import { findPciGpus, readPciGpu } from './pci-gpus.ts';

export interface GpuSearch {
  readonly platform: NodeJS.Platform;
  /** The root of /sys; tests pass a fake tree. */
  readonly root?: string | undefined;
  /** A program that has not answered by then is killed. */
  readonly withinMs?: number;
}

export interface GpusFound {
  /** NVIDIA's first, and each vendor's in the order of their PCI addresses. */
  readonly gpus: readonly FoundGpu[];
  /** What could not be detected, and why. */
  readonly problems: readonly string[];
}

/** Without its persistence daemon NVIDIA's driver wakes each GPU first, which takes a second or two for each. */
const WITHIN_MS = 20_000;

/** Detects this machine's GPUs once, and may extend this process's search paths. It never throws: failures are returned as `problems`. */
export async function findGpus({ platform, root = '/', withinMs = WITHIN_MS }: GpuSearch): Promise<GpusFound> {
  const runQuery = ([program, ...args]: readonly [string, ...string[]]): Promise<string> => run(program, args, withinMs);
  const problems: string[] = [];
  const queryGpus = async (query: readonly [string, ...string[]], parse: (text: string) => FoundGpu[]): Promise<FoundGpu[]> => {
    try {
      return parse(await runQuery(query));
    } catch (error) {
      problems.push(`${query[0]} ${describeFailure(error, withinMs)}`);
      return [];
    }
  };
  if (platform === 'darwin') return { gpus: await queryGpus(MAC_QUERY, parseMacDisplays), problems };
  if (platform === 'linux') addDriverToSearchPaths(root);
  const [{ gpus: others, hasNvidia }, nvidia] = await Promise.all([
    platform === 'win32' ? queryGpus(WINDOWS_QUERY, parseWindowsAdapters).then((gpus) => ({ gpus, hasNvidia: false })) : findPciGpus(root),
    findNvidiaGpus((args) => runQuery(['nvidia-smi', ...args])).catch((error: unknown) => error),
  ]);
  if (Array.isArray(nvidia)) return { gpus: [...nvidia, ...others], problems };
  // A missing NVIDIA driver is a problem only if the machine has an NVIDIA GPU.
  if (!isMissing(nvidia)) problems.push(`nvidia-smi ${describeFailure(nvidia, withinMs)}`);
  else if (hasNvidia) problems.push('an NVIDIA GPU was found, but no nvidia-smi: install the NVIDIA driver');
  return { gpus: others, problems };
}

function describeFailure(error: unknown, withinMs: number): string {
  if (!(error instanceof Error)) return 'failed';
  if ('killed' in error && error.killed === true) return `did not answer within ${withinMs / 1_000} s`;
  if (isMissing(error)) return 'is not installed';
  // nvidia-smi prints its errors on standard output.
  const printed = ['stdout', 'stderr'].map((name) => String(Reflect.get(error, name) ?? '').trim()).find((text) => text !== '');
  return `failed: ${(printed ?? error.message).split('\n')[0]?.slice(0, 200)}`;
}

/** Reads the changing values of the detected GPUs. */
export interface GpuWatch {
  read(): Promise<readonly GpuReading[]>;
  stop(): void;
}

export function watchGpus(
  gpus: readonly FoundGpu[],
  { clock, root = '/' }: { readonly clock: Clock; readonly root?: string | undefined },
): GpuWatch {
  const nvidia = gpus.some((gpu) => gpu.backend === 'cuda') ? new NvidiaReadings(clock) : null;
  return {
    read: () =>
      Promise.all(
        gpus.map(async (gpu) => {
          if (gpu.backend === 'cuda') return nvidia?.of(gpu.uuid ?? '') ?? UNREAD;
          return gpu.pci === null ? UNREAD : readPciGpu(root, gpu.pci);
        }),
      ),
    stop: () => nvidia?.stop(),
  };
}
