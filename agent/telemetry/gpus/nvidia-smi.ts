import { existsSync } from 'node:fs';
import path from 'node:path';

import { RunningProgram } from '#agent/telemetry/running-program.ts';
import type { Clock } from '#runtime/actor/host.ts';

import { type FoundGpu, type GpuReading, MIB, UNREAD } from './found-gpu.ts';

/** `nvidia-smi` comes with the driver, on Linux and Windows alike. One line for each GPU, in the order of their PCI addresses. */

const FIELDS = [
  'uuid',
  'pci.bus_id',
  'name',
  'driver_version',
  'memory.total',
  'memory.used',
  'temperature.gpu',
  'mig.mode.current',
  'power.draw',
  'memory.free',
];
const NVIDIA_QUERY: readonly string[] = [`--query-gpu=${FIELDS.join(',')}`, '--format=csv,noheader,nounits'];

/** Where GKE and WSL put the driver. WSL registers its libraries with the loader. */
const DRIVER_FOLDERS = [{ PATH: 'usr/local/nvidia/bin', LD_LIBRARY_PATH: 'usr/local/nvidia/lib64' }, { PATH: 'usr/lib/wsl/lib' }];

/** Appends such a driver to the search paths of this process, from which nvidia-smi, the engines and the sandboxes get theirs. */
export function addDriverToSearchPaths(root: string): void {
  const folders = DRIVER_FOLDERS.find(({ PATH }) => existsSync(path.join(root, PATH, 'nvidia-smi')));
  for (const [name, folder] of Object.entries<string>(folders ?? {})) {
    const listed = process.env[name]?.split(':').filter(Boolean) ?? [];
    process.env[name] = [...new Set([...listed, path.join(root, folder)])].join(':');
  }
}

/** Parses one line; null for a line that describes no GPU, such as an error. */
export function parseNvidiaLine(line: string): { readonly gpu: FoundGpu; readonly reading: GpuReading } | null {
  const [uuid = '', address = '', name = '', driver = '', total = '', used = '', celsius = '', mig = '', power = '', free = ''] = line
    .split(',')
    .map((part) => part.trim());
  if (!uuid.startsWith('GPU-') || name === '') return null;
  const pci = /([0-9a-f]{4}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-9a-f])$/i.exec(address)?.[1]?.toLowerCase() ?? null;
  // In MIG mode the figures are those of the whole GPU, or `[Insufficient Permissions]` in a container. A GPU with unified memory, such as the
  // GB10, has no size.
  const isSizeUnknown = mig === 'Enabled' || (parseNumber(total) === null && !/^\[?(?:N\/A|Not Supported)\]?$/.test(total));
  const size = isSizeUnknown ? { memoryBytes: 0, isSizeUnknown } : { memoryBytes: (parseNumber(total) ?? 0) * MIB };
  const reservedBytes = size.memoryBytes - ((parseNumber(used) ?? Infinity) + (parseNumber(free) ?? Infinity)) * MIB;
  const watts = multiplyRounded(parseNumber(power), 1);
  return {
    gpu: {
      name,
      backend: 'cuda',
      ...size,
      integrated: false,
      driver: availableText(driver),
      uuid,
      pci,
      ...(reservedBytes > 0 && { reservedBytes }),
    },
    reading: {
      usedBytes: isSizeUnknown ? null : multiplyRounded(parseNumber(used), MIB),
      celsius: parseNumber(celsius),
      ...(watts !== null && { watts }),
    },
  };
}

/** @param ask runs `nvidia-smi` with these arguments */
export async function findNvidiaGpus(ask: (args: readonly string[]) => Promise<string>): Promise<FoundGpu[]> {
  const listed = (await ask(NVIDIA_QUERY)).split('\n').flatMap((line) => parseNvidiaLine(line)?.gpu ?? []);
  // Drivers before 510 refuse a query with this field.
  const capabilities = await ask(['--query-gpu=uuid,compute_cap', '--format=csv,noheader']).catch(() => '');
  const gpus = listed.map((gpu) => {
    const computeCapability = parseNumber(capabilities.split(`${gpu.uuid}, `)[1]?.split(/\s/)[0] ?? '');
    return computeCapability === null ? gpu : { ...gpu, computeCapability };
  });
  if (!gpus.some(({ isSizeUnknown }) => isSizeUnknown)) return gpus;
  // `GPU 0: NAME (UUID: GPU-…)`, followed by `  MIG 1g.5gb Device 0: (UUID: MIG-…)` for each instance.
  const blocks = (await ask(['-L']).catch(() => '')).split(/^(?=GPU )/m);
  return gpus.map((gpu) => {
    const migInstances = blocks.find((block) => block.includes(`(UUID: ${gpu.uuid})`))?.match(/(?<=\(UUID: )MIG-[^)]+/g) ?? [];
    return migInstances.length === 0 ? gpu : { ...gpu, migInstances };
  });
}

/** Unavailable values appear as `[N/A]`, `[Not Supported]` or an error in brackets. */
function parseNumber(text: string): number | null {
  return /^\d+(\.\d+)?$/.test(text) ? Number(text) : null;
}

function availableText(text: string): string | null {
  return text === '' || text.startsWith('[') ? null : text;
}

function multiplyRounded(value: number | null, factor: number): number | null {
  return value === null ? null : Math.round(value * factor);
}

/** How often the driver is queried, and how long a reading is valid. */
const EVERY_SECONDS = 5;
const READING_VALID_MS = 20_000;

/** Readings of all NVIDIA GPUs from one long-running program. */
export class NvidiaReadings {
  readonly #clock: Clock;
  readonly #program: RunningProgram;
  readonly #readings = new Map<string, { readonly at: number; readonly reading: GpuReading }>();

  constructor(clock: Clock, program = 'nvidia-smi') {
    this.#clock = clock;
    this.#program = new RunningProgram({
      clock,
      program,
      args: [...NVIDIA_QUERY, `--loop=${EVERY_SECONDS}`],
      onLine: (line) => {
        const parsed = parseNvidiaLine(line);
        if (parsed?.gpu.uuid != null) this.#readings.set(parsed.gpu.uuid, { at: clock.now(), reading: parsed.reading });
      },
    });
  }

  /** The newest reading of the GPU with this UUID, while it is valid. */
  of(uuid: string): GpuReading {
    this.#program.keepRunning();
    const known = this.#readings.get(uuid);
    return known !== undefined && this.#clock.now() - known.at <= READING_VALID_MS ? known.reading : UNREAD;
  }

  stop(): void {
    this.#program.stop();
  }
}
