import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { median, type Part } from '../benchmark.ts';
import { measure, measureCorpgrid } from '../commands/measure.ts';
import { openGrid, warmUp } from '../speed-up/file-job.ts';

/** The client reads a file again until it is this old. */
const SETTLED_MS = 2_100;

export interface Project {
  /** Fills the folder, and returns the text files to edit, one for each round. */
  readonly write: (folder: string) => readonly string[];
}

function bytesIn(folder: string): number {
  return Number.parseInt(execFileSync('du', ['--summarize', '--bytes', folder], { encoding: 'utf8' }));
}

/** Of the files that were created after `mark` was written. This also counts those that replaced others. */
function bytesNewerThan(mark: string, folder: string): number {
  const sizes = execFileSync('find', [folder, '-type', 'f', '-cnewer', mark, '-printf', '%s\\n'], { encoding: 'utf8' });
  return sizes.split('\n').reduce((sum, size) => sum + Number(size), 0);
}

/** Runs a project on a new grid: once, three times unchanged, and after each edit of one line. */
export async function measureEdits({ write }: Project): Promise<Part> {
  await using grid = await openGrid();
  await grid.startAgent('bench', { slots: 2 });
  const at = (name: string): string => path.join(grid.folder, name);
  const cwd = at('project');
  mkdirSync(cwd);
  const files = write(cwd);
  await Promise.all([warmUp(grid), sleep(SETTLED_MS)]);
  const sync = (): unknown => execFileSync('sync', ['--file-system', cwd]);
  const rsync = async (): Promise<number> => (await measure('sh', ['-ec', 'rsync -a ./ ../copy; sync --file-system .'], { cwd })).seconds;
  async function run(file = files[0] ?? ''): Promise<number> {
    const { seconds, stdout } = await measureCorpgrid(grid, ['run', '--no-environment', '--workdir', '.', '--', 'cat', file], { cwd });
    if (stdout !== readFileSync(path.join(cwd, file), 'utf8')) throw new Error(`the shard saw another version of ${file}`);
    return seconds;
  }

  const rsyncFirstSeconds = await rsync();
  const firstSeconds = await run();
  sync();
  const unchangedSeconds = median([await run(), await run(), await run()]);
  const seconds: number[] = [];
  const added = { store: 0, agent: 0 };
  for (const [n, file] of files.entries()) {
    const edited = path.join(cwd, file);
    appendFileSync(edited, `// edit ${n}\n`);
    seconds.push(await run(file));
    added.store += bytesNewerThan(edited, at('data/objects')) / files.length;
    added.agent += bytesNewerThan(edited, at('bench/bundles')) / files.length;
  }
  sync();
  const editedSeconds = median(seconds);
  const treeBytes = bytesIn(cwd);
  return {
    figures: {
      treeMb: treeBytes / 1e6,
      firstSeconds,
      unchangedSeconds,
      editedSeconds,
      rsyncFirstSeconds,
      rsyncEditedSeconds: await rsync(),
    },
    ratios: {
      editedToUnchanged: editedSeconds / unchangedSeconds,
      lastEditsToFirst: median(seconds.slice(-3)) / median(seconds.slice(0, 3)),
      storeShare: added.store / treeBytes,
      agentShare: added.agent / treeBytes,
      firstToRsync: firstSeconds / rsyncFirstSeconds,
    },
    targets: { editedToUnchanged: { atMost: 2 }, storeShare: { atMost: 0.03 }, agentShare: { atMost: 0.03 }, firstToRsync: { atMost: 4 } },
  };
}
