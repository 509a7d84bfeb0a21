import { copyFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { INSTALL_MICROMAMBA } from '#runtime/programs/programs.js';
import { ROOT } from '#runtime/programs/locations.js';
import { type BuildGrid, installedTool, startBuildGrid } from '#tests/support/builds/build-grid.ts';
import { PLATFORM } from '#tests/support/environments.ts';

/** A new builder without any tools, and conda-forge itself. The tests continue one another. */

const PACKAGES = 'python=3.12,numpy,pandas';

let test: BuildGrid;
beforeAll(async () => void (test = await startBuildGrid()));
afterAll(() => test.end());

it('the build and `doctor` name the command that installs micromamba', async () => {
  const reason = await test.failedBuild('--conda', PACKAGES);
  expect(reason).toMatch(/has no micromamba, mamba or conda\. Fix: /);
  expect(reason).toContain(INSTALL_MICROMAMBA);
  expect(await test.doctor()).toMatch(/^warn +environments +.*needs micromamba, mamba or conda.*\n +fix: run curl .*micro\.mamba\.pm/m);

  // Where that command puts it. The agent keeps running.
  copyFileSync(`${installedTool('micromamba')}/bin/micromamba`, path.join(test.machine.home, '.local/bin/micromamba'));
  expect(await test.doctor()).toMatch(/^ok +environments +as a builder, this machine uses .*pypi\.org/m);
});

it('installs its tool at first use, and runs Python with numpy', async () => {
  const code = 'import os, sys, numpy; print(sys.version[:4], sys.prefix, os.environ["CONDA_PREFIX"], numpy.arange(5) @ numpy.arange(5))';
  const { stdout, stderr } = await test.corpgrid('run', '--conda', PACKAGES, '--no-workdir', '--', 'python', '-c', code);
  expect(stdout, stderr).toBe('3.12 /corpgrid/env /corpgrid/env 30\n');
  expect(stderr).toMatch(/installing micromamba from conda-forge[^]*solving 3 conda packages[^]*packing the environment/);

  const [{ id = '' } = {}] = await test.sdk.environments.list();
  expect(await test.sdk.environments.lock(id)).toEqual({
    version: 1,
    platform: PLATFORM,
    conda: expect.arrayContaining([
      { channel: 'conda-forge', file: expect.stringMatching(/^linux-\w+\/numpy-\d/), sha256: expect.stringMatching(/^[0-9a-f]{64}$/) },
    ]),
  });
});

it('runs the pandas example in the cached environment', async () => {
  const builds = await test.buildJobs();
  await test.output('submit', path.join(ROOT, 'examples/pandas-sweep/job.yaml'));
  const rows = (await test.results('pandas-sweep')).map((text) => text.split(',').map(Number));
  expect(rows.map(([rate]) => rate)).toEqual([0.02, 0.05, 0.08]);
  // The median of 30 years at a mean rate r and a deviation of 0.1 is near exp(30 (ln(1 + r) - 0.005)).
  for (const [rate = 0, , median = 0] of rows) expect(Math.log(median)).toBeCloseTo(30 * (Math.log1p(rate) - 0.005), 0);
  expect(await test.buildJobs()).toEqual(builds);
});
