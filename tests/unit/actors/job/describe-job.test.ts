import { Readable } from 'node:stream';

import { describe, expect, it } from 'vitest';

import { describeJob } from '#actors/job/views/describe-job.ts';
import { captureVariable, PROJECT_SCOPE } from '#contract/environments/capture.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { packWorkers } from '#sdk/workers/pack-workers.ts';
import { writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

describe('the description of a job with a worker', () => {
  const noReports = async () => [];
  const noObjects = { open: async () => null };
  const specOf = (fields: object): JobSpec => JobSpec.parse({ version: 1, name: 'job', open: {}, worker: {}, ...fields });

  it.each([
    ['inside', '.', 'score.mjs'],
    ['outside', 'elsewhere', '../score.mjs'],
  ])('names a module %s the working directory, without the files of the worker program', async (_, below, module) => {
    const folder = await temporaryFolder('module');
    writeTree(folder, { 'score.mjs': 'export default (n) => n;', 'elsewhere/unused': '' });
    const job = await packWorkers({ module, cwd: `${folder}/${below}`, environment: false });
    const bundle = job.objects[0] ?? expect.unreachable();
    const objects = { open: async () => ({ size: bundle.ref.size, stream: Readable.from(bundle.open()) }) };
    expect(await describeJob(objects, JobSpec.parse(job.spec), noReports)).toMatchObject({
      calls: { by: 'workers', module: 'score.mjs' },
      files: { count: 1, first: ['score.mjs'] },
    });
    job.close();
  });

  it('leaves out the PYTHONPATH that the Python executor sets', async () => {
    const spec = specOf({ run: ['python', '-m', 'corpgrid._worker', '1024', 'data'], env: { PYTHONPATH: '/work', SEED: '7' } });
    const { calls, env } = await describeJob(noObjects, spec, noReports);
    expect({ calls, env }).toEqual({ calls: { by: 'python' }, env: { SEED: '7' } });
  });

  it('says whether the memory is automatic', async () => {
    const describe = (fields: object) => describeJob(noObjects, specOf({ run: ['true'], ...fields }), noReports);
    expect([(await describe({})).autoMemory, (await describe({ limits: { memoryMiB: 2048 } })).autoMemory]).toEqual([true, undefined]);
  });

  it('keeps the command and variables of a user’s own worker', async () => {
    const spec = specOf({ run: ['python', '-m', 'serve'], env: { PYTHONPATH: 'lib' } });
    expect(await describeJob(noObjects, spec, noReports)).toMatchObject({ command: spec.run, calls: undefined, env: spec.env });
  });
});

it('does not show the variables of the user’s shell', async () => {
  const env = { A: '1', ...captureVariable({ ...PROJECT_SCOPE, scope: 'user', variables: [['RATE', '5']] }) };
  const spec = JobSpec.parse({ version: 1, name: 'job', run: ['true'], shards: { count: 1 }, env });
  expect((await describeJob({ open: async () => null }, spec, async () => [])).env).toEqual({ A: '1' });
});
