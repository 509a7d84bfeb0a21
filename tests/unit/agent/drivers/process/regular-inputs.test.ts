import { execFileSync } from 'node:child_process';
import { chmodSync, createReadStream, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { preparedProcessOf } from '#agent/attempt/prepare-process.ts';
import { MAX_COPIED } from '#agent/drivers/process/working-directory.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { commandDriver, sandbox } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';

/** A command gets the local result whether its inputs are copies or an overlay. */

const FILES = {
  'in/a': 'one\n',
  'in/sub/b': 'two\n',
  'in/sub/deep/run': '#!/bin/sh\necho ran',
  'in/empty': null,
  'in/link': '-> a',
  'other/c': 'three\n',
};
/** With their folders, and the folder `many`. */
const ENTRIES = 11;
const many = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, n) => [`many/${n}`, `${n}\n`]));
const [AT_LIMIT, ABOVE] = [many(MAX_COPIED.entries - ENTRIES), many(MAX_COPIED.entries - ENTRIES + 1)];
const LARGE = { 'many/0': 'x'.repeat(MAX_COPIED.bytes) };
const LIST = `find . -mindepth 1 ! -path './many/*' -printf '%y %m %P\\n' -type f -printf '%n %s %P\\n' | sort`;
const perl = (code: string): string => `perl -e '${code} or print "$!\\n"'`;

const SCRIPTS = {
  'searching and packing':
    'find . -type f | wc -l; grep -rl . . | wc -l; tar cf - . | tar tvf - | cut -c1 | sort | uniq -c; in/sub/deep/run',
  'editing and deleting':
    'sed -i s/one/1/ in/a; echo more >>in/sub/b; chmod 600 in/sub/b; gzip -n other/c; rm -r in/sub/deep; mkdir in/sub/deep; cat in/a in/sub/b',
  'hard links':
    'ln in/a second; echo more >>second; cp -al in/sub linked; cat in/a; test in/a -ef second; mv in/a moved; ln many/0 third; test many/0 -ef third',
  'linking a locked file': 'exec 9<in/a; flock 9; ln in/a second; flock -n in/a echo free || echo locked',
  'renaming folders': [
    'echo new >in/sub/new; chmod 555 in/sub/deep',
    `(cd in; ${perl('rename "sub/", "../other/moved"')})`,
    perl('rename "in", "other"'),
    perl('rename "other", "in/empty"'),
    perl('rename "$ENV{PWD}/in", "out"'),
    'mkdir in; cat out/link out/empty/moved/b; stat -c %a out/empty/moved/deep; chmod -R u+w out',
  ].join('; '),
  'renaming folders at once': `${perl('rename "in", "x"')} & ${perl('rename "other", "y"')} & wait`,
};

describe.runIf(hasFullSandbox).each([
  { kind: 'at the limit of copies', more: AT_LIMIT, isOverlay: false },
  { kind: 'above that count', more: ABOVE, isOverlay: true },
  { kind: 'above that size', more: LARGE, isOverlay: true },
  { kind: 'that are large and the shard’s own', more: LARGE, isOwn: true, isOverlay: true },
  { kind: 'on a machine without overlays', more: ABOVE, isOverlay: false, hasOverlays: false },
])('inputs $kind', ({ more, isOwn = false, isOverlay, hasOverlays = true }) => {
  const { folder, run, outputOf, reasonOf, sandboxes } = commandDriver(hasOverlays ? {} : { sandbox: { ...sandbox, overlays: undefined } });
  const timeOf = (name: string): number => (1_700_000_000 + name.length) * 1e6 + 500_000;
  const layer = writeLayer(folder, { ...FILES, ...more }, { isOwn, timeOf });
  const process = { layers: [layer] };

  it(`are ${isOverlay ? 'an overlay' : 'copies'}`, async (context) => {
    const problem = isOverlay ? await sandbox.overlays?.problemIn(folder) : null;
    // A folder that is itself on an overlay, as in a container, cannot hold the changes of one.
    if (problem?.startsWith('mounting an overlay') !== false && problem !== null) context.skip(problem);
    expect(await outputOf({ run: 'grep -c "lowerdir=/corpgrid" /proc/mounts; true', process }), problem ?? '').toBe(
      isOverlay ? '1\n' : '0\n',
    );
  });

  it.each(Object.entries(SCRIPTS))('give the local result of %s', async (name, script) => {
    const local = path.join(folder, name);
    execFileSync('cp', ['-R', layer.folder, local]);
    const text = `set -e; export LC_ALL=C; ${script}; ${LIST}`;
    expect(await outputOf({ run: text, process })).toBe(execFileSync('sh', ['-c', text], { cwd: local, encoding: 'utf8' }));
  });

  it('can be a repository that git clones', async () => {
    const { folder: repository } = writeLayer(folder, { 'repository/file': 'text' });
    execFileSync('sh', ['-c', 'cd repository; git init -q --template=; git add .; git -c user.name=a -c user.email=a@b commit -qm first'], {
      cwd: repository,
    });
    const found = readdirSync(repository, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
    const files = found.map(({ parentPath, name }) => path.join(parentPath, name));
    const entries = await Promise.all(files.map((file) => describeFile(file, path.relative(repository, file))));
    const layers = [layer, { folder: repository, entries, isOwn }];
    expect(await outputOf({ run: 'git clone -q repository clone && cat clone/file', process: { layers } })).toBe('text');
  });

  it('are seen whole or not at all by a process beside the one that renames their folder, or the shard fails', async () => {
    const { output, result } = await run({ run: 'mv many moved & while test -d many; do ls many | wc -l; done; wait', process });
    const partial = output?.split('\n').filter((count) => ![0, Object.keys(more).length].includes(Number(count)));
    if (result.ok) expect(partial).toEqual([]);
    else expect(result.reason).toContain('GRID_INPUTS=copies');
  });

  it('are named as a possible cause of an interrupted call only if they are an overlay', async () => {
    const { stdout, stderr } = await run({ run: 'cat /proc/mounts; echo "[Errno 4] Interrupted system call" >&2; false', process });
    expect(stderr.includes('GRID_INPUTS')).toBe(stdout.includes('lowerdir=/corpgrid'));
  });

  it('are not named as the cause of an interrupted call that a command has recovered from', async () => {
    expect((await run({ run: 'echo "EINTR, trying again" >&2', process })).stderr).not.toContain('GRID_INPUTS');
  });

  it('have their times, also after their folder is renamed', async () => {
    const times = (root: string): string => `stat -c %.1Y ${root}/a ${root}/sub ${root}/link ${root}/sub/b`;
    const expected = [4, 6, 7, 8].map((n) => `170000000${n}.5\n`).join('');
    expect(await outputOf({ run: `${times('in')}; cp -al in linked; mv in out; ${times('out')}`, process })).toBe(expected + expected);
  });

  it('change neither for the cache, nor for a shard beside or after the one that overwrites them', async () => {
    const script =
      'cat in/a in/sub/b; ls in; echo bad >in/a; touch in/new; rm -r in/sub; for f in /corpgrid/layers/*/in/a; do echo bad >$f; done; true';
    const shard = () => outputOf({ run: script, process });
    const first = await Promise.all([shard(), shard()]);
    const warm = sandboxes();
    expect(new Set([...first, await shard()])).toEqual(new Set(['one\ntwo\na\nempty\nlink\nsub\n']));
    expect(warm).toEqual(expect.arrayContaining(sandboxes()));
    expect(readFileSync(path.join(layer.folder, 'in/a'), 'utf8')).toBe('one\n');
  });

  it('form one union with other layers, also with those of a strict umask', async () => {
    const below = [writeLayer(folder, { 'in/hidden': 'x', 'other/kept': '4' }), writeLayer(folder, { in: 'file' })];
    chmodSync(path.join(below[0]?.folder ?? '', 'other/kept'), 0o600);
    chmodSync(below[0]?.folder ?? '', 0o700);
    const layers = [...below, layer, layer, writeLayer(folder, { 'in/a': '1', 'in/own': '2' }, { isOwn: true })];
    expect(await outputOf({ run: 'cat in/a in/own other/kept; echo in/*', process: { layers } })).toBe(
      '124in/a in/empty in/link in/own in/sub\n',
    );
  });

  it('are outputs if they were changed, moved, linked or named', async () => {
    const [outputPath, limits] = [path.join(folder, 'outputs'), { memoryMiB: 256, timeoutSeconds: 50, outputMiB: 1 }];
    const order = { env: {}, okExitCodes: [0], cores: 1, gpus: 0, outputs: ['**/*', 'other/c'] };
    const { collect } = preparedProcessOf(order, [layer], { outputPath, limits });
    const { result } = await run({
      run: 'echo x >>in/a; mv in/sub/deep moved; ln -s in/sub/b copy',
      outputPath,
      process: { ...process, collect },
    });
    expect(result).toMatchObject({ ok: true });
    const names = await readFileSet(createReadStream(outputPath), ({ entries }) => entries.map((entry) => entry.path));
    expect(names).toEqual(['copy', 'in/a', 'moved/run', 'other/c']);
  });

  it('do not count as scratch space when they are changed, and add none', async () => {
    const limits = { scratchMiB: 2 };
    expect(await outputOf({ run: 'touch many/*; mv many moved; echo ok', limits, process })).toBe('ok\n');
    expect(await reasonOf({ run: 'for n in 1 2 3 4 5; do head -c 1M /dev/zero >$n; done', limits, process })).toContain('scratch');
  });

  it('give the local result or an error when a process is in a folder that is renamed', async () => {
    const { output, result } = await run({ run: 'cd other; mv ../other ../moved; cat c; true', process });
    if (result.ok) expect(output).toBe('three\n');
    else expect(result).toMatchObject({ reason: expect.stringContaining('GRID_INPUTS=copies'), machineFailed: false });
    const advised = { ...process, env: { GRID_INPUTS: 'copies' } };
    expect(await outputOf({ job: 'advised', run: 'cd other; mv ../other ../moved; cat c', process: advised })).toBe('three\n');
  });
});
