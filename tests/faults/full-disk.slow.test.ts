import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { expect, it } from 'vitest';

import { temporaryFolder } from '#tests/support/temporary-folder.ts';

async function outputOf(file: string): Promise<string> {
  const namespace = process.getuid?.() === 0 ? ['--mount'] : ['--user', '--map-root-user', '--mount'];
  const scenario = [process.execPath, path.join(import.meta.dirname, file), await temporaryFolder('full-disk')];
  return (await promisify(execFile)('unshare', [...namespace, ...scenario])).stdout;
}

it('a full disk is reported as "disk full" with its folder, and work resumes once there is space', async () => {
  const stdout = await outputOf('full-disk.scenario.ts');
  const { folder, ofAgent, ofCoordinator, afterwards, ofOutput, freed, toFullDisk, starts } = JSON.parse(stdout);
  const full = (name: string): unknown => expect.stringMatching(new RegExp(`disk full.*${path.join(folder, name)}`));
  const refused = (name: string): unknown => ({ code: 3, stdout: expect.any(String), stderr: full(name) });

  expect(ofAgent).toEqual({
    why: expect.stringContaining('disk full'),
    devices: expect.stringMatching(/desk +disk full/),
    log: expect.stringContaining('disk full'),
  });
  expect(ofAgent.log).toContain(path.join(folder, 'desk'));
  expect(ofCoordinator).toEqual({
    readyz: { status: 503, body: { status: 'not ready', missing: [{ part: 'disk', message: full('data') }] } },
    why: full('data'),
    submission: full('data'),
    upload: refused('data'),
  });
  expect(afterwards).toEqual({ state: 'done', readyz: 200, attempts: 1 });
  expect(ofOutput).toEqual({ why: full('data'), readyz: 200, state: 'done' });
  expect(ofOutput.why).toContain('an output of 80 MiB');
  expect(freed).toMatchObject({ withoutSpace: [{ code: 0 }, { code: 0 }, { code: 0 }, { code: 0 }], readyz: 200 });
  expect(toFullDisk.stderr).toContain('disk full');
  expect(starts).toEqual({ existing: refused('data'), fresh: refused('fresh'), agent: refused('desk') });
  expect(JSON.stringify([starts, toFullDisk])).not.toMatch(/\\n +at /);
}, 240_000);

it('new work is refused before the inodes run out, and jobs can be deleted without any', async () => {
  expect(JSON.parse(await outputOf('no-inodes.scenario.ts'))).toMatchObject({
    few: { disk: { isShort: true, inodes: { isShort: true } }, submission: 0 },
    refused: { code: 3, stderr: expect.stringMatching(/disk full: only \d+ inodes/) },
    withoutInodes: [{ code: 0 }, { code: 0 }],
    deletedObjects: 5,
  });
}, 240_000);
