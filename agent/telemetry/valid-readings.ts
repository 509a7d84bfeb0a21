import type { z } from 'zod';

import { Gpu } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS, Vitals } from '#contract/agent/vitals.ts';

/** A coordinator ends the session of an agent that reports a value outside the link's schema, so no reading is sent unchecked. */

/** A whole number that the link accepts. Virtual file systems report more than 2^53 bytes. */
export function validBytes(bytes: number): number {
  return bytes > 0 ? Math.min(Math.floor(bytes), Number.MAX_SAFE_INTEGER) : 0;
}

function validFields<T extends object>(schema: z.ZodType<T>, reading: T): object {
  const invalid = new Set(schema.safeParse(reading).error?.issues.map(({ path }) => path[0]));
  return Object.fromEntries(Object.entries(reading).filter(([name]) => !invalid.has(name)));
}

/** Leaves out what the driver cannot have meant. A size of 0 is unknown. */
export function validGpu(gpu: Gpu): Gpu {
  return { name: 'GPU', backend: gpu.backend, memoryBytes: 0, ...validFields(Gpu, gpu) };
}

/** Replaces each impossible value with "unknown". */
export function validVitals(reading: Vitals): Vitals {
  const vitals = { ...reading };
  for (const name of ['diskFreeBytes', 'diskRoomBytes'] as const) {
    const bytes = vitals[name] ?? 0;
    if (bytes > 0) vitals[name] = validBytes(bytes);
  }
  for (const name of ['gpuUsedBytes', 'gpuCelsius', 'gpuWatts'] as const) {
    const values = vitals[name]?.map((value) => (Vitals.shape[name].safeParse([value]).success ? value : null));
    if (values !== undefined) vitals[name] = values;
  }
  return { ...UNKNOWN_VITALS, ...validFields(Vitals, vitals) };
}
