import { chmodSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { isPublished } from '#agent/inference/llama-cpp/gpu-packages.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { checkGpus, checkModelEngine, checkSandbox } from '#bin/doctor/agent.ts';
import { runCheck, ok } from '#bin/doctor/finding.ts';
import { checkGrid } from '#bin/doctor/grid.ts';
import { rateDisk, rateNode, rateSkew } from '#bin/doctor/thresholds.ts';
import { checkKernels } from '#bin/doctor/kernels.ts';
import { checkDisk, checkFolder, checkKey, checkPort } from '#bin/doctor/folder-and-port.ts';
import { checkDatabase, checkDatabaseClock, checkObjects, checkRedis } from '#bin/doctor/servers.ts';
import { GridError } from '#runtime/errors.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { NVIDIA_BROKEN, NVIDIA_SERVER } from '#tests/support/gpu-golden.ts';
import { hasSoftwareGpu, SOFTWARE_GPU } from '#tests/support/software-gpu.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const GIB = 1024 ** 3;
const wrong = (state: 'warn' | 'fail', detail: RegExp, fix = /./): object => {
  return { state, detail: expect.stringMatching(detail) as string, fix: expect.stringMatching(fix) as string };
};

describe('the rating of', () => {
  it.each([
    ['v26.0.0', 'ok'],
    ['v24.21.0', 'fail'],
    ['v26.0.1', 'ok'],
    ['v20.20.2', 'fail'],
    ['strange', 'fail'],
  ])('Node %s is %s', (version, state) => expect(rateNode(version).state).toBe(state));

  it.each([
    [0.5, 'fail'],
    [4, 'warn'],
    [5, 'ok'],
  ])('%f GiB of free disk is %s', (gib, state) => expect(rateDisk('/data', gib * GIB).state).toBe(state));

  it.each([
    [4_000, 0, 'ok'],
    [-6_000, 0, 'warn'],
    [6_000, 2_000, 'ok'],
    [300_000, 0, 'fail'],
    [-900_000, 500, 'fail'],
  ])('a clock that is %i ms off, give or take %i, is %s', (skew, uncertain, state) => {
    const verdict = rateSkew('the grid', skew, uncertain);
    expect(verdict.state).toBe(state);
    if (state !== 'ok') expect(verdict.detail).toMatch(skew > 0 ? /behind the grid/ : /ahead of the grid/);
  });
});

describe('a check', () => {
  it('that throws is a finding with the error’s fix', async () => {
    expect(await runCheck('a', () => ok('well'))).toEqual({ check: 'a', state: 'ok', detail: 'well' });
    const refused = await runCheck('b', () => Promise.reject(new GridError('DATABASE', 'no connection', { fix: 'start it' })));
    expect(refused).toEqual({ check: 'b', state: 'fail', detail: 'no connection', fix: 'start it' });
    expect(await runCheck('c', () => Promise.reject(new Error('odd')))).toMatchObject(wrong('fail', /^odd$/));
  });

  it('of a key fails if other users can read it, and creates none', async () => {
    const folder = path.join(await temporaryFolder('doctor'), 'keys');
    expect(checkKey(folder, 'device').detail).toMatch(/none yet/);
    const { publicKey } = loadOrCreateKey(folder, 'device');
    expect(checkKey(folder, 'device').detail).toContain(publicKey);
    chmodSync(path.join(folder, 'device.key'), 0o644);
    const found = await runCheck('device key', () => checkKey(folder, 'device'));
    if (process.platform !== 'win32') expect(found).toMatchObject(wrong('fail', /device\.key/, /chmod 600/));
  });

  it('of a missing folder uses its ancestor, and creates nothing', async () => {
    const folder = await temporaryFolder('doctor');
    const below = path.join(folder, 'a', 'b');
    expect(await checkFolder(below)).toMatchObject({
      state: 'ok',
      detail: expect.stringContaining('created at the first start') as string,
    });
    expect(await checkFolder(folder)).toMatchObject({ state: 'ok', detail: `${folder} is writable` });
    expect((await checkDisk(below)).detail).toContain(folder);
    expect(readdirSync(folder)).toEqual([]);
  });

  it('of a port distinguishes a free port, a taken port and a foreign address', async () => {
    const taken = createServer((_request, response) => void response.end('another program')).listen(0, '127.0.0.1');
    await new Promise((resolve) => taken.once('listening', resolve));
    const { port } = taken.address() as AddressInfo;
    expect(await checkPort('127.0.0.1', port)).toMatchObject(wrong('fail', /taken by another program/, /--port/));
    taken.closeAllConnections();
    await new Promise((resolve) => taken.close(resolve));
    expect(await checkPort('127.0.0.1', port)).toMatchObject({ state: 'ok' });
    expect(await checkPort('192.0.2.1', port)).toMatchObject(wrong('fail', /not an address of this machine/, /--listen/));
  });

  it('of an unreachable server names the setting and no password', async () => {
    const folder = await temporaryFolder('doctor');
    const database = { DATABASE_URL: 'postgres://me:secret@127.0.0.1:1/none' };
    const redis = { REDIS_URL: 'redis://:secret@127.0.0.1:1' };
    const s3 = { S3_ENDPOINT: 'http://127.0.0.1:1', S3_BUCKET: 'bucket', S3_ACCESS_KEY_ID: 'k', S3_SECRET_ACCESS_KEY: 'secret' };
    const found = await Promise.all([
      runCheck('database', () => checkDatabase(database, folder)),
      runCheck('redis', () => checkRedis(redis)),
      runCheck('objects', () => checkObjects(s3, folder)),
      runCheck('grid', async () => (await checkGrid('http://127.0.0.1:1'))[0]),
    ]);
    expect(found.map(({ state }) => state)).toEqual(['fail', 'fail', 'fail', 'warn']);
    for (const { fix } of found) expect(fix).toMatch(/DATABASE_URL|REDIS_URL|S3_ENDPOINT|npm start/);
    expect(JSON.stringify(found)).not.toContain('secret');
  });

  it('of a grid with an external database does not announce an embedded one', async () => {
    const folder = await temporaryFolder('doctor');
    expect(await checkDatabase({}, folder)).toMatchObject({
      state: 'ok',
      detail: expect.stringContaining('created at the first start') as string,
    });
    loadOrCreateKey(path.join(folder, 'keys'), 'grid');
    expect(await checkDatabase({}, folder)).toMatchObject(wrong('warn', /uses an external database/, /DATABASE_URL/));
    expect(await checkDatabaseClock({}, folder)).toMatchObject(wrong('warn', /external/, /DATABASE_URL/));
  });

  it('of the model engine loads it', { timeout: 60_000 }, async () => {
    expect(await checkModelEngine()).toMatchObject({ state: 'ok', detail: expect.stringMatching(/the engine loads/) as string });
  });

  it('of a missing sandbox names what to install', async () => {
    expect(await checkSandbox(await findSandbox({ path: await temporaryFolder('nothing') }))).toMatchObject(
      wrong('warn', /^weak: /, /bubblewrap|trust/),
    );
  });

  it.runIf(hasSoftwareGpu)('of GPU kernels runs one', { timeout: 60_000 }, async () => {
    const { sandbox } = await findSandbox();
    expect(await checkKernels(sandbox, gpuAccess(SOFTWARE_GPU))).toEqual([
      { check: 'GPU kernels', state: 'ok', detail: expect.stringMatching(/swiftshader.*: \.wgsl runs$/i) as string },
      { check: 'CUDA kernels', state: 'ok', detail: expect.stringMatching(/^not here: the NVIDIA driver is not installed/) as string },
      { check: 'Metal kernels', state: 'ok', detail: 'not here: Metal needs macOS' },
    ]);
    expect((await checkKernels(sandbox, gpuAccess({})))[0]).toMatchObject(wrong('warn', /no GPU answers/, /gpus\.md/));
  });

  it('of GPUs gives the reason why each runs no models, and reports a failing driver', { timeout: 60_000 }, async () => {
    const root = await temporaryFolder('doctor');
    vi.stubEnv('PATH', `${root}:/usr/bin:/bin`);
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(await checkGpus(root)).toEqual([['gpus', { state: 'ok', detail: expect.stringContaining('none') as string }]]);
    const program = path.join(root, 'nvidia-smi');
    writeFileSync(program, `#!/bin/sh\ncat <<'END'\n${NVIDIA_SERVER}END\n`, { mode: 0o755 });
    const found = await checkGpus(root);
    expect(found.map(([check]) => check)).toEqual(['gpu 0', 'gpu 1']);
    if (isPublished('cuda'))
      expect(found[0]?.[1]).toMatchObject({ state: 'ok', detail: expect.stringContaining('the first model installs') });
    vi.stubEnv('CUDA_VISIBLE_DEVICES', '');
    for (const [, verdict] of await checkGpus(root))
      expect(verdict).toMatchObject(
        wrong('warn', /^NVIDIA L4, 22\.5 GiB, driver 580\.95\.05: computes no models: CUDA_VISIBLE_DEVICES hides/),
      );
    writeFileSync(program, `#!/bin/sh\ncat <<'END'\n${NVIDIA_BROKEN}END\nexit 9\n`);
    expect(await checkGpus(root)).toEqual([['gpus', wrong('warn', /nvidia-smi failed: .*NVIDIA driver/)]]);
  });
});
