import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import type { Environment } from '#agent/drivers/driver.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import type { ProvidedEnvironment } from '#contract/api/environments.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { installedTool } from '#tests/support/builds/build-grid.ts';
import { archiveOf } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

/** An x64 builder makes environments for Linux on ARM, which runs under qemu, and for macOS and Windows, which can only be inspected. */

const LONG = 600_000;
const SYSROOT = process.env['CORPGRID_ARM_LIBC'] ?? '/usr/aarch64-linux-gnu';
let grid: Grid;

beforeAll(async () => {
  for (const tool of ['micromamba', 'uv'] as const) installedTool(tool);
  grid = await startGrid();
  const { device } = await grid.startAgent('builder');
  await untilPresent(grid, [device]);
  await grid.client.put(`/api/builders/${device}`, {});
}, LONG);
afterAll(() => grid.end());

async function install(platform: string, more: object = {}): Promise<Environment> {
  const environment = { pip: ['pygments', 'markupsafe'], ...more };
  const ask = async () => (await grid.client.post('/api/environments', { environment, platform })) as ProvidedEnvironment;
  const build = await followJob(grid.client, (await ask()).build);
  const { order = expect.unreachable(JSON.stringify(build.reasons)) } = await ask();
  const { url = '', headers } = order.archive.get ?? {};
  const bytes = Buffer.from(await (await fetch(new URL(url, grid.url), { headers: headers ?? {} })).arrayBuffer());
  const folder = path.join(grid.folder, platform);
  mkdirSync(folder);
  const cache = await new EnvironmentCache({ folder, maxBytes: 2 ** 31, now: Date.now }).open();
  return cache.with({ ...order, archive: archiveOf(bytes, order.id) }, async (installed) => installed);
}

it('an environment for Linux on ARM runs under qemu', { timeout: LONG }, async () => {
  const { folder, variables } = await install('linux-arm64');
  const python = (...args: string[]): string =>
    execFileSync('qemu-aarch64-static', ['-L', SYSROOT, path.join(folder, 'bin/python'), ...args], { encoding: 'utf8' });
  expect(
    python('-c', 'import markupsafe._speedups, platform, ssl; print(platform.machine(), ssl.get_default_verify_paths().openssl_cafile)'),
  ).toMatch(/^aarch64 \/corpgrid\/env\/ssl\//);
  expect(python(path.join(folder, 'bin/pygmentize'), '-V')).toContain('Pygments version');
  expect(readFileSync(path.join(folder, 'bin/pygmentize'), 'utf8')).toMatch(/^#!\/corpgrid\/env\/bin\/python/);
  expect(variables['PATH']).toBe('/corpgrid/env/bin');
});

it('an environment for macOS has unchanged binaries for it, and scripts that run from any folder', { timeout: LONG }, async () => {
  const { folder } = await install('darwin-arm64');
  const read = (name: string): Buffer => readFileSync(path.join(folder, name));
  for (const binary of ['bin/python', 'lib/python3.12/site-packages/markupsafe/_speedups.cpython-312-darwin.so']) {
    // A 64-bit Mach-O file for ARM.
    expect(read(binary).toString('hex', 0, 8)).toBe('cffaedfe0c000001');
    expect(read(binary).includes('/corpgrid/env')).toBe(false);
  }
  for (const script of ['bin/pygmentize', 'bin/pip']) expect(read(script).toString()).toMatch(/^#!\/usr\/bin\/env python/);
});

it('an isolated environment for Windows ignores the user’s packages, and keeps its prefix', { timeout: LONG }, async () => {
  const { folder, variables } = await install('win32-x64', { isolated: true });
  expect([variables['PYTHONNOUSERSITE'], existsSync(path.join(folder, 'pyvenv.cfg'))]).toEqual(['1', false]);
});
