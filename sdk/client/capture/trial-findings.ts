import { existsSync } from 'node:fs';
import path from 'node:path';

import { installedPackages, settingsOf } from '#runtime/os/debian-packages.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { PackageIndex } from '../installed/package-index.ts';
import { ProgramFiles } from '../installed/program-files.ts';
import { SystemTree } from '../installed/system-tree.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { TrialResult } from './capture-host.ts';
import type { CaptureBase } from './capture-base.ts';
import type { CaptureList } from './capture-list.ts';

/** The package that a file is in, where a folder holds nothing but packages. */
const IN_PACKAGE = /^(.*\/(?:node_modules(?:\/@[^/]+)?|(?:site|dist)-packages|gems(?=\/[^/]+-\d))\/[^@./][^/]*)\//;
/** A language reads such a file when it loads the package that it is in. Python finds its standard library by os.py. */
const MANIFEST = /\/(__init__\.py|python[\d.]+t?\/os\.py|package\.json|DESCRIPTION|go\.mod|Cargo\.toml|(Julia)?Project\.toml)$/;

type Findings = Pick<CaptureList, 'system' | 'used' | 'packages' | 'listed' | 'imported' | 'absent' | 'widened' | 'withheld'>;

/** What a trial has used together with earlier trials, and the packages that it belongs to. Other inputs may need the rest of a package. */
export async function withFindings(
  trial: TrialResult,
  earlier: Findings,
  { packing, workdir, view, settings: { variables }, sent }: CaptureBase,
): Promise<Findings> {
  const isWhole = view.scope === undefined;
  const index = new PackageIndex(isWhole ? await installedPackages() : []);
  const tree = new SystemTree(await settingsOf(index.all));
  const programs = new ProgramFiles(packing, index, tree, variables);
  const packages = new Set<string>();
  if (isWhole) programs.addBasics();
  for (const file of trial.files) {
    const owners = index.ownersOf(file);
    programs.addPackages(owners);
    const folder = owners.length > 0 || sent.has(file) ? undefined : packageOf(file);
    if (folder !== undefined) packages.add(folder);
  }
  await programs.complete();
  // A checkout also holds its owner's data.
  const isPackage = (folder: string): boolean =>
    pathBelow(folder, workdir) === null && !existsSync(`${folder}/.git`) && sharedReason(folder) === undefined;
  const union = (name: keyof Findings, found: Iterable<string>): string[] => [...new Set([...earlier[name], ...found])];
  return {
    system: union('system', [...tree.files.keys(), ...tree.links.keys(), ...tree.folders]),
    used: union('used', trial.used),
    packages: union('packages', [...packages].filter(isPackage)),
    listed: union('listed', trial.listed),
    imported: union('imported', trial.imported),
    absent: union('absent', trial.absent),
    widened: union('widened', []),
    withheld: union('withheld', trial.withheld),
  };
}

function packageOf(file: string): string | undefined {
  return IN_PACKAGE.exec(file)?.[1] ?? (MANIFEST.test(file) ? path.dirname(file) : undefined);
}
