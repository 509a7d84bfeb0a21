import { readFile } from 'node:fs/promises';
import path from 'node:path';

import type { Layer } from '#agent/drivers/driver.ts';
import { FILE_TIMES_NAME, FileTimes } from '#contract/jobs/file-times.ts';

/** The modification times of a job's files. */
export interface JobTimes {
  /** Gives the time of each file that the job was submitted with. */
  readonly submitted: Layer['timeOf'];
  /** Gives the time of the outputs of earlier jobs, which is later than that of every submitted file. */
  readonly received: Layer['timeOf'];
}

const known = new WeakMap<object, Promise<JobTimes>>();

/** Reads the extracted `fileTimes` of a job, once for all its attempts. @throws if the list is malformed */
export function readJobTimes(tree: Pick<Layer, 'folder' | 'entries'>): Promise<JobTimes> {
  const cached = known.get(tree);
  if (cached !== undefined) return cached;
  const times = parseJobTimes(tree);
  known.set(tree, times);
  times.catch(() => known.delete(tree));
  return times;
}

async function parseJobTimes(tree: Pick<Layer, 'folder' | 'entries'>): Promise<JobTimes> {
  const isFile = tree.entries.some((entry) => entry.type === 'file' && entry.path === FILE_TIMES_NAME);
  const { data } = FileTimes.safeParse(isFile ? JSON.parse(await readFile(path.join(tree.folder, FILE_TIMES_NAME), 'utf8')) : null);
  if (data === undefined) throw new Error('the job’s `fileTimes` is not a list of paths and times');
  const byPath = new Map(data);
  const newest = data.reduce((latest, [, time]) => Math.max(latest, time), 0);
  return { submitted: (name: string) => byPath.get(name), received: () => newest + 1000 };
}
