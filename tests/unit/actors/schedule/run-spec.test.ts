import { expect, it } from 'vitest';

import { specOfRun } from '#actors/schedule/run-spec.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

const DUE = '2026-12-30T02:00:00Z';
function runOf(fields: object, schedule: object = {}): JobSpec {
  const spec = JobSpec.parse({
    version: 1,
    name: 'a',
    run: 'echo {date} ${date}',
    shards: { count: 1 },
    buckets: { out: 's3://lab/{date}/' },
    ...fields,
  });
  return specOfRun(spec, { name: 'n', tenant: 't', timeZone: 'America/Los_Angeles', ...schedule }, Date.parse(DUE), String);
}

it('fills in the due date of the schedule’s zone', () => {
  const fields = (date: string) => {
    const each = [`s3://lab/${date}/*`];
    return {
      shards: { each },
      buckets: { each, inputs: [`s3://lab/${date}`], out: `s3://lab/${date}/` },
      outputs: [date],
      env: { DAY: date },
    };
  };
  expect(runOf(fields('{date}'))).toMatchObject({ ...fields('2026-12-29'), run: 'echo 2026-12-29 ${date}' });
});

it('leaves {date} to a parameter of that name, except in URLs', () => {
  expect(runOf({ shards: { grid: { Date: [1] } } })).toMatchObject({
    run: 'echo {date} ${date}',
    buckets: { out: 's3://lab/2026-12-29/' },
  });
});

it('does not change the keys or the zone of a schedule from before {date}', () => {
  const { run, buckets, env } = runOf({}, { isLiteral: true });
  expect([run, buckets, env]).toEqual(['echo {date} ${date}', { out: 's3://lab/{date}/' }, { CORPGRID_DUE_AT: DUE }]);
});

it.each([
  ['europe/berlin', 'Europe/Berlin'],
  ['Asia/Kolkata', 'Asia/Kolkata'],
  ['US/Pacific', 'America/Los_Angeles'],
  ['+05:30', '<+0530>-05:30'],
])('gives %s as TZ=%s', (timeZone, TZ) => {
  expect(runOf({ cache: true }, { timeZone }).env).toEqual({ TZ });
});

it('keeps a job’s own zone, and gives a cached command the due time that it names', () => {
  expect(runOf({ cache: true, run: 'echo $CORPGRID_DUE_AT', env: { TZ: 'UTC' } }).env).toEqual({ TZ: 'UTC', CORPGRID_DUE_AT: DUE });
});
