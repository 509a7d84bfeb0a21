import path from 'node:path';

import { counts } from '../missed/counted-paths.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { originOf } from '../pack/job-origin.ts';
import { REASONS } from '../pack/left-out.ts';
import { builtPrefixes, type FirstUpload, isOuterInput } from './first-upload.ts';
import type { SecretFiles } from './secret-files.ts';
import { type UserSettings, userSettings } from './user-settings.ts';

/** What a job is without its captured files, within its scope or as a whole capture. */
export interface CaptureBase extends FirstUpload {
  /** The settings have this machine's paths, which `view` may lack. */
  readonly settings: UserSettings;
  readonly capture: UserSettings['capture'];
  /** The inputs that are captured at their own paths. A plain job needs that only for those behind a link that it restores. */
  readonly inputs: readonly string[];
  readonly secrets: SecretFiles;
  /** Whether a path is within the scope, and is not kept from shards for another reason than its contents. */
  readonly maySend: (location: string) => boolean;
}

export function baseOf(first: FirstUpload, secrets: SecretFiles, isWhole: boolean): CaptureBase {
  const { packing, job, workdir, home, disk, sent, environment } = first;
  const scope = isWhole ? undefined : first.view.scope;
  const given = userSettings(workdir, job, packing.options.variables ?? process.env, scope);
  const becomesWhole = scope !== first.view.scope;
  const view = becomesWhole ? { ...given.capture, ...packing.options.inputView } : first.view;
  const capture = { ...view, workdir, home };
  const bundles = first.spec.bundles?.slice(0, first.spec.bundles.length - (environment?.bundles?.length ?? 0));
  // The captured programs replace the active environment.
  const spec = becomesWhole ? { ...first.spec, run: job.run, env: job.env, bundles } : first.spec;
  const origin = {
    ...originOf(packing, job, [], spec),
    root: workdir,
    scope: first.view.scope,
    hasSystem: isWhole,
    replaced: builtPrefixes(first),
    linkedFolders: disk.linkedFolders,
  };
  const webhooks = packing.leftOut.flatMap((entry) => (entry.reason === REASONS.webhook ? path.join(workdir, entry.path) : []));
  function maySend(location: string): boolean {
    if (pathBelow(location, workdir) !== null) return true;
    if (disk.isWrittenByCli(location) || disk.excluded.has(location) || webhooks.includes(location)) return false;
    // No shard misses the compiled modules of a package, but they save it time.
    const source = location.replace(/\/__pycache__(\/.*)?$/s, '');
    return counts(sent.has(source) ? location : source, origin, home);
  }
  const inputs = (job.inputs ?? [])
    .filter((name) => isOuterInput(packing, workdir, name))
    .map((name) => path.resolve(packing.folder, name));
  return { ...first, spec, view, capture, settings: { ...given, capture }, inputs, secrets, maySend };
}
