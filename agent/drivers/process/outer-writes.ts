import { lstatSync, readdirSync } from 'node:fs';

import { GENERATED_ETC } from '#agent/sandbox/process-tree.ts';
import { type Capture, OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { ifPossible } from '#runtime/errors.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

/** Finds the visible files that a captured command has left outside its working directory and outside temporary folders. */

const MAX_FOUND_FILES = 1000;
const IN_TEMPORARY_FOLDER = /^\/(tmp|var\/(tmp|cache))\/[^/]+$/;

/** Whether the home folder or the working directory is this path or lies below it. Such a folder is neither hidden nor temporary. */
export function leadsToUser({ home, workdir }: Capture, location: string): boolean {
  return [home, workdir].some((folder) => `${folder}/`.startsWith(`${location}/`));
}

/** Returns the absolute paths of those that no pattern collects. It follows no link. @param outside `TreeFiles.outside` */
export async function outerWrites(
  outside: string,
  isInput: (location: string, mtimeMs: number) => boolean,
  capture: Capture,
  patterns: readonly string[],
): Promise<string[]> {
  const isDeclared = declaredBy(capture.hasOuterOutputs ? patterns.filter((pattern) => pattern.startsWith(`${OUTER_OUTPUTS}/`)) : []);
  const written: string[] = [];
  const folders = [''];
  for (const folder of folders) {
    for (const entry of ifPossible(() => readdirSync(outside + folder, { withFileTypes: true })) ?? []) {
      const location = `${folder}/${entry.name}`;
      const isSkipped = entry.name.startsWith('.') || entry.name === '__pycache__' || IN_TEMPORARY_FOLDER.test(location);
      if (isSkipped && !leadsToUser(capture, location)) continue;
      if (entry.isDirectory()) folders.push(location);
      if (!entry.isFile() || GENERATED_ETC.some((name) => location === `/etc/${name}`)) continue;
      await shareEventLoop();
      const isUnchanged = isInput(location, ifPossible(() => lstatSync(outside + location).mtimeMs) ?? NaN);
      if (!isUnchanged && !isDeclared(OUTER_OUTPUTS + location) && written.push(location) >= MAX_FOUND_FILES) return written;
    }
  }
  return written.sort();
}
