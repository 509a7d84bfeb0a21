import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { targetsText } from '#contract/api/notices.ts';
import { packJob, packJobs } from '#sdk/client/pack-job.ts';
import { jobOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { bundlesOf, folderWith, refusalOf } from '#tests/support/packed-jobs.ts';

async function packed(yaml: string) {
  const jobs = await packJobs(path.join(await folderWith({ 'job.yaml': yaml, 'work.sh': '' }), 'job.yaml'), randomUUID);
  onTestFinished(() => jobs.forEach((job) => job.close()));
  return jobs;
}

it('keeps a webhook’s URL out of the spec, and its job file out of the working directory', async () => {
  const jobs = await packed('version: 1\nname: a\nrun: sh work.sh\nnotify: https://chat.test/TOKEN\n');
  expect(jobs).toMatchObject([
    { notify: [{ to: 'https://chat.test/TOKEN', on: 'end' }], leftOut: [{ path: 'job.yaml', reason: 'has the URL of a webhook' }] },
  ]);
  expect(JSON.stringify(jobs[0]?.spec)).not.toContain('TOKEN');
  expect(await Promise.all(jobs.map(bundlesOf))).toEqual([[{ 'work.sh': '' }]]);
});

it('leaves every job file with a webhook’s URL out of the working directory of a command, and no other file', async () => {
  const kept = {
    'config.yaml': 'version: 1\nnotify: https://program.test/\n',
    'broken.json': '{ notify',
    'mail.yaml': 'version: 1\nname: a\nrun: a\nnotify: mailto:a@corp.test\n',
  };
  const job = 'version: 1\nname: a\nrun: a\nnotify: https://chat.test/TOKEN\n';
  const steps = JSON.stringify({ version: 1, jobs: { a: { run: 'a', notify: [{ to: 'https://chat.test/TOKEN' }] } } });
  const folder = await folderWith({ ...kept, 'job.yaml': job, 'night/steps.json': steps });
  await writeFile(path.join(folder, 'windows.yml'), `\ufeff${job}`, 'utf16le');
  await writeFile(path.join(folder, 'old.yml'), `# Zürich\n${job}`, 'latin1');
  const command = await packJob(jobOfFlags(['true'], {}).job, folder, randomUUID());
  onTestFinished(() => command.close());
  expect(command.leftOut.map((each) => each.path)).toEqual(['job.yaml', 'night/steps.json', 'old.yml', 'windows.yml']);
  expect(await bundlesOf(command)).toMatchObject([kept]);
});

it('gives the targets of a pipeline to its last steps, and to a step with `when` for its failure', async () => {
  const jobs = await packed(`version: 1
notify: [mailto:all@corp.test]
jobs:
  first: { run: 'true' }
  second: { run: 'true', needs: [first], notify: [{ to: 'mailto:own@corp.test', on: failure }] }
  last: { run: 'true', needs: [second] }
  tidy: { run: 'true', needs: [last], when: always }
`);
  expect(jobs.map(({ notify }) => notify && targetsText(notify))).toEqual([
    undefined,
    'mailto:own@corp.test (failures)',
    'mailto:all@corp.test',
    'mailto:all@corp.test (failures)',
  ]);
});

it.each([
  'ana@corp.test',
  'ftp://chat.test/TOKEN',
  'https://[/TOKEN',
  'mailto:a@corp.test?bcc=TOKEN',
  'mailto:a@b,TOKEN@d',
  7,
  null,
  { to: 7 },
])('refuses the target %j without quoting it', async (target) => {
  const error = await refusalOf(packed(JSON.stringify({ version: 1, name: 'a', run: 'true', notify: [target] })));
  expect(error).toMatchObject({ code: 'BAD_SPEC', path: expect.stringMatching(/^notify/), message: expect.stringContaining('mailto:') });
  expect(error.message).not.toContain('TOKEN');
});

it('names the flag that is wrong', () => {
  const refusal = (flags: object) => () => jobOfFlags(['true'], flags);
  expect(refusal({ notify: ['x'] })).toThrow(expect.objectContaining({ path: '--notify' }));
  expect(refusal({ notifyOn: 'failure' })).toThrow(expect.objectContaining({ path: '--notify-on' }));
  expect(refusal({ notify: ['mailto:a@b'], notifyOn: 'x' })).toThrow(expect.objectContaining({ path: '--notify-on' }));
});
