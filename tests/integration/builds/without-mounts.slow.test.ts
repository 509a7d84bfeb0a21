import { mkdtempSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { zstdDecompressSync } from 'node:zlib';

import { expect, it } from 'vitest';

import { withBuilds } from '#agent/builds/build-driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import { openLibSystem } from '#agent/sandbox/seatbelt/libsystem.ts';
import { createSeatbelt } from '#agent/sandbox/seatbelt/seatbelt.ts';
import type { BuildOrder } from '#contract/environments/environment-request.ts';
import { readHead } from '#runtime/environments/archive.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { anySandbox as best, commandDriver } from '#tests/support/command-driver.ts';
import { archiveOf, PLATFORM } from '#tests/support/environments.ts';
import { ownSandbox } from '#tests/support/own-sandbox.ts';
import { compileLibSystem, writeSandboxExec } from '#tests/support/platforms/seatbelt-doubles.ts';
import { runCommand } from '#tests/support/run-command.ts';

/** Real packages, built and used with and without mounts. */

const own = ownSandbox();
const [inBest, inOwn] = [commandDriver({ sandbox: best }), commandDriver({ sandbox: own })];

/** Returns a function that installs the built environment for a sandbox. */
async function build(sandbox: Sandbox, order: BuildOrder) {
  const folder = mkdtempSync(path.join(inOwn.folder, 'with space-'));
  const context = { host: realHost(), sandbox, gpus: null, trialFolder: folder };
  const [driver, outputPath] = [withBuilds(createProcessDriver(context), context), path.join(folder, 'archive')];
  const limits = { memoryMiB: 4096, timeoutSeconds: 500, outputMiB: 2048 };
  const { result, stderr } = await runCommand(driver, folder, { outputPath, limits, process: { build: order } });
  await driver.close();
  expect(result, stderr).toMatchObject({ ok: true });
  const archive = archiveOf(readFileSync(outputPath), '');
  const id = sha256Hex(zstdDecompressSync((await readHead(archive)).compressedManifest));
  return (user: Sandbox) => {
    const options = {
      folder: mkdtempSync(path.join(folder, 'cache-')),
      maxBytes: 2 ** 31,
      now: Date.now,
      relocates: user.own !== undefined,
    };
    return new EnvironmentCache(options).with({ tenant: 'a', id, archive }, async (environment) => environment);
  };
}

/** A console script, a path in a binary, one in bytecode, and one in a variable. */
const PYTHON = `pygmentize -V | cut -c1-8; python -c '
import os, ssl, sysconfig
print(*map(os.path.exists, [ssl.get_default_verify_paths().openssl_cafile, sysconfig.get_config_var("LIBDIR"), os.environ["CONDA_PREFIX"]]))'`;
const WORKS = 'Pygments\nTrue True True\n';

it('what the grade own builds works there and under bubblewrap', async () => {
  // docopt has only a source distribution.
  const request = { pip: ['pygments', 'docopt'], npm: { manifest: { dependencies: { semver: '7' } } } };
  const install = await build(own, { platform: PLATFORM, request });
  const run = `${PYTHON}; python -m docopt && echo 'import "semver"' >a.mjs && node a.mjs && semver 1.2.3`;
  expect(await inOwn.outputOf({ run, process: { environment: await install(own) } })).toBe(`${WORKS}1.2.3\n`);
  expect(await inBest.outputOf({ run, process: { environment: await install(best) } })).toBe(`${WORKS}1.2.3\n`);
});

it('what bubblewrap builds works in the grade own', async () => {
  const install = await build(best, { platform: PLATFORM, request: { pip: ['pygments'] } });
  expect(await inOwn.outputOf({ run: PYTHON, process: { environment: await install(own) } })).toBe(WORKS);
});

it('the doubles of Seatbelt build an environment for macOS', async () => {
  const library = compileLibSystem(inOwn.folder);
  const seatbelt = createSeatbelt({
    sandboxExec: writeSandboxExec(mkdtempSync(path.join(inOwn.folder, 'double-'))),
    library,
    system: openLibSystem(library),
  });
  const install = await build(seatbelt, { platform: 'darwin-arm64', request: { pip: ['pygments'] } });
  const { folder, variables } = await install(seatbelt);
  expect(variables).toMatchObject({ PATH: '/corpgrid/env/bin', CONDA_PREFIX: '/corpgrid/env' });
  // A 64-bit Mach-O file for ARM.
  expect(readFileSync(path.join(folder, 'bin/python')).toString('hex', 0, 8)).toBe('cffaedfe0c000001');
  expect(readFileSync(path.join(folder, 'bin/pygmentize'), 'utf8')).toMatch(/^#!\/usr\/bin\/env python/);
});
