import path from 'node:path';

import { type Capture, CAPTURED_ROOT } from '#contract/environments/capture.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { SystemTree } from '../installed/system-tree.ts';
import { packTree } from '../pack/pack-tree.ts';
import { bundleLimit } from '../pack/walk-tree.ts';
import type { CaptureList } from './capture-list.ts';
import { type CapturedTrees, selectFiles, treesOf } from './captured-tree.ts';
import type { Difference } from './checked-shard.ts';
import type { FirstUpload } from './first-upload.ts';
import { lostAttributes } from './lost-attributes.ts';
import type { SecretFiles } from './secret-files.ts';
import { packStandIns, restoredLinks, selectStandIns, type StandIns } from './stand-ins.ts';
import type { UserDisk } from './user-disk.ts';

/** What a job is without its captured files. */
export interface CaptureBase extends FirstUpload {
  /** With this machine's paths. */
  readonly capture: Capture;
  /** The inputs outside the working directory. */
  readonly inputs: readonly string[];
  readonly secrets: SecretFiles;
  /** Job files with the URL of a webhook. */
  readonly unsendable: readonly string[];
}

/** The files and names that a list stands for at one moment. */
export class CapturedFiles {
  readonly list: CaptureList;
  readonly tree: SystemTree;
  readonly standIns: StandIns;
  readonly trees: CapturedTrees;
  readonly #base: CaptureBase;
  readonly #complete: ReadonlySet<string>;

  /** @throws GridError BAD_SPEC, TOO_LARGE */
  static async select(base: CaptureBase, list: CaptureList): Promise<CapturedFiles> {
    const { packing, disk, unsendable } = base;
    packing.step = 'listing the captured files';
    const isLeftOut = (location: string): boolean => disk.isWrittenByCli(location) || unsendable.includes(location);
    return new CapturedFiles(base, list, await selectFiles(packing, list, { ...base, isLeftOut }));
  }

  private constructor(base: CaptureBase, list: CaptureList, tree: SystemTree) {
    const { packing, capture, sent } = base;
    this.#base = base;
    this.list = list;
    this.tree = tree;
    this.standIns = selectStandIns(base, list, tree);
    this.#complete = new Set(this.standIns.complete);
    this.trees = treesOf(packing, tree, capture, (location) => tree.files.has(location) && sent.has(location));
    for (const { files, others } of [this.trees.project, this.trees.root]) bundleLimit('the capture')(files.length + others.length, 0);
  }

  /** Whether a shard with these files would not have this miss. */
  readonly provides = ({ kind, location, named }: Difference): boolean => {
    if (kind === 'listing') return this.#complete.has(location);
    const has = (entry: ReturnType<UserDisk['entryAt']>): boolean =>
      typeof entry === 'object' && (this.tree.has(entry.real) || this.standIns.entries.get(entry.real) === 'folder');
    return parentsOf(`${named}/`).every((step) => step === '' || has(this.#base.disk.entryAt(step)));
  };

  /** The major version of the CUDA runtime that the trial has loaded, or else of those that are sent. */
  get cuda(): number | undefined {
    const versionsIn = (locations: readonly string[]): number[] =>
      locations.flatMap((each) => /\/libcudart(?:-\w+)?\.so\.(\d+)/.exec(each)?.[1] ?? []).map(Number);
    const versions = [versionsIn(this.list.used), versionsIn([...this.tree.files.keys()])].find(({ length }) => length > 0);
    return versions && Math.max(...versions);
  }

  /** Of a package, only the used files are examined, because many have hard links that no program notices. */
  lostAttributes(): string[] {
    const { packing, capture, ownFiles } = this.#base;
    const used = new Set(this.list.used);
    const packaged = new Set([...this.list.system, ...this.list.packages]);
    const matters = (location: string): boolean => used.has(location) || !parentsOf(`${location}/`).some((step) => packaged.has(step));
    const locate = (name: string): string =>
      name.startsWith(`${CAPTURED_ROOT}/`) ? name.slice(CAPTURED_ROOT.length) : path.join(capture.workdir, name);
    const files = [...this.tree.files.values(), ...ownFiles].filter(({ location }) => matters(location));
    const times = Array.from(packing.times, ([name, ms]) => [locate(name), ms] as const).filter(([location]) => matters(location));
    return lostAttributes(files, new Map(times), capture);
  }

  async pack(): Promise<Bundle[]> {
    const { packing, capture, disk, others } = this.#base;
    const { project, root } = this.trees;
    const isEmpty = project.files.length + project.others.length === 0;
    const inProject = isEmpty ? [] : [await packTree(packing, 'captured files of the project', project)];
    const absent = this.list.absent.filter((location) => !disk.isWrittenByCli(location)).sort();
    const links = restoredLinks(new Set([...this.tree.links.keys(), ...others]), capture.workdir);
    const { length } = packing.locations;
    const outside = await packTree(packing, 'captured files', root, [packStandIns(this.#base, this.standIns, { absent, links })]);
    // These were checked for secrets.
    packing.locations.length = length;
    return [...inProject, { ...outside, readOnly: true }];
  }
}
