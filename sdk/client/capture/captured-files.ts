import path from 'node:path';

import { CAPTURED_ROOT } from '#contract/environments/capture.ts';
import { isSystemPath } from '#contract/environments/machine-paths.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { ifPossible } from '#runtime/errors.ts';
import { startOf } from '#runtime/secrets/looks-secret.ts';

import type { SystemTree } from '../installed/system-tree.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { packTree } from '../pack/pack-tree.ts';
import { bundleLimit } from '../pack/walk-tree.ts';
import type { CaptureBase } from './capture-base.ts';
import type { CaptureList } from './capture-list.ts';
import { type CapturedTrees, selectFiles, treesOf } from './captured-tree.ts';
import { changeTimesOf } from './change-times.ts';
import type { Difference } from './checked-shard.ts';
import { packStandIns, restoredLinks, selectStandIns, type StandIns } from './stand-ins.ts';
import type { UserDisk } from './user-disk.ts';

/** The files and names that a list stands for at one moment. */
export class CapturedFiles {
  readonly list: CaptureList;
  readonly tree: SystemTree;
  readonly standIns: StandIns;
  readonly trees: CapturedTrees;
  readonly base: CaptureBase;
  readonly #complete: ReadonlySet<string>;

  /** @throws GridError BAD_SPEC, TOO_LARGE */
  static async select(base: CaptureBase, list: CaptureList): Promise<CapturedFiles> {
    base.packing.step = 'listing the captured files';
    return new CapturedFiles(base, list, await selectFiles(base, list));
  }

  private constructor(base: CaptureBase, list: CaptureList, tree: SystemTree) {
    this.base = base;
    this.list = list;
    this.tree = tree;
    this.standIns = selectStandIns(base, list, tree);
    this.#complete = new Set(this.standIns.complete);
    this.trees = treesOf(base, tree);
    for (const { files, others } of [this.trees.project, this.trees.root]) bundleLimit('the capture')(files.length + others.length, 0);
  }

  /** Whether a shard with these files would not have this miss. */
  readonly provides = ({ kind, location, named, isDeleted }: Difference): boolean => {
    // `find` enters the stand-in of a link to a folder, but not the link.
    if (kind === 'listing') return this.#complete.has(location) || this.tree.links.has(location);
    if (isDeleted) return this.tree.has(location);
    if (kind === 'software' && this.list.system.length === 0) return false;
    const has = (entry: ReturnType<UserDisk['entryAt']>): boolean =>
      typeof entry === 'object' && (this.tree.has(entry.real) || this.standIns.entries.get(entry.real) === 'folder');
    // Such as /var for a file in /var/tmp.
    const isSystemParent = (step: string): boolean => step !== named && isSystemPath(step) && !this.base.maySend(step);
    const hasAll = (step: string): boolean =>
      step === path.dirname(step) || ((has(this.base.disk.entryAt(step)) || isSystemParent(step)) && hasAll(path.dirname(step)));
    return hasAll(named);
  };

  get hasOuterFiles(): boolean {
    const { files, others } = this.trees.root;
    const outer = [...files, ...others].map((entry) => entry.path.slice(CAPTURED_ROOT.length));
    return [...outer, ...this.#complete].some((location) => pathBelow(this.base.workdir, location) === null);
  }

  /** Whether any file is a program or library for this machine's processor. */
  get hasPrograms(): boolean {
    const isBinary = (location: string): boolean => ifPossible(() => startOf(location).startsWith('\x7fELF')) === true;
    const { project, root } = this.trees;
    return [...project.files, ...root.files].some(
      (file) => (file.executable || /\.(so|node)\b/.test(file.path)) && isBinary(file.location),
    );
  }

  /** Whether a file is newer than the version that finished shards may have read. */
  hasChangedSince(packedAt: number, before: CapturedFiles | undefined): boolean {
    const { project, root } = this.trees;
    return [...project.files, ...root.files].some(({ location, modifiedMs, changedMs = 0 }) =>
      before === undefined ? changedMs > packedAt : (before.tree.files.get(location)?.modifiedMs ?? modifiedMs) !== modifiedMs,
    );
  }

  /** The major version of the CUDA runtime that the trial has loaded, or else of those that are sent. */
  get cuda(): number | undefined {
    const versionsIn = (locations: readonly string[]): number[] =>
      locations.flatMap((each) => /\/libcudart(?:-\w+)?\.so\.(\d+)/.exec(each)?.[1] ?? []).map(Number);
    const versions = [versionsIn(this.list.used), versionsIn([...this.tree.files.keys()])].find(({ length }) => length > 0);
    return versions && Math.max(...versions);
  }

  async pack(): Promise<Bundle[]> {
    const { packing, disk } = this.base;
    const { project, root } = this.trees;
    const isEmpty = project.files.length + project.others.length === 0;
    const inProject = isEmpty ? [] : [await packTree(packing, 'captured files of the project', project)];
    const absent = this.list.absent.filter((location) => !disk.isWrittenByCli(location)).sort();
    const links = restoredLinks(this.base, this.tree.links.keys());
    const index = { absent, links, changeTimes: changeTimesOf(this.list.used, this.tree) };
    const outside = await packTree(packing, 'captured files', root, [packStandIns(this.base, this.standIns, index, this.list.withheld)]);
    return [...inProject, { ...outside, readOnly: true }];
  }
}
