import { realpathSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import { captureVariable } from '#contract/environments/capture.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { MAX_BUNDLES } from '#contract/jobs/process-fields.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { readScan, removeScan, writeScan } from '#runtime/files/scan-cache.ts';

import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import type { Captured, Capturing, PackedEnvironment } from '../pack/environment/packed-environment.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import type { PackedObject } from '../pack/packed-object.ts';
import type { Packing } from '../pack/packing.ts';
import { isFolder } from '../pack/walk-files.ts';
import type { JobCapture } from './capture-job.ts';
import { cacheName, listsProject } from './capture-list.ts';
import { builtPrefixes, type FirstUpload, firstUploadOf, recipeOf } from './first-upload.ts';
import { presetOf, unsentPythonPaths } from './preset-list.ts';
import { packStandIns, restoredLinks, selectStandIns } from './stand-ins.ts';
import { UserDisk } from './user-disk.ts';
import { deactivated, userSettings } from './user-settings.ts';

/** Gives a plain command its view of this machine (decision 0113). Every run pays for this file, so it leaves the rest to a repair. */

/** Undefined for a job without a command, with a persistent worker, or with `capture`. */
export function startView(packing: Packing, job: FileWork, environment: PackedEnvironment | undefined): Capturing | undefined {
  if (job.run === undefined || job.worker !== undefined || isCapturedInAdvance(job)) return undefined;
  const { folder, options } = packing;
  const given = path.resolve(folder, typeof job.workdir === 'string' ? job.workdir : '.');
  const workdir = isFolder(given) ? realpathSync(given) : folder;
  const local = options.variables ?? process.env;
  const settings = userSettings(workdir, job, deactivated(local, job, environment), options.startsLikeUser === true ? 'user' : 'project');
  const view = { ...settings.capture, ...options.inputView };
  const software = [job.environment, local['VIRTUAL_ENV'], local['CONDA_PREFIX']];
  const listName =
    options.again?.listName ?? cacheName(workdir, view.scope, programOf(job, workdir), software, job.constraints, job.workdir === false);
  return {
    work: job,
    async complete(spec, shardFiles): Promise<Captured> {
      const first = await firstUploadOf({ packing, job, spec, workdir, home: local['HOME'] ?? homedir(), view, shardFiles, environment });
      const isChecked = packing.isChecked({ ...job, watch: undefined });
      const isRemembered = (options.usesList ?? options.captureHost !== undefined) && isChecked && readScan(listName) !== null;
      const preset = packing.isChecked(job) ? presetOf(first) : undefined;
      const open = async (): Promise<JobCapture> => new (await import('./capture-job.ts')).JobCapture(first, listName, preset);
      const origin = {
        captureList: listName,
        outFolders: [...first.disk.written],
        hidesDownloads: first.hidesDownloads,
        linkedFolders: [...first.disk.linkedFolders],
        withheldVariables: [...settings.withheld],
        ownTmp: settings.ownTmp,
        unsentPythonPaths: unsentPythonPaths(first),
        replaced: builtPrefixes(first),
        movedLibraries: environment?.movedLibraries,
        recipe: recipeOf(first, settings),
      };
      const { length } = packing.parts;
      try {
        const capture = (isRemembered || preset !== undefined) && options.again === undefined ? await open() : undefined;
        const changes = await capture?.inAdvance();
        if (capture && changes)
          return { changes, objects: settings.objects, origin: { ...origin, ...capture.origin }, repair: capture.repair };
      } catch (error) {
        if (!(error instanceof GridError)) throw error;
        // The list no longer fits the disk. If the shards still need something, a repair starts anew.
        packing.parts.length = length;
        removeScan(listName);
      }
      const { objects, hidesDownloads }: Names = options.again === undefined ? chooseNames(first) : { objects: [] };
      const bundles = objects[0] && [...(spec.bundles ?? []), { object: objects[0].ref, readOnly: true }];
      let capture: JobCapture | undefined;
      return {
        changes: { env: { ...spec.env, ...captureVariable(view) }, ...(bundles && { bundles }) },
        objects: [...objects, ...settings.objects],
        origin: { ...origin, ...(hidesDownloads && { hidesDownloads }) },
        repair: async (...order) => (capture ??= await open()).repair(...order),
      };
    },
  };
}

/** Commands that run the same script share a list, except with `cache`, whose key must not change because another one was repaired. */
function programOf({ run = [], cache }: FileWork, workdir: string): unknown {
  const words = typeof run === 'string' ? run.split(/\s+/) : run;
  const script = words.slice(0, 4).findIndex((word) => ifPossible(() => statSync(path.join(workdir, word)).isFile()));
  return script < 0 || cache === true ? run : words.slice(0, script + 1);
}

type Names = { readonly objects: PackedObject[] } & Pick<JobOrigin, 'hidesDownloads'>;

/** A job with `cache` has fewer names, except while all are those of the last run without it, whose results it can then reuse. */
function chooseNames(first: FirstUpload): Names {
  const { packing, job, spec, workdir, home } = first;
  const scan = cacheName('names', workdir, job.run);
  const earlier = readScan(scan);
  const digestOf = (objects: readonly PackedObject[]): string => objects[0]?.ref.sha256 ?? '';
  if (spec.cache !== true) {
    const objects = namesOf(first);
    if (digestOf(objects) !== earlier) writeScan(scan, digestOf(objects));
    return { objects };
  }
  // The last run has seen the present downloads, unless it has made them.
  const withoutDownloads = new UserDisk(workdir, home, [...packing.written.keys()], undefined, job.exclude);
  for (const disk of earlier === null ? [] : [first.disk, ...(listsProject(workdir, job.run) ? [] : [withoutDownloads])]) {
    const objects = namesOf({ ...first, disk, spec: { ...spec, cache: undefined } });
    if (digestOf(objects) === earlier) return { objects, hidesDownloads: disk === withoutDownloads || undefined };
  }
  return { objects: namesOf(first) };
}

/** The bundle of stand-ins, unless every folder lists in a shard as it does here. */
function namesOf(first: FirstUpload): PackedObject[] {
  const { spec, workdir, ownFiles } = first;
  const standIns = selectStandIns(first);
  const links = restoredLinks(first);
  const hasForeignFiles =
    (spec.from ?? spec.buckets ?? spec.environment) !== undefined ||
    'outputsOf' in spec.shards ||
    ownFiles.some((file) => file.location !== path.join(workdir, file.path));
  const isNeeded =
    standIns.entries.size + standIns.importable.length + links.length > 0 || (hasForeignFiles && standIns.complete.length > 0);
  return isNeeded && (spec.bundles?.length ?? 0) < MAX_BUNDLES ? [packStandIns(first, standIns, { absent: [], links })] : [];
}
