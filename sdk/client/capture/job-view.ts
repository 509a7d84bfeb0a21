import { realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import { captureVariable } from '#contract/environments/capture.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { MAX_BUNDLES } from '#contract/jobs/process-fields.ts';

import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import type { Captured, Capturing } from '../pack/environment/packed-environment.ts';
import type { PackedObject } from '../pack/packed-object.ts';
import type { Packing } from '../pack/packing.ts';
import { isFolder } from '../pack/walk-files.ts';
import { type FirstUpload, firstUploadOf } from './first-upload.ts';
import { packStandIns, selectStandIns } from './stand-ins.ts';
import { userSettings } from './user-settings.ts';

/** Gives a plain command its view of this machine (decision 0113). Every run pays for this file, so it leaves the rest to a repair. */

/** Undefined for a job without a command, with a persistent worker, or with `capture`. */
export function startView(packing: Packing, job: FileWork): Capturing | undefined {
  if (job.run === undefined || job.worker !== undefined || isCapturedInAdvance(job)) return undefined;
  const { folder, options } = packing;
  const given = path.resolve(folder, typeof job.workdir === 'string' ? job.workdir : '.');
  const workdir = isFolder(given) ? realpathSync(given) : folder;
  const local = options.variables ?? process.env;
  const settings = userSettings(workdir, job, local, options.startsLikeUser === true ? 'user' : 'project');
  const hasUnsentInput = options.hasUnsentInput === true && job.stdin === undefined;
  const view = { ...settings.capture, ...(hasUnsentInput && { hasUnsentInput }) };
  return {
    work: job,
    async complete(spec, shardFiles): Promise<Captured> {
      const first = firstUploadOf({ packing, job, spec, workdir, view, shardFiles }, local['HOME'] ?? homedir());
      const objects = namesOf(first);
      return {
        changes: {
          env: { ...spec.env, ...captureVariable(view) },
          ...(objects[0] && { bundles: [...(spec.bundles ?? []), { object: objects[0].ref, readOnly: true }] }),
        },
        objects,
        origin: { withheldVariables: [...settings.withheld] },
        repair: async () => 'only a captured job can be repaired',
      };
    },
  };
}

/** The bundle of stand-ins, unless every folder lists in a shard as it does here. */
function namesOf(first: FirstUpload): PackedObject[] {
  const { spec, workdir, ownFiles } = first;
  const standIns = selectStandIns(first);
  const hasForeignFiles =
    (spec.from ?? spec.buckets ?? spec.environment) !== undefined ||
    'outputsOf' in spec.shards ||
    ownFiles.some((file) => file.location !== path.join(workdir, file.path));
  // The key of a cached job must not depend on whether anything is unsent.
  const isNeeded = standIns.entries.size + standIns.importable.length > 0 || (hasForeignFiles && standIns.complete.length > 0);
  return isNeeded && (spec.bundles?.length ?? 0) < MAX_BUNDLES ? [packStandIns(first, standIns)] : [];
}
