import { randomUUID } from 'node:crypto';

import type { JobFile } from '#contract/jobs/job-file.ts';

import type { GridClient } from '../grid-client.ts';
import type { PackedJob } from '../pack-job.ts';
import type { Captured } from '../pack/environment/packed-environment.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import type { PackOptions } from '../pack/packing.ts';

/** Packs a job that an earlier process has submitted from this machine again, from the files as they are now. */

/** Undefined if the origin does not say how. @throws what packing a job throws */
export async function packStored({ recipe, folder, hasSystem }: JobOrigin, options: PackOptions): Promise<PackedJob | undefined> {
  if (recipe === undefined) return undefined;
  const { packJob } = await import('../pack-job.ts');
  // The packer has written the recipe from a job that it had validated.
  const job = recipe.job as JobFile;
  const work = hasSystem === true ? { ...job, environment: job.environment ?? false } : job;
  return packJob(work, folder, randomUUID(), { ...options, ...recipe.options });
}

/**
 * The `repair` of a job that nobody has followed, and of its repairs. It gives a reason instead of mixing changed files into the job.
 * Nothing is packed before its first call. Temporary storage lasts until the process ends.
 *
 * @param options the `captureHost`, and the `builder` for an active environment
 */
export function repairOfStored(
  client: GridClient,
  job: { readonly id: string },
  origin: JobOrigin,
  options: PackOptions,
): Captured['repair'] {
  async function open(): Promise<Captured['repair'] | string> {
    const { recipe, captureList: listName = '', hasSystem = false } = origin;
    const again = { packedAt: recipe?.packedAt ?? 0, isWhole: hasSystem, listName };
    const packed = await packStored(origin, { ...options, again });
    if (packed?.repair === undefined) return 'the command that submitted it has ended';
    const { bundles = [], shards, stdin, network, secrets, buckets } = packed.spec;
    if ((network ?? secrets ?? buckets) !== undefined) return 'the job has a network, secrets or a bucket';
    const stored = await client.jobFiles(job.id);
    const isSame =
      bundles.every(({ object }, n) => object.sha256 === stored.bundles[n]?.object.sha256) &&
      (!('table' in shards) || shards.table.object.sha256 === stored.table?.object.sha256) &&
      (stdin === undefined || stdin.sha256 === stored.stdin?.sha256);
    return isSame ? packed.repair : 'its files have changed since it was submitted';
  }
  let opened: ReturnType<typeof open> | undefined;
  return async (...order) => {
    const repair = await (opened ??= open());
    return typeof repair === 'string' ? repair : repair(...order);
  };
}
