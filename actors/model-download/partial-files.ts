import { readdir, rm, stat } from 'node:fs/promises';
import path from 'node:path';

/** The files of unfinished pulls. They are named after the model, not the pull, so that a later pull resumes them. */

const RM_OPTIONS = { force: true, recursive: true };

/** @param index of the file among those that the pull downloads, from 0 */
export function partialFile(folder: string, model: string, index: number): string {
  return path.join(folder, `${encodeURIComponent(model)}${index === 0 ? '' : `#${index}`}.part`);
}

/** The folder in which a model is converted. */
export function workFolder(folder: string, model: string): string {
  return path.join(folder, `${encodeURIComponent(model)}.work`);
}

/** Deletes the partial files of a model. Returns whether there were any. */
export async function deletePartialFiles(folder: string, model: string): Promise<boolean> {
  const files = (await filesByModel(folder)).get(encodeURIComponent(model)) ?? [];
  for (const file of files) await rm(file, RM_OPTIONS);
  return files.length > 0;
}

/** Deletes the partial files of each model that is not `inUse` and has received nothing since `before` (wall clock, ms). */
export async function sweepPartialFiles(folder: string, before: number, inUse: ReadonlySet<string>): Promise<void> {
  const used = new Set([...inUse].map(encodeURIComponent));
  for (const [model, files] of await filesByModel(folder)) {
    if (used.has(model)) continue;
    const stats = await Promise.all(files.filter((file) => file.endsWith('.part')).map((file) => stat(file)));
    if (stats.every(({ mtimeMs }) => mtimeMs < before)) for (const file of files) await rm(file, RM_OPTIONS);
  }
}

async function filesByModel(folder: string): Promise<Map<string, string[]>> {
  const files = new Map<string, string[]>();
  // The first download creates the folder.
  for (const entry of await readdir(folder).catch(() => [])) {
    const model = /^([^#]+)(?:#\d+)?\.(?:part|part\.json|work)$/.exec(entry)?.[1];
    if (model !== undefined) files.set(model, [...(files.get(model) ?? []), path.join(folder, entry)]);
  }
  return files;
}
