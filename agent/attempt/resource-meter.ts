import type { RunningProcess } from '#agent/drivers/driver.ts';
import { ResourceSample } from '#contract/agent/attempt-report.ts';
import { pickFields } from '#contract/pick-fields.ts';

/** Returns a function that measures the process. Its first sample has no CPU use, which is the difference between two readings. */
export function resourceMeter({ sample }: RunningProcess, now: () => number): () => Promise<ResourceSample | undefined> {
  let last = { at: now(), cpuSeconds: Number.NaN };
  return async () => {
    const usage = await sample?.();
    if (usage === undefined) return undefined;
    const { cpuSeconds = Number.NaN } = usage;
    const cores = ((cpuSeconds - last.cpuSeconds) * 1_000) / (now() - last.at);
    last = { at: now(), cpuSeconds };
    return { cores: Number.isFinite(cores) ? Math.max(0, cores) : null, ...pickFields(ResourceSample, usage) };
  };
}
