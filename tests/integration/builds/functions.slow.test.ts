import { execFile } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { type BuildGrid, startBuildGrid } from '#tests/support/builds/build-grid.ts';
import { type PackageSources, servePackages } from '#tests/support/builds/package-sources.ts';
import { writeTree } from '#tests/support/environments.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';

/** `grid.workers` in environments that the grid builds, with conda's Node and the real npm. */

let test: BuildGrid;
let sources: PackageSources;
beforeAll(async () => {
  sources = await servePackages();
  test = await startBuildGrid({ tools: ['micromamba'], own: isOwnGrade });
  writeTree(test.machine.home, sources.settings());
});
afterAll(() => Promise.all([test.end(), sources.close()]));

it('a TypeScript module gets the installed version of its npm package, and the wait for the build is explained', async () => {
  const installed = path.join(ROOT, 'node_modules', 'ignore');
  const { version } = JSON.parse(readFileSync(path.join(installed, 'package.json'), 'utf8')) as { version: string };
  sources.publishNpm('public', 'ignore', version, {}, { 'index.js': readFileSync(path.join(installed, 'index.js'), 'utf8') });
  sources.publishNpm('public', 'ignore', '99.0.0');
  cpSync(installed, path.join(test.project, 'node_modules', 'ignore'), { recursive: true });
  test.write({
    'package.json': '{ "type": "module", "dependencies": { "ignore": "*" } }',
    'src/rules.ts': "export const RULES: string[] = ['*.log'];",
    'src/ignored.ts': `import ignore from 'ignore'; import { RULES } from './rules.ts';
      export default (file: string): boolean => ignore().add(RULES).ignores(file);`,
  });
  let printed = '';
  const workers = await test.sdk.workers({ module: 'src/ignored.ts', cwd: test.project, output: (_, text) => void (printed += text) });
  expect(await Array.fromAsync(workers.map(['a.log', 'a.txt']))).toEqual([true, false]);
  await workers.close();
  expect(printed).toMatch(/^corpgrid: .*environment/);
}, 600_000);

it('the example runs, and its process ends by itself', async () => {
  const env = { ...process.env, CORPGRID_URL: test.grid.url, CORPGRID_KEY: test.grid.adminKey };
  const { stdout } = await promisify(execFile)(process.execPath, ['--conditions=corpgrid-source', 'examples/functions/main.js'], {
    cwd: ROOT,
    env,
  });
  expect(stdout).toBe('78498 primes below a million\n1000003 is prime: true\n');
}, 600_000);
