import { randomBytes } from 'node:crypto';
import { cp, mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { create } from 'tar';
import { expect, it, onTestFinished, vi } from 'vitest';

import { BulkWork } from '#agent/bulk/bulk-work.ts';
import { FULL_SPEED } from '#agent/bulk/speed-rules.ts';
import { Caches } from '#agent/bundle/caches.ts';
import { EngineInstalls } from '#agent/engines/engine-installs.ts';
import { engineFiles, engineFolder, ENGINES, pinsOf } from '#agent/engines/engines.ts';
import { installEngine } from '#agent/engines/install-engine.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { Log } from '#runtime/observe/log.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const places = vi.hoisted(() => ({ ROOT: '', CACHE_FOLDER: '' }));
// A clone would find the engines that are installed beside its source.
vi.mock('#runtime/programs/locations.js', async (original) => Object.assign(places, await original<object>(), { IS_CLONE: false }));
vi.stubEnv('CORPGRID_ENGINE_MIRROR', '');

const LIBRARY = randomBytes(100_000);
const log: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => log };

/** A release that pins one archive, which is laid out like those of llama.cpp. */
async function scene() {
  const cwd = (places.ROOT = places.CACHE_FOLDER = await temporaryFolder('release'));
  await mkdir(path.join(cwd, 'build'));
  await writeFile(path.join(cwd, 'build/a.so.1.0'), LIBRARY);
  for (const [target, link] of Object.entries({ 'a.so.1.0': 'a.so.1', 'a.so.1': 'a.so' }))
    await symlink(target, path.join(cwd, 'build', link));
  const archive = Buffer.concat(await Array.fromAsync(create({ cwd, gzip: true }, ['build'])));
  const server = await serveFile(archive);
  const archives = [{ url: `${server.url}/a.tar.gz`, sha256: sha256Hex(archive), size: archive.length, files: '*' }];
  for (const engine of ENGINES) await cp(pinsOf(engine, path.resolve(import.meta.dirname, '../../..')), pinsOf(engine, cwd));
  await writeFile(pinsOf('cuda-13', cwd), JSON.stringify([{ platform: `${process.platform}-${process.arch}`, archives }]));
  const bulk = new BulkWork(realHost(), true);
  const caches = new Caches({ readDisk: () => Promise.reject(new Error('unknown')), now: () => 0, isBusy: () => false });
  const installs = new EngineInstalls({ bulk, caches, stateFolder: undefined, log });
  onTestFinished(() => installs.close().then(() => server.close()));
  const notes: string[] = [];
  const waiter = { signal: new AbortController().signal, onProgress: (text: string) => void notes.push(text) };
  return { server, bulk, caches, notes, need: (isOptional = false) => installs.need('cuda-13', waiter, isOptional) };
}

it('an engine’s download stops for a pause and for the user, and continues behind its last byte', async () => {
  const { server, bulk, caches, notes, need } = await scene();
  server.holdAfter = 50_000;
  const loads = Promise.all([need(), need()]);
  await expect.poll(() => notes.at(-1)).toMatch(/^installing the cuda-13 engine: [\d.]+ KiB received$/);
  for (const change of [{ paused: { until: null } }, { owner: 'present' as const }]) {
    bulk.update({ ...UNKNOWN_VITALS, ...change });
    expect(bulk.describe()).toEqual([{ what: 'the cuda-13 engine', activity: 'download', speed: 'waiting' }]);
    await expect(need(true)).rejects.toThrow('is installed when the machine is idle');
  }
  server.holdAfter = undefined;
  bulk.update(UNKNOWN_VITALS);
  await loads;
  expect(server.requests.map(({ range }) => range)).toEqual(['bytes=0-', 'bytes=50000-']);
  expect(LIBRARY.equals(await readFile(path.join(engineFiles('cuda-13'), 'a.so')))).toBe(true);
  await expect.poll(() => caches.engineBytes).toBe(540 * MIB);
});

it('an archive that differs from its pinned hash is not installed', async () => {
  const { server, caches, need } = await scene();
  server.spoil = (bytes) => bytes.map((byte) => byte ^ 1);
  await expect(need()).rejects.toThrow('does not match its pinned hash');
  expect([await readdir(engineFolder('cuda-13')), caches.engineBytes]).toEqual([[], 0]);
});

it('npm does not install an engine on a machine with a limit on its bandwidth', async () => {
  const { bulk } = await scene();
  bulk.update({ ...UNKNOWN_VITALS, limits: [{ bandwidthMbit: 4 }] });
  const paced = { pace: bulk.pace('an engine', FULL_SPEED), signal: new AbortController().signal };
  await expect(installEngine('webgpu', paced)).rejects.toThrow('cannot keep to this machine’s --bandwidth');
});

it('an engine that exceeds the disk limit is not downloaded', async () => {
  const { server, caches, need } = await scene();
  caches.limitBytes = 500 * MIB;
  await expect(need()).rejects.toThrow(/the cuda-13 engine: .* limits the disk space/);
  expect(server.requests).toEqual([]);
});
