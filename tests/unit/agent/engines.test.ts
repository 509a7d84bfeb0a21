import { spawnSync } from 'node:child_process';
import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { ENGINES, pinsOf } from '#agent/engines/engines.ts';
import { lockedPackages } from '#runtime/release/locked-packages.ts';
import { pinnedBuilds } from '#runtime/release/pinned-archives.ts';
import { newInstallation } from '#tests/support/new-installation.ts';
import { installAsPinnedNpm } from '#tests/support/pinned-npm.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const PACKAGES = lockedPackages(pinsOf('cpu'), { os: process.platform, cpu: process.arch }).map(({ folder }) => folder);
const npmWith = (folders: string[]) => `#!/bin/sh\necho "$*" >> "$CALLS"\n[ -e package-lock.json ] && /bin/mkdir -p ${folders.join(' ')}\n`;
const FAILING_NPM = '#!/bin/sh\n/bin/mkdir node_modules\necho "npm error code ENOTFOUND" >&2\nexit 1\n';

/** Installs the `cpu` engine twice at once, in a tree that is no clone because it has no lockfile. */
async function install(npm?: string, left: string[] = []) {
  const root = await temporaryFolder('engines');
  const file = (name: string): string => path.join(root, name);
  await newInstallation(root, ['agent', 'contract', 'runtime']);
  if (npm !== undefined) await installAsPinnedNpm(file('cache'), npm);
  const program = `import fs from 'node:fs';
    import { engineFolder, isEngineInstalled } from '#agent/engines/engines.ts';
    import { installEngine } from '#agent/engines/install-engine.ts';
    for (const folder of ${JSON.stringify(left)}) fs.mkdirSync(engineFolder('cpu') + '/' + folder, { recursive: true });
    const before = isEngineInstalled('cpu');
    const errors = await Promise.all([1, 2].map(() => installEngine('cpu').then(() => null, (error) => error.message)));
    console.log(JSON.stringify({ errors, before, installed: isEngineInstalled('cpu'), folder: engineFolder('cpu') }));`;
  const env = { PATH: file('tools'), CALLS: file('calls'), CORPGRID_CACHE_DIR: file('cache') };
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '--eval', program], { cwd: root, env, encoding: 'utf8' });
  return { file, ...(JSON.parse(stdout) as { errors: unknown[]; installed: boolean; folder: string }) };
}

it('every archive of an engine is pinned at its publisher', () => {
  const builds = ENGINES.map((engine) => pinsOf(engine)).flatMap((file) => (file.endsWith('archives.json') ? pinnedBuilds(file) : []));
  const urls = builds.flatMap(({ archives }) => archives.map(({ url }) => url));
  expect(urls.filter((url) => !/^https:\/\/[a-z.]+\.(org|com)\//.test(url))).toEqual([]);
  expect(urls.filter((url) => url.includes('/nvidia_cublas-13.'))).toHaveLength(2);
});

describe.runIf(process.platform !== 'win32')('an engine of the installed package', () => {
  it('is installed into the cache without install scripts, also by two callers at once', async () => {
    const { file, errors, installed, folder } = await install(npmWith(PACKAGES));
    expect([errors, installed, path.dirname(folder)]).toEqual([[null, null], true, file('cache/engines')]);
    expect(await readdir(folder)).toEqual(['node_modules']);
    expect(await readFile(file('calls'), 'utf8')).toMatch(/^ci --ignore-scripts/);
  });

  it('is not installed if npm has dropped an optional package', async () => {
    const { errors, installed } = await install(npmWith(PACKAGES.filter((folder) => !folder.includes('@node-llama-cpp/'))));
    expect([errors[0], installed]).toEqual([expect.stringContaining('npm could not download or unpack @node-llama-cpp/'), false]);
  });

  it.each([
    ['one package', PACKAGES.filter((folder) => folder !== PACKAGES.findLast((each) => each.includes('@node-llama-cpp/')))],
    ['all binaries', ['node_modules/node-llama-cpp']],
  ])('is completed if an earlier installation lacks %s', async (_title, left) => {
    expect(await install(npmWith(PACKAGES), left)).toMatchObject({ before: false, errors: [null, null], installed: true });
  });

  it('reports that the machine has no npm', async () => {
    expect((await install()).errors[0]).toMatch(/^the cpu engine could not be installed: npm could not .* npm was not found$/);
  });

  it('leaves nothing behind when npm fails, and reports the reason', async () => {
    const { errors, installed, folder } = await install(FAILING_NPM);
    expect([errors[0], installed, await readdir(folder)]).toEqual([expect.stringContaining('ENOTFOUND'), false, []]);
  });
});
