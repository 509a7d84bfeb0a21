import type { JobsFile } from '#contract/jobs/job-file.ts';
import { path } from '#runtime/files/file-platform.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { PackOptions } from './packing.ts';
import { type StepFiles, stepFilesOf, usedOnlyByOthers } from './step-files.ts';

/** How each job of a file with `from` is packed, by its key. */
export async function optionsOfSteps(file: string, { jobs }: JobsFile): Promise<ReadonlyMap<string, PackOptions>> {
  const steps = new Map(Object.entries(jobs));
  if (![...steps.values()].some(({ from }) => from !== undefined)) return new Map();
  const files = new Map<string, StepFiles>();
  for (const [key, step] of steps) files.set(key, await stepFilesOf(path.dirname(path.resolve(file)), step));
  const options = new Map<string, PackOptions>();
  const name = path.basename(file);
  for (const [key, own] of files) {
    const { from = [] } = steps.get(key) ?? {};
    const sources = from.map((source) => ({ source, writes: outputTest(steps.get(source)?.outputs ?? []) }));
    options.set(key, {
      pipeline: {
        step: key,
        file: own.uses(name) ? null : name,
        isOfOthers: usedOnlyByOthers(own, files.values()),
        sourceOf: (local) => (own.uses(local) ? undefined : sources.find(({ writes }) => writes(local))?.source),
        mayEnter: own.mayEnter,
      },
    });
  }
  return options;
}

/** A placeholder stands for any text. A pattern of wildcards alone, such as `*`, does not tell outputs from code and data, and is ignored. */
function outputTest(outputs: readonly string[]): (file: string) => boolean {
  const patterns = outputs.map((pattern) => pattern.replaceAll(/\*?(\{[\w ]+\}\*?)+/g, '*'));
  const matches = globMatcher(patterns.filter((pattern) => /[^*?./]/.test(pattern)));
  return (file) => [file, ...parentsOf(file)].some(matches);
}
