import { randomUUID } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { packJobs } from '#sdk/client/pack-job.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('refuses a command of the active environment if nothing can build that, unless the job has `environment: false`', async () => {
  const prefix = await temporaryFolder('venv');
  const bin = path.join(prefix, 'bin');
  await mkdir(bin);
  await writeFile(path.join(bin, 'python3'), '', { mode: 0o755 });
  async function pack(more: object) {
    const file = path.join(await temporaryFolder('project'), 'job.json');
    await writeFile(file, JSON.stringify({ version: 1, name: 'a', run: ['python3', '-V'], ...more }));
    return packJobs(file, randomUUID, {}, { variables: { VIRTUAL_ENV: prefix, PATH: bin } });
  }
  await expect(pack({})).rejects.toMatchObject({ message: expect.stringContaining(prefix), fix: expect.stringContaining('false') });
  const [job] = await pack({ environment: false });
  job.close();
  expect(job.warnings).toEqual([]);
});
