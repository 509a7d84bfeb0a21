import { expect, it } from 'vitest';

import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';
import { jobOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';

it('a session saves its working directory, unless it names outputs', () => {
  const { job } = jobOfFlags(['serve'], { publish: ['9000:80'], idleStop: '2h' });
  expect(job).toMatchObject({ publish: [80], idleStopSeconds: 7_200, outputs: ['.'], checkpoint: { everySeconds: 120 } });
  expect(jobOfFlags(['serve'], { publish: ['80'], output: ['a'] }).job.outputs).toEqual(['a']);
  expect(() => jobOfFlags(['serve'], { idleStop: '2h' })).toThrow('only a session');
});

it.each<[string, JobFlags]>([
  ['--publish', { array: '1-2' }],
  ['--quorum', { quorum: '2' }],
  ['--cache', { cache: true }],
  ['--copies', { copies: 'on' }],
  ['--checkpoint-signal', { checkpointSignal: 'USR1' }],
  ['--os', { os: ['windows'] }],
])('a session refuses what cannot work, and names %s', (path, flags) => {
  const error = expect.objectContaining({ path, message: expect.stringContaining('session') });
  expect(() => jobOfFlags(['serve'], { publish: ['80'], ...flags })).toThrow(error);
});
