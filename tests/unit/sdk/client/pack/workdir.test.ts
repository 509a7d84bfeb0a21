import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { packDefinition, type PackedJob } from '#sdk/client/pack-job.ts';
import type { PackOptions } from '#sdk/client/pack/packing.ts';
import { jobOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { bundlesOf, bytesOf, type Files, folderWith, refusalOf, rowsOf } from '#tests/support/packed-jobs.ts';

const CANARY = `CANARY${'x7'.repeat(20)}`;
const KEY = `-----BEGIN RSA PRIVATE KEY-----\n${CANARY}\n`;
const SCHEDULED = { isScheduled: true };

async function pack(folder: string, job: object, options?: PackOptions): Promise<PackedJob> {
  const packed = await packDefinition({ run: 'true', ...job }, folder, randomUUID(), options);
  onTestFinished(() => packed.close());
  return packed;
}

async function sentBy(folder: string, job: object = {}): Promise<string[]> {
  return (await bundlesOf(await pack(folder, job))).flatMap((tree) => Object.keys(tree)).sort();
}

async function allBytesOf(job: PackedJob): Promise<string> {
  return JSON.stringify(job.spec) + (await Promise.all(job.objects.map(({ ref }) => bytesOf(job, ref)))).join();
}

const emptyFiles = (...names: string[]): Files => Object.fromEntries(names.map((name) => [name, '']));

function git(folder: string, line: string): void {
  execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@b.test', ...line.split(' ')], { cwd: folder, stdio: 'pipe' });
}

async function homeWith(files: Files): Promise<string> {
  const home = await folderWith(files);
  vi.stubEnv('HOME', home);
  vi.stubEnv('XDG_CONFIG_HOME', '');
  onTestFinished(() => void vi.unstubAllEnvs());
  return home;
}

describe('an ignored or hidden file', () => {
  const files = { '.gitignore': 'build\nnode_modules\n', ...emptyFiles('build/app', 'build/a b', '.offset', 'node_modules/a/cli.js') };

  it.each<[object, string[]]>([
    [{ run: ['./build/app', '--from=build/a b'] }, ['build/a b', 'build/app']],
    [{ run: ['sh', '-c', 'x=$(cat "build/a b")&&wc<.offset'] }, ['.offset', 'build/a b']],
    [{ run: ['python3', '-c', 'open(".offset")'] }, ['.offset']],
    [{ run: 'cat build/a\\ b >>.offset 2>&1 > build/app' }, ['.offset', 'build/a b']],
    [{ env: { CONFIG: '.offset' } }, ['.offset']],
    [{ run: 'ls build; node node_modules/a/cli.js' }, []],
    [{ run: 'tool -o .offset', outputs: '.offset' }, []],
    [{ run: 'make && build/app', cache: true }, []],
    [{ run: 'build/app', workdir: false }, []],
  ])('is sent if the command names it: %j', async (job, names) => {
    expect(await sentBy(await folderWith(files), job)).toEqual(names);
  });

  it('is sent with the links that lead to it, unless it is outside', async () => {
    const folder = path.join(await folderWith(emptyFiles('p/.v/2/app', 'outer')), 'p');
    symlinkSync('2', path.join(folder, '.v/now'));
    symlinkSync('../outer', path.join(folder, 'link'));
    expect(await sentBy(folder, { run: `cat ${folder}/.v/now/app link ../outer` })).toEqual(['.v/2/app', '.v/now']);
  });

  it('is reported only if nothing checks the job', async () => {
    const folder = await folderWith({ ...files, id_rsa: KEY });
    expect(await pack(folder, {})).toMatchObject({ leftOut: [], warnings: [] });
    expect((await pack(folder, {}, SCHEDULED)).leftOut.map((entry) => `${entry.path} ${entry.reason}`)).toEqual([
      '.gitignore is hidden',
      '.offset is hidden',
      'build/ is ignored by git',
      'id_rsa looks secret',
      'node_modules/ is ignored by git',
    ]);
  });
});

it('gives every shard the file of one shard that the command names', async () => {
  const job = { run: 'diff in/ref {file}', shards: { each: 'in/*' } };
  expect(await sentBy(await folderWith(emptyFiles('in/ref', 'in/a')), job)).toEqual(['in/ref']);
});

describe('git’s rules', () => {
  it('keep tracked files, end at a nested repository, and include the user’s list', async () => {
    await homeWith({ '.config/git/ignore': '*.bak\n' });
    const tracked = ['data/keep', 'kept.log', '.lintrc', '.github/ci.yml', 'gone.log'];
    const others = ['data/big', 'a.log', 'a.bak', '.private', 'inner/b.log', 'inner/b.bak', 'inner/.rc'];
    const folder = await folderWith({ '.gitignore': 'data/\n*.log\n', ...emptyFiles(...tracked, ...others) });
    for (const line of ['init', `add -f .gitignore ${tracked.join(' ')}`, '-C inner init', '-C inner add .rc']) git(folder, line);
    execFileSync('rm', [path.join(folder, 'gone.log')]);
    expect(await sentBy(folder)).toEqual(['.lintrc', 'data/keep', 'inner/.rc', 'inner/b.log', 'kept.log']);
    expect(await sentBy(folder, { exclude: 'data', inputs: 'kept.log', workdir: '.' })).not.toContain('data/keep');
  });

  it('include core.excludesFile, and the excludes of a worktree’s repository', async () => {
    const home = await homeWith({ '.gitconfig': '[core]\nexcludesFile = ~/mine\n', mine: 'a\n', 'main/': '' });
    for (const line of ['init', 'commit --allow-empty -m a', 'worktree add ../linked']) git(path.join(home, 'main'), line);
    for (const name of ['main/.git/info/exclude', 'linked/a', 'linked/b', 'linked/c']) writeFileSync(path.join(home, name), 'b\n');
    expect(await sentBy(path.join(home, 'linked'))).toEqual(['c']);
  });
});

describe('a file that looks secret', () => {
  const secrets = { id_rsa: KEY, 'conf/db.ini': `password=${CANARY}\n`, '.env': `A=1\nAPI_KEY=${CANARY}\n`, '.netrc': CANARY };
  const harmless = { 'token.py': '', 'ca.pem': '-----BEGIN CERTIFICATE-----\n', 'node_modules/a/test.key': '', 'app/.env': 'VAT=25\n' };
  const run = `cat ${Object.keys(secrets).join(' ')}`;

  it.each([{}, { workdir: '.' }, { workdir: '../w.tar' }])('is withheld, although the command names it: %j', async (job) => {
    const inner = Object.entries({ ...secrets, ...harmless }).map(([name, text]) => [`w/${name}`, text]);
    const folder = path.join(await folderWith(Object.fromEntries(inner) as Files), 'w');
    execFileSync('tar', ['-cf', '../w.tar', '.'], { cwd: folder });
    for (const options of [{}, SCHEDULED]) expect(await allBytesOf(await pack(folder, { run, ...job }, options))).not.toContain(CANARY);
    expect(await sentBy(folder, { run, ...job })).toEqual([...Object.keys(harmless), 'conf/'].sort());
  });

  it.each([{ inputs: 'id_rsa' }, { inputs: 'conf' }, { shards: { each: 'id_rsa' } }, { shards: { each: 'conf/' } }])(
    'is sent without a warning by %j',
    async (job) => {
      const packed = await pack(await folderWith(secrets), job);
      expect(await allBytesOf(packed)).toContain(CANARY);
      expect(packed.warnings).toEqual([]);
    },
  );

  it('is found below many files, in each run and after an edit', async () => {
    const many = emptyFiles(...Array.from({ length: 300 }, (_, n) => `${n}.txt`));
    const folder = await folderWith({ ...many, 'a/b/notes': KEY });
    // Findings are cached only for files that are not new.
    const clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 60_000);
    onTestFinished(() => clock.mockRestore());
    const withheld = async () => (await pack(folder, {}, SCHEDULED)).leftOut.map((entry) => entry.path);
    for (let run = 0; run < 2; run++) expect(await withheld()).toEqual(['a/b/notes']);
    writeFileSync(`${folder}/7.txt`, KEY);
    writeFileSync(`${folder}/a/b/notes`, '');
    expect(await withheld()).toEqual(['7.txt']);
  });
});

describe('only named files are sent', () => {
  it.each(['', 'Desktop', 'Documents', 'Downloads', 'Dokumente'])('from ~/%s', async (name) => {
    const files = emptyFiles(...['a', 'b', 'project/c'].map((file) => path.join(name, file)));
    const home = await homeWith({ ...files, '.config/user-dirs.dirs': 'XDG_DOCUMENTS_DIR="$HOME/Dokumente"\n' });
    expect(await sentBy(path.join(home, name), { run: 'wc a' })).toEqual(['a']);
    expect(await sentBy(path.join(home, name), { workdir: '.' })).toEqual(['a', 'b', 'project/c']);
    expect(await sentBy(path.join(home, name, 'project'))).toEqual(['c']);
  });

  it('above 100 MiB, unless nothing checks the job', async () => {
    const folder = await folderWith(emptyFiles('a', 'b', 'large', 'z'));
    truncateSync(path.join(folder, 'large'), 100 * 1024 ** 2 + 1);
    expect(await sentBy(folder, { run: 'cat a z' })).toEqual(['a', 'z']);
    for (const refused of [() => pack(folder, {}, SCHEDULED), () => pack(folder, { publish: [80] }), () => pack(folder, { watch: false })])
      expect(await refusalOf(refused())).toMatchObject({
        code: 'TOO_LARGE',
        path: 'workdir',
        message: `the default working directory ${folder} has more than 100 MiB`,
        fix: expect.stringContaining('`workdir: .`') as string,
      });
  });
});

describe('`exclude`', () => {
  const files = {
    'p/a': '',
    'p/in/1/a': '',
    'p/in/1/b.raw': CANARY,
    'p/in/c.raw': CANARY,
    'p/old/d': CANARY,
    'far/e': CANARY,
    'far/f': '',
  };
  const exclude = ['*.raw', './old/', '../far/e'];

  it.each([
    { run: 'cat in/c.raw old/d' },
    { inputs: ['in', 'old', '../far'] },
    { inputs: ['in/c.raw', 'old/d', '../far/e'] },
    { shards: { each: ['in/*/', 'in/c.raw', 'old/', '../far/*'] } },
    { shards: { files: { root: '.' } } },
    { workdir: '../p.tar' },
  ])('applies to %j', async (job) => {
    const folder = path.join(await folderWith(files), 'p');
    execFileSync('tar', ['-cf', '../p.tar', '.'], { cwd: folder });
    expect(await allBytesOf(await pack(folder, { ...job, exclude }))).not.toContain(CANARY);
  });

  it('leaves the other matches their shards, and refuses a job without any', async () => {
    const folder = await folderWith(emptyFiles('a.raw', 'b'));
    expect((await rowsOf(await pack(folder, { exclude, shards: { each: '*' } }))).map((row) => row.path)).toEqual(['b']);
    expect((await refusalOf(pack(folder, { exclude, shards: { each: '*.raw' } }))).message).toBe('all matches of *.raw are excluded');
  });

  it('takes the paths that a shell gives to --exclude', () => {
    const flags = { workdir: 'sub', exclude: ['*.raw', 'sub/a', path.resolve('sub/b'), '/c'] };
    expect(jobOfFlags(['true'], flags).job.exclude).toEqual(['*.raw', '/a', '/b', '/c']);
  });
});

describe('a secret among the files of the shards', () => {
  const files = { 'in/a.txt': '', 'in/id_rsa': KEY };

  it.each(['in/*', '*/'])('is refused if only the pattern %s matches it', async (each) => {
    await expect(pack(await folderWith(files), { shards: { each } })).rejects.toThrow('in/id_rsa, which looks secret');
  });

  it.each<[object, boolean]>([
    [{ shards: { each: 'in/id_rsa' } }, true],
    [{ shards: { each: 'in/' } }, true],
    [{ shards: { each: 'in/*' }, inputs: ['in'] }, true],
    [{ shards: { each: 'in/*' }, exclude: ['id_rsa'] }, false],
  ])('is sent only if the job names it or its folder: %j', async (job, isSent) => {
    expect((await allBytesOf(await pack(await folderWith(files), job))).includes(CANARY)).toBe(isSent);
  });
});
