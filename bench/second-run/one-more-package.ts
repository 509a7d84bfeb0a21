import type { Grid } from '#tests/support/grid.ts';
import { LAUNCHER, runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { type BenchmarkOptions, merged, type Part } from '../benchmark.ts';
import { onNewGrid, stepSeconds, toolPath } from '../support/builder-grid.ts';

const FULL = { packages: 'pandas,scikit-learn,matplotlib', modules: 'pandas, sklearn, matplotlib' };
const QUICK = { packages: 'six', modules: 'six' };

/** From the start of the command until its job has imported the modules. */
async function secondsOfRun(grid: Grid, { packages, modules }: typeof FULL): Promise<number> {
  const args = ['run', '--pip', packages, '--no-workdir', '--', 'python', '-c', `import ${modules}`];
  const started = performance.now();
  const { code, stderr } = await runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, grid.folder, LAUNCHER);
  if (code !== 0) throw new Error(`the job with ${packages} failed:\n${stderr}`);
  return (performance.now() - started) / 1000;
}

/** A job with three large packages on a new builder, the same with `tqdm` added, and that job again without a build. */
export async function measureOneMorePackage({ quick, note }: Pick<BenchmarkOptions, 'quick' | 'note'>): Promise<Part> {
  const first = quick ? QUICK : FULL;
  const second = { packages: `${first.packages},tqdm`, modules: `${first.modules}, tqdm` };
  for (const tool of ['micromamba', 'uv'] as const) toolPath(tool);
  await runCorpgrid(['--version']);
  return onNewGrid(async (grid) => {
    note(`building ${first.packages}, and adding tqdm`);
    const firstBuildSeconds = await secondsOfRun(grid, first);
    const oneMorePackageSeconds = await secondsOfRun(grid, second);
    const samePackagesSeconds = await secondsOfRun(grid, second);
    const [newest] = await grid.client.environments();
    return merged([
      {
        figures: { firstBuildSeconds, oneMorePackageSeconds, samePackagesSeconds },
        ratios: { oneMorePackageToFirstBuild: oneMorePackageSeconds / firstBuildSeconds },
        targets: { oneMorePackageToFirstBuild: { atMost: 0.3 } },
      },
      merged([{ figures: await stepSeconds(grid, newest?.build ?? '') }], 'oneMorePackage.'),
    ]);
  });
}
