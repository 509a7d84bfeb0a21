import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';
import { gunzipSync } from 'node:zlib';

import * as fc from 'fast-check';
import { expect, it } from 'vitest';

import type { Transfer } from '#agent/bundle/transfer.ts';
import { planLayers } from '#agent/drivers/process/working-directory.ts';
import { restoreWorkspace } from '#agent/sessions/workspace/restore-workspace.ts';
import { createWorkspace, type WorkspaceParts } from '#agent/sessions/workspace/workspace.ts';
import { ChangeList } from '#contract/exec/workspace.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { supersededIn } from '#sdk/client/sessions/applied-record.ts';
import { applyChanges, type ApplyOptions } from '#sdk/client/sessions/apply-changes.ts';
import { describeTree, type TreeFiles, writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const { signal } = new AbortController();
const sh = (cwd: string, script: string) => execFileSync('sh', ['-c', `${script}; true`], { cwd, encoding: 'utf8', stdio: 'pipe' });

function entriesOf(folder: string): Entry[] {
  return Object.entries(describeTree(folder)).map(([name, text]) => {
    if (text === 'folder') return { type: 'folder', path: name };
    if (text.startsWith('-> ')) return { type: 'link', path: name, target: text.slice(3) };
    return { type: 'file', path: name, size: 0, sha256: text.slice(0, 64), executable: text.endsWith(' x') };
  });
}

/** A project whose sessions run without a sandbox, and save to a store in memory. */
async function projectOf(files: TreeFiles, maxUploadBytes = Infinity) {
  const folder = await temporaryFolder('project');
  writeTree(folder, files);
  const objects = new Map<string, Uint8Array>();
  let saved: ObjectRef[] = [];
  let sentBytes = 0;
  const store: WorkspaceParts['upload']['store'] = async (list, parts, contents) => {
    sentBytes = 0;
    for (const [sha256, content] of contents) {
      if (content.size > maxUploadBytes) throw new Error('the machine has stopped');
      objects.set(sha256, await joinChunks(content.read(0, content.size)));
      sentBytes += content.size;
    }
    const lost = parts.flatMap(({ sha256 }) => (objects.has(sha256) ? [] : sha256));
    if (lost.length === 0) saved = [list, ...parts];
    return lost;
  };

  async function start(maxBytes = 64 * MIB) {
    const attempt = { folder: await temporaryFolder('attempt'), transfer: { signal } as Transfer, now: Date.now };
    const order = { start: saved.map((ref) => ({ ...ref, bytes: objects.get(ref.sha256) })), isRestart: false, keepsHome: true, maxBytes };
    const layers = [{ folder, entries: entriesOf(folder), isOwn: false }];
    const restored = await restoreWorkspace(order, layers, attempt);
    const workdir = await temporaryFolder('work');
    for (const entry of planLayers([...layers, restored.layer]).entries.values())
      if (entry.kind === 'file') cpSync(path.join(entry.layer, entry.path), path.join(workdir, entry.path));
      else writeTree(workdir, { [entry.path]: entry.kind === 'link' ? `-> ${entry.target}` : null });
    for (const name of restored.deleted) rmSync(path.join(workdir, name), { recursive: true });
    const outputs = { patterns: ['.'], maxBytes, areAll: true };
    const workspace = createWorkspace({ ...attempt, order, restored, layers, outputs, upload: { store }, possibleLosses: () => 0 });
    const warnings: string[] = [];
    workspace.start({ workdir, tmp: '' }, (text) => warnings.push(text));
    async function run(script: string) {
      const output = sh(workdir, `HOME=${workspace.home}; ${script}`);
      await workspace.saveLast({ workdir, tmp: '' }, false, signal);
      return { output, sentBytes };
    }
    return { workdir, warnings, run };
  }

  function apply(options?: ApplyOptions, change = (list: ChangeList) => list) {
    const id = saved[0]?.sha256 ?? '';
    const list = change(ChangeList.parse(JSON.parse(gunzipSync(objects.get(id) ?? '').toString())));
    const sessionPart = async (_: string, n: number) => new Response(objects.get(list.parts[n]?.sha256 ?? ''));
    return applyChanges({ sessionChanges: async () => ({ ...list, id }), sessionPart }, 'job', folder, options);
  }
  return { folder, objects, start, apply, limitUploads: (bytes) => void (maxUploadBytes = bytes) };
}

const FILES = { a: 'a', 'b/a': 'ba', 'b/b/a': 'bba', c: '' };
const PATH = fc.constantFrom('a', 'b', 'c', 'b/a', 'b/b', 'b/b/a', 'a/b');
const STEP = fc.oneof(
  fc.tuple(PATH, fc.nat()).map(([name, n]) => `rm -rf ${name}; echo ${n} > ${name}`),
  fc.tuple(PATH, PATH).map(([from, to]) => `mv ${from} ${to}`),
  // How much cp copies of a folder into itself depends on the order of its inodes.
  fc.tuple(PATH, PATH).map(([from, to]) => `cp -a ${from} copy; mv copy ${to}; rm -rf copy`),
  PATH.map((name) => `rm -r ${name}`),
  PATH.map((name) => `rm ${name}; mkdir -p ${name}`),
  PATH.map((name) => `rm -r ${name}; ln -s nowhere ${name}`),
  PATH.map((name) => `chmod +x ${name}`),
);
const SCRIPT = fc.array(STEP, { minLength: 1, maxLength: 4 }).map((steps) => steps.join('; '));

it('continued sessions and --apply give the files of the same steps done locally', async () => {
  const property = fc.property(fc.array(fc.tuple(SCRIPT, fc.boolean()), { minLength: 2, maxLength: 3 }), async (days) => {
    const project = await projectOf(FILES);
    const local = await projectOf(FILES);
    for (const [script, applies] of days) {
      const session = await project.start();
      expect([describeTree(session.workdir), session.warnings]).toEqual([describeTree(local.folder), []]);
      await session.run(script);
      sh(local.folder, script);
      if (applies) await project.apply();
    }
    expect(await project.apply()).toMatchObject({ conflicts: [], failed: [] });
    expect(describeTree(project.folder)).toEqual(describeTree(local.folder));
  });
  await fc.assert(property, { numRuns: 6 });
});

it('a merge with local edits loses no new contents of either side', async () => {
  const property = fc.property(SCRIPT, SCRIPT, async (remote, local) => {
    const project = await projectOf(FILES);
    const contentsOf = (folder: string) => Object.values(describeTree(folder));
    const original = contentsOf(project.folder);
    const session = await project.start();
    await session.run(remote);
    sh(project.folder, local);
    const made = [session.workdir, project.folder].flatMap(contentsOf).filter((each) => !original.includes(each));
    const next = await project.start();
    expect((await project.apply()).failed).toEqual([]);
    expect(describeTree(project.folder)).toEqual(describeTree(next.workdir));
    expect(contentsOf(project.folder)).toEqual(expect.arrayContaining(made));
  });
  await fc.assert(property, { numRuns: 10 });
});

it('a save costs about its changes, also after a rename and on the next day, and replaces lost parts', async () => {
  const project = await projectOf({ input: Buffer.alloc(2 * MIB) });
  const session = await project.start();
  expect((await session.run('head -c 3M /dev/urandom > model; head -c 2M /dev/urandom > ~/package')).sentBytes).toBeLessThan(5.1 * MIB);
  expect((await session.run('echo 1 > notes; mv model best')).sentBytes).toBeLessThan(2_000);
  const next = await project.start();
  expect(await next.run('echo 2 > notes; wc -c < ~/package')).toSatisfy(
    ({ output, sentBytes }) => output === `${2 * MIB}\n` && sentBytes < 2_000,
  );
  project.objects.clear();
  expect((await next.run('true')).sentBytes).toBeGreaterThan(5 * MIB);
});

it('a file that outgrows the limit keeps its last saved contents, and does not count as deleted', async () => {
  const project = await projectOf({ input: 'input' });
  const session = await project.start(MIB);
  await session.run('echo small > log');
  await session.run('truncate -s 2M log input; echo new > notes');
  expect(session.warnings).toEqual([expect.stringContaining('is not saved'), expect.stringContaining('is not saved')]);
  await project.apply();
  expect(sh(project.folder, 'cat log notes input')).toBe('small\nnew\ninput');
});

it('a last save that is cut off has the small files, and the next session and --apply name the large one', async () => {
  const project = await projectOf({}, MIB);
  await (await project.start(128 * MIB)).run('truncate -s 64M model; echo new > notes');
  expect((await project.start()).warnings).toEqual([expect.stringContaining('"model" are lost')]);
  expect(await project.apply()).toMatchObject({ changes: [{ path: 'notes' }], failed: [{ path: 'model' }] });
});

it('a last save that is cut off keeps the large file that a new one replaces, and names those of the home folder', async () => {
  const project = await projectOf({});
  const session = await project.start(256 * MIB);
  await session.run('mkdir old; touch old/small; truncate -s 64M old/model');
  project.limitUploads(MIB);
  await session.run('rm -r old; echo new | tee notes > model; truncate -s 64M model ~/library');
  const next = await project.start();
  expect(sh(next.workdir, 'ls old; cat notes')).toBe('model\nnew\n');
  expect(next.warnings).toEqual([expect.stringContaining('"model" are lost'), expect.stringContaining('"~/library" are lost')]);
});

it('--apply writes neither outside the project nor into .git, and hidden files only when allowed', async () => {
  const outside = await temporaryFolder('outside');
  const project = await projectOf({});
  const session = await project.start();
  await session.run(`mkdir -p .git sub/.GIT data; touch .git/config sub/.GIT/x data/x .envrc; ln -s ${outside} out; ln -s .git repo`);
  writeTree(project.folder, { data: `-> ${outside}` });
  const { hidden, refused } = await project.apply({ hidden: async (paths) => paths.join() !== '.envrc' });
  expect([hidden, refused.map((each) => each.path)]).toEqual([['.envrc'], ['.git', 'out', 'repo', 'sub/.GIT']]);
  expect(Object.keys(describeTree(project.folder)).sort()).toEqual(['data', 'data.session', 'data.session/x', 'sub']);
  expect((await project.apply({ hidden: true })).changes).toContainEqual({ action: 'added', path: '.envrc' });
  const leaving = (list: ChangeList) => ({ ...list, changes: list.changes.map((each) => ({ ...each, path: `../${each.path}` })) });
  await expect(project.apply({}, leaving)).rejects.toThrow('relative path');
  expect(describeTree(outside)).toEqual({});
});

it('--apply keeps a local edit, can be repeated, and changes nothing if a part is damaged', async () => {
  const project = await projectOf({ 'plot.ipynb': 'v0', gone: '' });
  await (await project.start()).run('printf session > plot.ipynb; rm gone');
  writeTree(project.folder, { 'plot.ipynb': 'local' });
  const before = describeTree(project.folder);
  const damaged = (list: ChangeList): ChangeList => JSON.parse(JSON.stringify(list).replace('"offset":0', '"offset":1'));
  await expect(project.apply({}, damaged)).rejects.toThrow('nothing was applied');
  expect(describeTree(project.folder)).toEqual(before);
  expect((await project.apply()).conflicts).toEqual([{ path: 'plot.ipynb', savedAs: 'plot.session.ipynb' }]);
  expect((await project.apply()).changes).toEqual([]);
  expect(['plot.ipynb', 'plot.session.ipynb'].map((name) => readFileSync(path.join(project.folder, name), 'utf8'))).toEqual([
    'local',
    'session',
  ]);
  expect((await supersededIn(project.folder))?.paths).toEqual(['plot.ipynb']);
});
