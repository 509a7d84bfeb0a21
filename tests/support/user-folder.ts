import type { Grid } from './grid.ts';
import { writeFiles } from './file-sets.ts';
import { type Ended, LAUNCHER, runCorpgrid } from './run-corpgrid.ts';
import { temporaryFolder } from './temporary-folder.ts';

/** A folder with a user's files, and the CLI as it runs there against a grid, under the machine's own Node. */
export async function userFolder(
  grid: Pick<Grid, 'url' | 'adminKey'>,
  files: Parameters<typeof writeFiles>[1] = {},
): Promise<{ readonly folder: string; readonly corpgrid: (...args: string[]) => Promise<Ended> }> {
  const folder = await temporaryFolder('user');
  await writeFiles(folder, files);
  return { folder, corpgrid: (...args) => runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, folder, LAUNCHER) };
}
