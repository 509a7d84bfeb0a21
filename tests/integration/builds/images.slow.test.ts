import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { GENERATED_ETC } from '#agent/sandbox/process-tree.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { type BuildGrid, startBuildGrid } from '#tests/support/builds/build-grid.ts';
import { type DockerRegistry, LOGIN, startDockerRegistry } from '#tests/support/builds/docker-registry.ts';
import { describeTree, PLATFORM, type TarEntry, tarOf, writeTree } from '#tests/support/environments.ts';

/** The real crane and Debian's registry. Images build fastest, so they also show what is the same for all builds. */

const RELEASE = 'NAME="Test Linux"\n';
const [OWN_ARCH, OTHER_ARCH] = process.arch === 'arm64' ? ['arm64', 'amd64'] : ['amd64', 'arm64'];
const link = (name: string, linkpath: string): TarEntry => ({ path: name, type: 'SymbolicLink', linkpath });
const LAYERS: TarEntry[][] = [
  [
    { path: 'bin/busybox', text: readFileSync('/bin/busybox'), mode: 0o755 },
    ...['sh', 'cat', 'echo'].map((name) => link(`bin/${name}`, '/bin/busybox')),
    { path: 'usr/lib/os-release', text: 'replaced' },
    link('etc/os-release', '../usr/lib/os-release'),
    { path: 'app/deleted', text: 'a' },
    { path: 'app/opaque/old', text: 'b' },
  ],
  [
    { path: 'usr/lib/os-release', text: RELEASE },
    { path: 'app/.wh.deleted' },
    { path: 'app/opaque/.wh..wh..opq' },
    { path: 'app/opaque/new', text: 'c' },
    { path: 'app/twin', type: 'Link', linkpath: 'app/opaque/new' },
  ],
];

let folder: string;
let registry: DockerRegistry;
let test: BuildGrid;

const umoci = (...args: string[]): Buffer => execFileSync('umoci', args, { cwd: folder, stdio: 'pipe' });
const logIn = (auth: string): void =>
  writeTree(test.machine.home, { '.docker/config.json': JSON.stringify({ auths: { [registry.host]: { auth } } }) });

/** Builds an image with umoci and pushes it. Its entrypoint prints its name. */
async function publish(name: string, architecture = OWN_ARCH): Promise<{ image: string; digest: string }> {
  const image = ['--image', `${name}:1`];
  umoci('init', '--layout', name);
  umoci('new', ...image);
  for (const layer of LAYERS) {
    writeFileSync(path.join(folder, 'layer.tar'), tarOf(layer));
    umoci('raw', 'add-layer', ...image, 'layer.tar');
  }
  const start = ['--config.entrypoint=sh', '--config.entrypoint=-c', '--config.cmd=echo $NAME', `--config.env=NAME=${name}`];
  umoci('config', ...image, '--os=linux', `--architecture=${architecture}`, ...start);
  return { image: `${registry.host}/${name}:1`, digest: await registry.push(path.join(folder, name), name, '1') };
}

const submit = (image: string, fields: object = {}) =>
  test.sdk.run({ environment: { image }, workdir: false, run: ['sh', '-c', 'echo $NAME'], ...fields });

async function outputOf(job: Awaited<ReturnType<typeof submit>>): Promise<string | undefined> {
  const summary = await job.wait();
  expect(summary.state, JSON.stringify(summary.reasons)).toBe('done');
  return (await job.results())[0]?.text();
}

const buildsOf = async (image: string) => (await test.buildJobs()).filter(({ name }) => name.endsWith(image));

beforeAll(async () => {
  folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-registry-'));
  registry = await startDockerRegistry(folder);
  test = await startBuildGrid({ tools: ['crane'], env: { CORPGRID_BUILD_REGISTRIES: registry.host } });
  logIn(LOGIN);
});
afterAll(async () => {
  await Promise.all([test.end(), registry.end()]);
  rmSync(folder, { recursive: true });
});

it('runs the example in an image, which the agent has as the tree that umoci unpacks', async () => {
  const { image, digest } = await publish('example');
  test.write({ 'job.yaml': readFileSync(path.join(ROOT, 'examples/container/job.yaml'), 'utf8').replace(/(?<=image: ).*/, image) });
  await test.output('submit', 'job.yaml');
  expect(await test.results('container')).toEqual([RELEASE]);

  umoci('raw', 'unpack', '--rootless', '--image', 'example:1', 'tree');
  const trees = test.findOnBuilder('state/environments/*/trees/*/root').map((root) => describeTree(root));
  for (const name of GENERATED_ETC) delete trees[0]?.[`etc/${name}`];
  expect(trees).toEqual([describeTree(path.join(folder, 'tree'))]);

  const lock = await test.sdk.environments.lock('container');
  expect(lock).toEqual({ version: 1, platform: PLATFORM, image: `${registry.host}/example@${digest}` });
  test.write({ 'image.lock': JSON.stringify(lock) });
  expect(await test.output('run', '--lock', 'image.lock', '--no-workdir', '--', 'cat', '/app/twin')).toBe('c');
  expect(await test.output('run', '--no-workdir', '--image', `${registry.host}/example:index`)).toBe('example\n');
  expect(new Set((await test.sdk.environments.list()).map(({ built }) => built?.id)).size).toBe(1);
});

it('concurrent jobs share one build, and the commands and the SDK show and delete it', async () => {
  const { image } = await publish('shared');
  const held = registry.hold();
  const [job, ...others] = await Promise.all([submit(image), ...Array.from({ length: 9 }, () => submit(image))]);
  await held.reached;
  await expect.poll(async () => (await job.status()).environment?.id).toBeDefined();
  const { id, build, state } = await test.sdk.environments.get(job.id);
  expect(state).toBe('building');
  await expect(test.sdk.environments.lock(id)).rejects.toMatchObject({ code: 'CONFLICT' });
  held.release();
  expect(new Set(await Promise.all([job, ...others].map(outputOf)))).toEqual(new Set(['shared\n']));
  expect(await buildsOf(image)).toMatchObject([{ id: build, votes: 1 }]);

  const short = id.slice(0, 12);
  const [receipt] = await job.receipts();
  expect(await test.output('environments')).toMatch(new RegExp(`^${short} +ready +${PLATFORM} .* default .* image: ${image}$`, 'm'));
  expect(await test.output('environments', 'show', job.id)).toContain(`hash ${receipt?.manifest.environment}`);
  expect(await test.output('logs', build, '--stdout', '--stderr')).toContain(`pulling ${image}`);
  expect(await test.output('environments', 'delete', short)).toBe(`deleted the environment ${short}\n`);
  await expect(test.sdk.environments.get(id)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  expect(await outputOf(await submit(image))).toBe('shared\n');
  expect(await buildsOf(image)).toHaveLength(2);
});

it('a build waits for a builder, and the job says how to add one', async () => {
  const { image } = await publish('waiting');
  expect(await test.output('builders', 'remove', 'builder')).toMatch(/^no builders/);
  const job = await submit(image);
  await expect.poll(async () => (await test.grid.client.why(job.id)).text).toContain('corpgrid builders add DEVICE');
  await test.output('builders', 'add', 'builder');
  expect(await test.output('builders')).toMatch(new RegExp(`^${test.device} +builder +present +${process.arch}$`, 'm'));
  expect(await outputOf(job)).toBe('waiting\n');
});

describe('a build that fails has the reason of its tool and a fix', () => {
  it('a missing image', async () => {
    expect(await test.failedBuild('--image', `${registry.host}/missing:1`)).toContain(
      `missing:1: GET http://${registry.host}/v2/missing/manifests/1: unexpected status code 404 Not Found. Fix: check the name and the tag`,
    );
  });

  it('an image for another architecture, alone or in an index', async () => {
    const { image } = await publish('foreign', OTHER_ARCH);
    expect(await test.failedBuild('--image', image)).toContain(
      `the image is for linux/${OTHER_ARCH}, not for linux/${OWN_ARCH}. Fix: choose an image for that platform`,
    );
    expect(await test.failedBuild('--image', `${registry.host}/foreign:index`)).toMatch(
      /no child with platform .*\. Fix: choose an image for that platform/,
    );
  });

  it('a wrong login', async () => {
    onTestFinished(() => logIn(LOGIN));
    logIn(Buffer.from('builder:wrong').toString('base64'));
    expect(await test.failedBuild('--image', `${registry.host}/private:1`)).toMatch(
      /refused the builder’s credentials.*\. Fix: .*docker login/,
    );
  });
});

describe('an interrupted build', () => {
  /** Returns when crane is downloading. */
  async function startBuild(name: string) {
    const { image } = await publish(name);
    const held = registry.hold();
    onTestFinished(() => held.release());
    const job = await submit(image);
    await held.reached;
    expect(test.findOnBuilder('state/work/build-*')).toHaveLength(1);
    return { image, job, held };
  }

  it('starts again after its agent was killed', async () => {
    const { image, job, held } = await startBuild('killed');
    await test.endAgent('SIGKILL');
    held.release();
    expect(await test.sdk.environments.get(job.id)).toMatchObject({ state: 'building', built: null });
    await test.startAgent();
    expect(await outputOf(job)).toBe('killed\n');
    expect(await buildsOf(image)).toHaveLength(1);
    await expect.poll(() => test.findOnBuilder('state/work/build-*')).toEqual([]);
  });

  it('finishes after the coordinator was killed', async () => {
    const { image, job, held } = await startBuild('restarted');
    await test.grid.coordinator.kill();
    await test.grid.restartCoordinator();
    held.release();
    expect(await outputOf(job)).toBe('restarted\n');
    expect(await buildsOf(image)).toHaveLength(1);
    await expect.poll(() => test.findOnBuilder('state/work/build-*')).toEqual([]);
  });

  it('fails its jobs when its environment is deleted, and a retry builds it again', async () => {
    const { job, held } = await startBuild('deleted');
    await test.sdk.environments.delete(job.id);
    expect(await job.wait()).toMatchObject({
      state: 'failed',
      reasons: [{ reason: expect.stringContaining('its build was cancelled; submit the job again') }],
    });
    await expect.poll(() => test.findOnBuilder('state/work/build-*')).toEqual([]);
    held.release();
    const retried = await test.grid.client.retry(job.id);
    expect(await outputOf(await test.sdk.jobs.get(retried.id))).toBe('deleted\n');
  });
});

it('a job waits with the reason and the fix while the cache of its agent is too small', async () => {
  const { image } = await publish('large');
  await test.endAgent('SIGTERM');
  rmSync(path.join(test.machine.folder, 'state/environments'), { recursive: true, force: true });
  await test.startAgent('--environments-disk 0');
  const job = await submit(image);
  await expect
    .poll(() => test.output('jobs', job.id), { timeout: 120_000 })
    .toMatch(/the environment needs [\d.]+ [KM]iB, and this machine's cache has 0 B: give the agent more with --environments-disk/);
  expect(test.findOnBuilder('state/environments/*/*/*')).toEqual([]);
  await test.endAgent('SIGTERM');
  await test.startAgent();
  expect(await outputOf(job)).toBe('large\n');
});

it('an imported grid has its environments and, with their key, its secrets', async () => {
  const { grid, sdk } = test;
  const { image } = await publish('exported');
  const [data, file] = [path.join(grid.folder, 'data'), path.join(grid.folder, 'grid.export')];
  await grid.client.put('/api/secrets/TOKEN', { value: 'twelve chars' });
  const built = await submit(image);
  await outputOf(built);
  const [environments, lock] = [await sdk.environments.list(), await sdk.environments.lock(built.id)];
  expect(await test.output('db', 'export', file, '--data', data)).toContain('Secrets stay encrypted in it');

  await test.endAgent('SIGTERM');
  await grid.coordinator.stop();
  renameSync(data, `${data}.old`);
  rmSync(path.join(test.machine.folder, 'state/environments'), { recursive: true });
  await test.output('db', 'import', file, '--data', data);
  copyFileSync(`${data}.old/keys/secrets.key`, `${data}/keys/secrets.key`);
  await grid.restartCoordinator();
  await test.startAgent();

  expect([await sdk.environments.list(), await sdk.environments.lock(built.id)]).toEqual([environments, lock]);
  expect(await grid.client.get('/api/builders')).toMatchObject([{ id: test.device }]);
  expect(await outputOf(await submit(image, { secrets: ['TOKEN'], run: ['sh', '-c', 'echo $NAME ${#TOKEN}'] }))).toBe('exported 12\n');
  expect(await buildsOf(image)).toHaveLength(1);
});
