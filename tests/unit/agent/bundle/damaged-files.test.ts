import { chmodSync, linkSync, readdirSync, readFileSync, renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { runChecked } from '#agent/attempt/checked-run.ts';
import { DamagedFileError, FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import { FolderWatch } from '#agent/bundle/folder-watch.ts';
import type { JobRunner } from '#agent/drivers/driver.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { guardFiles } from '#agent/inference/file-guard.ts';
import { currentIdentity } from '#agent/inference/model-file.ts';
import { fileProvider } from '#agent/sandbox/provided-files.ts';
import { writeProbe } from '#agent/telemetry/write-probe.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { damage, DAMAGES } from '#tests/support/damage.ts';
import { packFiles, writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const filesOf = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, n) => [`lib/${n}`, `file ${n}`]));

async function scene(count = 1) {
  const parent = await temporaryFolder('snapshot');
  const root = path.join(parent, 'cache', 'tree');
  const file = path.join(root, 'lib/0');
  writeTree(root, filesOf(count));
  utimesSync(file, 1, 1);
  const watch = new FolderWatch(root);
  onTestFinished(() => watch.close());
  const entries = Object.entries(filesOf(count)).map(([name, text]) => ({ path: name, sha256: sha256Hex(Buffer.from(text)) }));
  return { parent, file, snapshot: await FileSnapshot.take(root, entries, { watches: () => [watch] }) };
}

describe.each([63, 64])('a snapshot of %i files', (count) => {
  it.each(DAMAGES)('names a damaged file: %s', async (kind) => {
    const { file, snapshot } = await scene(count);
    expect(await snapshot.damage()).toBeNull();
    await damage(file, kind);
    expect(await snapshot.damage()).toEqual(new DamagedFileError(file));
  });

  it('notices a write that restores the time, also if the agent then sets another', async () => {
    const { file, snapshot } = await scene(count);
    writeFileSync(file, 'FILE 0');
    utimesSync(file, 1, 1);
    snapshot.change('lib/0', () => utimesSync(file, 2, 2));
    expect(await snapshot.isIntact()).toBe(false);
  });

  it('accepts new permissions, links and the agent’s own times, but not the move of a folder above it', async () => {
    const { parent, file, snapshot } = await scene(count);
    snapshot.change('lib/0', () => utimesSync(file, 2, 2));
    chmodSync(file, 0o666);
    expect(await snapshot.isIntact()).toBe(true);
    linkSync(file, path.join(parent, 'link'));
    expect(await snapshot.isIntact()).toBe(true);
    renameSync(path.join(parent, 'cache'), path.join(parent, 'bin'));
    expect(await snapshot.isIntact()).toBe(false);
  });
});

it('takes no snapshot of a file that has changed since it was verified', async () => {
  const { file } = await scene();
  await damage(file, 'one byte changed');
  const entries = [{ path: '', size: 6, sha256: sha256Hex(Buffer.from('file 0')) }];
  await expect(FileSnapshot.take(file, entries, { verifiedMtimeMs: 1_000 })).rejects.toThrow(DamagedFileError);
});

it('repairs an environment that was damaged through a link of another one, and no intact one', async () => {
  const folder = await temporaryFolder('environments');
  const cache = new EnvironmentCache({ folder: path.join(folder, 'cache'), maxBytes: 1e9, now: Date.now });
  const large = await packFiles(folder, filesOf(70));
  const use = (archive = large) => cache.with({ tenant: 'a', id: archive.id, archive }, async (environment) => environment.folder);
  const first = await use();
  const other = await use(await packFiles(folder, filesOf(1)));
  writeTree(first, { 'lib/__pycache__/new.pyc': 'bytecode' });
  utimesSync(path.join(first, 'lib/1'), 5, 5);
  expect(await use()).toBe(first);
  await damage(path.join(other, 'lib/0'), 'one byte changed');
  expect(readFileSync(path.join(await use(), 'lib/0'), 'utf8')).toBe('file 0');
});

it('an attempt delivers no result or checkpoint after one of its files was damaged, and blames the machine', async () => {
  const { parent, file, snapshot } = await scene();
  const made = vi.fn();
  const runner: JobRunner = {
    async run({ checkpoints, signal }) {
      await damage(file, 'cut short');
      await checkpoints?.made('checkpoint', 1);
      expect(signal.aborted).toBe(true);
      return { ok: true, seconds: 1, size: 0 };
    },
  };
  const request = { outputPath: path.join(parent, 'output'), signal: new AbortController().signal, checkpoints: { made } };
  const result = await runChecked(runner, request as never, { module: snapshot, input: undefined });
  expect(result).toEqual({ ok: false, reason: new DamagedFileError(file).message, machineFailed: true });
  expect(made).not.toHaveBeenCalled();
});

it('a warm worker does not keep the damaged link to a file that was fetched again', async () => {
  const { parent, file } = await scene();
  const provide = fileProvider(parent);
  await provide(new Map([['input', file]]));
  await damage(file, 'emptied');
  rmSync(file);
  writeFileSync(file, 'right');
  await provide(new Map([['input', file]]));
  expect(readFileSync(path.join(parent, 'input'), 'utf8')).toBe('right');
});

it('an engine delivers no token after its file was damaged, and its crash is not blamed on a request', async () => {
  const { file } = await scene();
  const events = { onMessage: vi.fn(), onFault: vi.fn(), onLine: vi.fn(), onExit: vi.fn() };
  const guarded = guardFiles(events, [{ path: file, identity: currentIdentity(file) }]);
  chmodSync(file, 0o666);
  guarded.onMessage({ type: 'tokens', id: 'a', from: 0, ids: [1], text: 'right' });
  await damage(file, 'one byte changed');
  guarded.onMessage({ type: 'tokens', id: 'a', from: 1, ids: [2], text: 'wrong' });
  guarded.onExit('SIGBUS', true);
  expect(events.onMessage.mock.calls).toMatchObject([[{ text: 'right' }]]);
  expect(events.onFault).toHaveBeenCalledWith(new DamagedFileError(file).message);
  expect(events.onExit).toHaveBeenCalledWith('SIGBUS', false);
});

it('an agent reports that it cannot write, until it can', async () => {
  const root = await temporaryFolder('state');
  const work = path.join(root, 'work');
  const probe = writeProbe(realHost().clock, { root, work });
  writeFileSync(work, '');
  expect(await probe()).toEqual({ diskFreeBytes: 0, cannotWrite: 'EEXIST: file already exists' });
  rmSync(work);
  expect([await probe(), readdirSync(root)]).toEqual([{}, []]);
  expect([await probe(), readdirSync(root)]).toEqual([{}, ['work']]);
});
