import { existsSync, mkdtempSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { describe, expect, it, onTestFinished } from 'vitest';

import { preparedProcessOf } from '#agent/attempt/prepare-process.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { outputsProblem, readFileSet } from '#runtime/files/file-set.ts';
import { commandDriver, sandbox as full } from '#tests/support/command-driver.ts';
import { ownSandbox } from '#tests/support/own-sandbox.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

const PROJECT = {
  'a.txt': 'abc',
  'run.sh': '#!/bin/sh',
  'd/x': '1',
  'd/deep/y': '2',
  'e/x': '3',
  'in/other': 'o',
  empty: null,
  l: '-> a.txt',
};
const MODES: Record<string, number> = { key: 0o600, fixed: 0o444, 'in/team': 0o660, priv: 0o700, in: 0o750, 'in/box': 0o550 };
const MANY = Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`many/${n}`, '']));
const DELETED_D = { d: 'deleted', 'd/deep': 'deleted', 'd/deep/y': 'deleted', 'd/x': 'deleted' };

/** Each path with its contents, after its mode if that is not the usual one. */
function readChanges(bytes: Buffer): Promise<Record<string, string>> {
  return readFileSet([bytes], async (reader) => {
    expect(outputsProblem(reader, bytes.length)).toBeNull();
    const changes = Object.fromEntries(reader.deleted.map((name) => [name, 'deleted']));
    for (const entry of reader.entries) {
      const mode = entry.type === 'link' ? undefined : (entry.mode ?? (entry.type === 'file' && entry.executable ? 0o755 : undefined));
      const what = entry.type === 'file' ? await text(reader.contents(entry)) : entry.type === 'link' ? `-> ${entry.target}` : 'folder';
      changes[entry.path] = mode === undefined ? what : `${mode.toString(8)} ${what}`;
    }
    return changes;
  });
}

describe.each([
  { kind: 'copied inputs', sandbox: full, more: {}, runs: hasFullSandbox },
  { kind: 'an overlay', sandbox: full, more: MANY, runs: hasFullSandbox },
  { kind: 'the grade own', sandbox: ownSandbox(), more: {}, runs: process.platform === 'linux' },
])('the changes of a command with $kind', ({ sandbox, more, runs }) => {
  const { folder, run } = commandDriver({ sandbox });
  const layers = [
    writeLayer(folder, { ...PROJECT, ...more, key: 'k', fixed: 'f', priv: null, 'priv/pay': 'p', in: null, 'tagged/CACHEDIR.TAG': '' }),
    writeLayer(folder, { 'in/own': 'mine', 'in/team': 't', 'in/box': null }, { isOwn: true }),
  ].map((layer) => ({
    ...layer,
    entries: layer.entries.map((entry) => (entry.path in MODES ? { ...entry, mode: MODES[entry.path] } : entry)),
  }));

  /** The commands share a warm sandbox, so each also shows that the one before has left nothing. */
  async function attempt(script: string, outputs?: string[]) {
    const place = mkdtempSync(path.join(folder, 'result-'));
    const [outputPath, attachmentPath, failedPath] = [`${place}/output`, `${place}/attachment`, `${place}/failed`];
    const limits = { memoryMiB: 256, timeoutSeconds: 50, outputMiB: 1 };
    const returned = outputs ? { outputs } : { changes: true as const };
    const order = { argv: ['/bin/sh', '-ec', script], env: {}, okExitCodes: [0], cores: 1, gpus: 0, ...returned };
    const notes: string[] = [];
    const process = preparedProcessOf(order, layers, {
      outputPath,
      attachmentPath,
      failedPath,
      limits,
      warn: ({ text }) => notes.push(text),
    });
    const facts = {};
    let hasDiscarded = false;
    for (const key of ['collect', 'collectChanges'] as const) {
      const collect = process[key];
      process[key] &&= (files, collecting) => collect(files, { ...collecting, discards: () => (hasDiscarded = true) });
    }
    const { result, stderr } = await run({ outputPath, attachmentPath, process, explain: (more) => Object.assign(facts, more) });
    const file = result.ok ? (outputs ? outputPath : attachmentPath) : failedPath;
    return { result, stderr, facts, notes, hasDiscarded, bytes: existsSync(file) ? readFileSync(file) : undefined };
  }

  async function changesOf(script: string, outputs?: string[]): Promise<Record<string, string> | undefined> {
    const { result, stderr, bytes } = await attempt(script, outputs);
    expect([result.ok || result.reason, stderr]).toEqual([true, '']);
    if (outputs === undefined) expect(result.ok && result.attachment?.size).toBe(bytes?.length);
    return bytes && readChanges(bytes);
  }

  it.runIf(runs).each<[string, Record<string, string> | undefined]>([
    ['cat a.txt in/own d/x; : <> a.txt; touch gone; rm gone', undefined],
    ['printf 1 > new; mkdir -p n/m o; printf 2 > n/m/.hidden', { new: '1', 'n/m/.hidden': '2', o: 'folder' }],
    ['printf d >> a.txt; printf MINE > in/own', { 'a.txt': 'abcd', 'in/own': 'MINE' }],
    [`printf x 1<> a.txt; printf y 1<> in/own; touch -d @${FILE_TIME} a.txt in/own`, { 'a.txt': 'xbc', 'in/own': 'yine' }],
    ['mv a.txt b.txt', { 'a.txt': 'deleted', 'b.txt': 'abc' }],
    ['rm in/own', { 'in/own': 'deleted' }],
    ['rm -r d empty l', { ...DELETED_D, empty: 'deleted', l: 'deleted' }],
    ['rm -r d; mkdir d', { 'd/deep': 'deleted', 'd/deep/y': 'deleted', 'd/x': 'deleted' }],
    ['mv d t; mv e d; mv t e', { 'd/deep': 'deleted', 'd/deep/y': 'deleted', 'd/x': '3', 'e/deep/y': '2', 'e/x': '1' }],
    ['rm -r d a.txt; printf f > d; mkdir a.txt; : > a.txt/z', { ...DELETED_D, d: 'f', 'a.txt': 'folder', 'a.txt/z': '' }],
    ['chmod +x in/own; chmod -x run.sh; chmod 700 e', { 'in/own': '755 mine', 'run.sh': '#!/bin/sh', e: '700 folder' }],
    ['cp -p key a; cp -p in/team b; mv fixed c', { a: '600 k', b: '660 t', c: '444 f', fixed: 'deleted' }],
    ['cp -a priv bak; cp -a in/box box', { bak: '700 folder', 'bak/pay': 'p', box: '750 folder' }],
    ['mv priv new', { new: '700 folder', 'new/pay': 'p', priv: 'deleted', 'priv/pay': 'deleted' }],
    ['chmod 755 priv in/box', { priv: 'folder', 'in/box': 'folder' }],
    ['printf n > priv/new', { priv: '700 folder', 'priv/new': 'n' }],
    ['chmod 644 key; chmod u+x in/team', { key: 'k', 'in/team': '760 t' }],
    ['umask 077; mkdir p; printf k > p/key; : > s; chmod 6755 s', { p: '700 folder', 'p/key': '600 k', s: '755 ' }],
    [
      'ln -sf run.sh l; ln -s "$PWD/a.txt" d/abs; ln -s gone g; ln -s .. e/up',
      { l: '-> run.sh', 'd/abs': '-> ../a.txt', g: '-> gone', 'e/up': '-> ..' },
    ],
    ['rm -r e; ln -s d e', { e: '-> d', 'e/x': 'deleted' }],
    ['mkfifo pipe; mkdir d/__pycache__ t v; : > d/__pycache__/a; : > t/CACHEDIR.TAG; : > v/pyvenv.cfg; ln -s /bin/sh v/python', undefined],
  ])('are complete after `%s`', async (script, expected) => {
    expect(await changesOf(script)).toEqual(expected);
  });

  it.runIf(runs)('are narrowed by patterns, which also reach into caches', async () => {
    const script = 'rm a.txt d/x; : > b.txt; : > log; mkdir t; : > t/CACHEDIR.TAG; : > t/app';
    expect(await changesOf(script, ['*.txt', 't/app'])).toEqual({ 'a.txt': 'deleted', 'b.txt': '', 't/app': '' });
  });

  it.runIf(runs).each<[string, boolean, string[]?]>([
    ['mkdir .cache; mv a.txt .cache', true],
    ['mv e "$TMPDIR/"', true],
    ['gzip < a.txt > "$TMPDIR/old"; : > a.txt', true],
    ['mv a.txt a.1; touch a.txt', true, ['*.txt']],
    ['echo 1 > "$TMPDIR/log"; : > new', false],
    ['mkdir -p ~/.npm/_logs; echo 1 > ~/.npm/_logs/debug.log; rm a.txt', false],
    ['mkdir __pycache__; : > __pycache__/m.pyc; rm a.txt', false],
  ])('may leave out the former contents of an input after `%s`: %s', async (script, expected, outputs) => {
    expect(await attempt(script, outputs)).toMatchObject({ result: { ok: true }, hasDiscarded: expected });
  });

  it.runIf(runs)('name the caches that were written to, except bytecode', async () => {
    expect((await attempt('mkdir __pycache__ .cache; : > __pycache__/m.pyc; cat tagged/*')).notes).toEqual([]);
    const script = ': > tagged/app; : > new';
    for (const outputs of [undefined, ['.']])
      expect((await attempt(script, outputs)).notes).toEqual([expect.stringMatching(/"tagged".* --output \. --output tagged$/)]);
    expect((await attempt(script, ['.', 'tagged'])).notes).toEqual([]);
    expect(await changesOf(script, ['.', 'tagged'])).toEqual({ new: '', 'tagged/app': '' });
  });

  it.runIf(runs)('include a named output that was up to date, without a warning', async () => {
    const { notes, bytes } = await attempt('true', ['a.txt']);
    expect([notes, bytes && (await readChanges(bytes))]).toEqual([[], { 'a.txt': 'abc' }]);
  });

  it.runIf(runs)('do not depend on the umask of the agent', async () => {
    const umask = process.umask(0o077);
    onTestFinished(() => void process.umask(umask));
    expect(await changesOf('mkdir n; : > d/new')).toEqual({ n: 'folder', 'd/new': '' });
  });

  it.runIf(runs)('come back from a command that fails, or has left a link that leads out', async () => {
    const failed = await attempt('printf 1 > half; exit 3');
    expect(failed.bytes && (await readChanges(failed.bytes))).toEqual({ half: '1' });
    const { result, bytes } = await attempt('printf 1 > model; ln -s /etc/passwd out');
    expect(result).toMatchObject({ reason: expect.stringMatching(/"out" is a symbolic link that leads out.*--output/) as string });
    expect(bytes && (await readChanges(bytes))).toEqual({ model: '1' });
  });

  it.runIf(runs).each(['ln -s /etc/passwd bad', ': > "bad\\\\name"', ': > "$(printf "bad\\\\377")"'])(
    'keep stdout after `%s`, and come back as the reason advises',
    async (mistake) => {
      const script = `echo answer; printf 1 > model; ${mistake}`;
      for (const outputs of [undefined, ['*']]) {
        const { result, facts, bytes } = await attempt(script, outputs);
        expect([result.ok, facts, bytes?.toString()]).toMatchObject([false, { keptStdout: true }, 'answer\n']);
      }
      expect(await changesOf(script, ['model'])).toEqual({ model: '1' });
    },
  );

  it.runIf(runs).each([undefined, ['*']])('fail beyond the limit, which keeps stdout (outputs: %s)', async (outputs) => {
    const { result, facts, bytes } = await attempt('echo answer; truncate -s 2M big; : > small', outputs);
    const reason = expect.stringMatching(/limit of 1 MiB.*--output.*largest are "big" \(2/) as string;
    expect({ ...result, ...facts }).toMatchObject({ reason, keptStdout: true, limit: { name: 'outputMiB', value: 1, needed: 3 } });
    expect(bytes?.toString()).toBe('answer\n');
  });
});
