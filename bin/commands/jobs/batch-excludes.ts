import { existsSync, globSync } from 'node:fs';
import path from 'node:path';

import { escapeGlob } from '#runtime/files/glob.ts';
import { findDocuments } from '#sdk/client/batches/file-rows.ts';
import { placeOf } from '#sdk/client/pack/find-inputs.ts';
import { Packing } from '#sdk/client/pack/packing.ts';
import { isFolder } from '#sdk/client/pack/walk-files.ts';
import { excludesOfFlag } from '#sdk/client/run-flags/job-of-flags.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

/** The folder in which the search for a pattern of `--each` starts. */
function rootOf(location: string): string {
  return isFolder(location) || location === path.dirname(location) ? location : rootOf(path.dirname(location));
}

/**
 * The patterns of `--exclude` for a `Packing` of `folder`. A path may start there, or in a folder of `--each`.
 *
 * @throws GridError if a pattern matches nothing, because a typo would send the files that it was meant for
 */
export async function excludesOf(folder: string, each: readonly string[], exclude: readonly string[]): Promise<string[]> {
  const packing = new Packing(folder, { fromFlags: true });
  const roots = [...new Set(each.map((pattern) => rootOf(path.resolve(folder, pattern))))];
  const prefixes = roots.map((root) => escapeGlob(placeOf(packing, root))).filter((place) => place !== '');
  let candidates: { readonly path: string; readonly location?: string }[] | undefined;
  const all: string[] = [];
  for (const given of exclude) {
    const [, negation = '', pattern = ''] = /^(!?)(.*)$/s.exec(given.replaceAll(path.sep, '/')) ?? [];
    const isPath = /\/./.test(pattern);
    const below = isPath ? prefixes.map((prefix) => `${negation}/${path.posix.join(prefix, pattern)}`) : [];
    const forms = [...excludesOfFlag(given), ...below];
    all.push(...forms);
    // The pattern of `--each` may already omit what is named.
    const existsIn = (cwd: string): boolean =>
      existsSync(path.join(cwd, pattern)) || globSync(pattern.replace(/^\//, ''), { cwd }).length > 0;
    candidates ??= [...(await findDocuments(packing, each)), ...packing.leftOut];
    const only = new Packing(folder, { exclude: forms.map((form) => form.slice(negation.length)) });
    if (candidates.some((file) => only.excludes(file.path, file.location)) || [folder, ...roots].some(existsIn)) continue;
    throw badFlag('--exclude', `${given} matches none of the files of --each`, 'correct it, or omit it');
  }
  return all;
}
