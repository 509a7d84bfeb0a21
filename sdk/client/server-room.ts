import { ceilingsOf } from '#contract/agent/machine-limits.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { inputSizesOf } from '#contract/data/job-sizes.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';

/** Warns if no machine that could run a model server has room for its files, on its disk and within its limit. */
export function diskWarnings(spec: JobSpec, devices: readonly DeviceSummary[]): string[] {
  const { shared, own } = inputSizesOf(spec);
  const gpuCount = spec.resources?.gpu?.count ?? 0;
  const machines = devices
    .filter(({ state, os, gpus }) => state === 'present' && os === 'linux' && gpus.length >= gpuCount)
    .map(({ limits, diskRoomBytes: room = Infinity }) => ({ limit: ceilingsOf(limits).diskMiB * MIB, room }));
  const most = Math.max(...machines.map(({ limit, room }) => Math.min(limit, room)));
  if (machines.length === 0 || most >= shared + own) return [];
  const problem = `the server’s files need ${sizeText(shared + own)}, and no connected machine may use more than ${sizeText(most)} of disk`;
  const fix = machines.some(({ room }) => room >= shared + own)
    ? 'Raise --disk with `corpgrid agent set` or `corpgrid pools set`'
    : 'Free some space, or give an agent a larger disk with --state';
  return [`${problem}. ${fix}, and leave room for its environment`];
}
