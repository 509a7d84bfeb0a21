import { ceilingsOf } from '#contract/agent/machine-limits.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { inputSizesOf } from '#contract/data/job-sizes.ts';
import { gib } from '#contract/gib.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';

/** Warns if the disk limits of all machines that could run a model server are below the size of its files. */
export function diskWarnings(spec: JobSpec, devices: readonly DeviceSummary[]): string[] {
  const { shared, own } = inputSizesOf(spec);
  const gpuCount = spec.resources?.gpu?.count ?? 0;
  const limits = devices
    .filter(({ state, os, gpus }) => state === 'present' && os === 'linux' && gpus.length >= gpuCount)
    .map((device) => ceilingsOf(device.limits).diskMiB * MIB);
  if (limits.length === 0 || limits.some((bytes) => bytes >= shared + own)) return [];
  const problem = `the server’s files need ${gib(shared + own)}, and no connected machine may use more than ${gib(Math.max(...limits))} of disk`;
  return [`${problem}. Raise --disk with \`corpgrid agent set\` or \`corpgrid pools set\`, and leave room for its environment`];
}
