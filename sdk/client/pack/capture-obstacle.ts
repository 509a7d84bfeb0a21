import { isBucketUrl } from '#contract/data/buckets.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { system } from '#runtime/files/file-platform.ts';

import type { Packing } from './packing.ts';

/** Why a shard of this job cannot be tried on this machine, or undefined. */
export function captureObstacle(
  { options }: Packing,
  { run, worker, merge, from, shards, inputs = [], constraints }: FileWork,
): string | undefined {
  if (system !== 'linux') return 'only Linux can try a shard';
  if (options.captureHost === undefined) return 'only `corpgrid run` and `corpgrid submit` can try a shard';
  if (run === undefined || worker !== undefined || merge !== undefined) return 'only a plain command can be tried';
  if (from !== undefined || 'outputsOf' in shards || [...inputs, ...('each' in shards ? shards.each : [])].some(isBucketUrl))
    return 'a trial needs all inputs on this machine';
  return constraints?.os?.some((os) => os !== 'linux') === true ? 'captured programs run only on Linux' : undefined;
}

export function isCapturedInAdvance({ environment }: FileWork): boolean {
  return environment !== false && environment?.capture === true;
}
