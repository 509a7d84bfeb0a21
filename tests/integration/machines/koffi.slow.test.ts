import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { readdirSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { generateKeyPair } from '#runtime/identity/keys.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { allKoffiBinaries, KOFFI_BINARIES } from '#runtime/release/koffi-binaries.ts';
import { verifyPackage } from '#runtime/release/open-package.ts';
import { packAgent } from '#runtime/release/pack-agent.ts';
import { addCompiledModules } from '#tests/support/fixtures.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { addKoffiBinaries } from '../../../scripts/package/compile.ts';

/** Needs the npm registry once, for the binaries of other platforms. */

const PLATFORMS = ['darwin', 'linux', 'musl', 'win32'].flatMap((system) => [`${system}_arm64`, `${system}_x64`]);

const evaluate = (cwd: string, code: string): string =>
  execFileSync(process.execPath, ['--input-type=module', '-e', code], { cwd, encoding: 'utf8', env: {} }).trim();

it('an agent package has koffi for every system within 15 MB, and loads it only on use', async () => {
  const key = generateKeyPair();
  const bytes = await packAgent({ key, version: '1.0.0', createdAt: 0, warn: (message) => expect.unreachable(message) });
  process.stdout.write(`agent package: ${bytes.length} bytes\n`);
  expect(bytes.length).toBeLessThan(15e6);
  const folder = await temporaryFolder('agent');
  await verifyPackage(bytes, key.publicKey).unpack(folder);
  const binaries = path.join(folder, 'node_modules/koffi/build/koffi');
  expect(readdirSync(binaries).sort()).toEqual(PLATFORMS);

  const load = "const { loadKoffi } = await import('./runtime/os/koffi.js');";
  const isLoaded = "process.report.getReport().sharedObjects.some((file) => file.endsWith('koffi.node'))";
  const call = "loadKoffi().load('libc.so.6').func('int abs(int)')(-7)";
  const code = `process.report.excludeNetwork = true; ${load} await import('./agent/agent.js'); console.log(${isLoaded}, ${call}, ${isLoaded})`;
  expect(evaluate(folder, code)).toBe('false 7 true');

  rmSync(binaries, { recursive: true });
  expect(evaluate(folder, `${load} try { loadKoffi() } catch (error) { console.log(error.message) }`)).toMatch(
    /does not load on .*join again/,
  );
});

it('the npm package packs koffi for every system without npm, and its own binary with a warning if the others are missing', async () => {
  const installed = await temporaryFolder('installed');
  const dist = path.join(installed, 'dist');
  await addCompiledModules(dist);
  await addKoffiBinaries(dist);
  symlinkSync(path.join(ROOT, 'node_modules'), path.join(installed, 'node_modules'));
  const code = `const { agentPackageContents } = await import('./runtime/release/package-files.js');
    const { files } = await agentPackageContents((message) => console.log(message));
    console.log([...files.keys()].filter((name) => name.endsWith('.node')).map((name) => name.split('/').at(-2)).sort().join())`;
  expect(evaluate(dist, code)).toBe(PLATFORMS.join());
  const digest = `const { allKoffiBinaries } = await import('./runtime/release/koffi-binaries.js');
    console.log((await import('node:crypto')).hash('sha256', (await allKoffiBinaries()).get('win32_x64/koffi.node')))`;
  expect(evaluate(dist, digest)).toBe(hash('sha256', (await allKoffiBinaries()).get('win32_x64/koffi.node') ?? ''));
  rmSync(path.join(dist, KOFFI_BINARIES), { recursive: true });
  expect(evaluate(dist, code)).toMatch(/only for this platform.*\nlinux_\w+,musl_\w+$/);
});
