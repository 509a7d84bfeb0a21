import { sql } from 'kysely';
import { afterAll, beforeAll, expect, it } from 'vitest';

import { migrate } from '#runtime/database/orm.ts';

import { type Databases, openDatabases, storesOf } from './store-databases.ts';
import { JOB, jobId, object, Scene } from './store-scene.ts';

const LAST_OF_FORMAT_8 = '2027-01-04-warned-outputs';
const OBJECT = `object ${'ab'.repeat(32)}`;

let databases: Databases;
beforeAll(async () => void (databases = await openDatabases()));
afterAll(() => databases.close());

/** A test stores today's rows, and `upgrade` runs statements that give them an old shape in the old schema. */
async function openScene() {
  const { orm, close } = await databases.fresh();
  const scene = await Scene.open(async () => ({ ...storesOf(orm), close }));
  const db = orm.em.fork().getKysely<unknown>();
  async function upgrade(...statements: ReturnType<typeof sql>[]): Promise<void> {
    await orm.migrator.down({ to: LAST_OF_FORMAT_8 });
    for (const statement of statements) await statement.execute(db);
    await migrate(orm);
  }
  return { scene, store: scene.store, db, upgrade };
}

it('gives failed attempts and jobs the fields that only their texts had', async () => {
  const time = 'the program exceeded its time limit of 5 s: raise it with --time or limits.timeoutSeconds';
  const missing = 'the command "gmsh" was not found: it must be installed on the machine, in /usr/bin or /usr/local/bin';
  const exit = 'the program ended with exit code 127';
  const cases: [reason: string, stored: object | null, fields: object][] = [
    [
      `${exit}; its stderr ends: it's ? \\`,
      null,
      { cause: 'exit', message: exit, exitCode: 127, quote: { stream: 'stderr', text: "it's ? \\" } },
    ],
    [
      'worker failed at item 0: the program ended with SIGKILL',
      null,
      { cause: 'signal', message: 'the program ended with SIGKILL', signal: 'SIGKILL', worker: 'shard', item: 0 },
    ],
    ['worker failed to start: no', null, { cause: 'other', message: 'no', worker: 'start' }],
    [time, null, { cause: 'limit', limit: { name: 'timeoutSeconds', value: 5 } }],
    [missing, null, { cause: 'other', startError: 'ENOENT', missingProgram: 'gmsh' }],
    ['no data was transferred for 10000 ms', null, { cause: 'transfer' }],
    [`${OBJECT}: the store answered 404`, null, { cause: 'transfer', isObjectMissing: true }],
    [`${OBJECT} has other bytes than promised (1 of 2)`, null, { cause: 'damaged-object' }],
    [exit, { cause: 'exit', message: exit }, { cause: 'exit', exitCode: 127 }],
    [missing, { cause: 'other', message: missing, startError: 'EACCES' }, { cause: 'other', startError: 'EACCES', missingProgram: 'gmsh' }],
    [time, { cause: 'error', message: time }, { cause: 'error' }],
  ];
  const { scene, store, upgrade } = await openScene();
  await scene.runningJob({ shards: { count: cases.length }, trust: { quorum: 1 } });
  await store.commit((await scene.claim(['a'])).map((lease) => scene.end(lease, 'failed')));
  await scene.move(['running'], 'failed', JOB, '2 of 9 shards failed; shard 0: it ended; its stdout ends: boom');
  await upgrade(
    ...cases.map(
      ([reason, stored], index) =>
        sql`update shard_attempts set reason = ${reason}, failure = ${stored && JSON.stringify(stored)}::jsonb where shard_index = ${index}`,
    ),
  );
  for (const [index, [message, , fields]] of cases.entries())
    expect((await store.attemptsOf(JOB, index)).map(({ failure }) => failure)).toEqual([{ message, ...fields }]);
  expect((await store.findJob(JOB))?.failure).toEqual({ shard: 0, message: '2 of 9 shards failed; shard 0: it ended' });
});

it('turns the warnings, notes and advice of jobs into records, in more than one batch', async () => {
  const advice = (flags: string): string => `which were not collected. To get them, add ${flags} (\`outputs\` in a job file)`;
  const flags = String.raw`--output '*.jpg' --output 'it'\''s' --output 'a --output b' --output '\[1\]' --output .`;
  const uncollected = `shard 1: the command wrote '${advice('--output x')}', ${advice(flags)}`;
  const empty = 'no new or changed file matched the declared outputs';
  const records = [
    { code: 'other', text: 'a fact', isNote: true },
    { code: 'uncollected', text: uncollected, outputs: ['*.jpg', "it's", 'a --output b', String.raw`\[1\]`, '.'] },
    { code: 'faults', text: 'overruled failures on desk: shard 0 moved' },
    { code: 'losing', text: 'shard 1 keeps losing its progress (1 h)' },
    { code: 'empty', text: `in 1 shard ${empty}: shard 0` },
    { code: 'no-results', text: `${empty}, so only shards.json was written to s3://lab/` },
    { code: 'other', text: 'shard 1: /tmp is discarded. Name the file with --output' },
  ];
  const text = `note: ${records.map((record) => record.text).join('\n')}`;
  const { scene, store, db, upgrade } = await openScene();
  for (const id of [JOB, jobId(2), jobId(3)]) await scene.queuedJob({}, { id });
  await upgrade(
    sql`update jobs set warning = ${text} where id = ${JOB}`,
    sql`update jobs set warning = ${uncollected}, advised_outputs = '["y"]' where id = ${jobId(2)}`,
    sql`insert into jobs select (jsonb_populate_record(j, jsonb_build_object('id', gen_random_uuid()))).* from jobs j, generate_series(1, 1200) where id = ${JOB}`,
    sql`insert into notices (id, tenant, type, name, at, target, attempts, warning)
      select gen_random_uuid(), 'acme', 'job.done', 'n', at, '{"to": "x"}', 0, warning
      from (values (2, ${'a\nnote: b\nc note: d'}), (1, 'note: b')) v (at, warning)`,
  );
  expect((await store.findJob(JOB))?.warnings).toEqual(records);
  expect((await store.findJob(jobId(2)))?.warnings).toEqual([{ code: 'uncollected', text: uncollected, outputs: ['y'] }]);
  expect(await store.findJob(jobId(3))).not.toHaveProperty('warnings');
  expect((await sql`select count(warnings) from jobs`.execute(db)).rows).toEqual([{ count: 1202 }]);
  expect((await store.listNotices({ limit: 2 })).map(({ warning }) => warning)).toEqual(['a\nc note: d', null]);
});

it('marks the jobs that have or may get a result of an agent with a known fault', async () => {
  const { scene, store, upgrade } = await openScene();
  const devices = ['current', 'old', 'updated-later', 'updated-before', 'old', 'old', 'old'];
  for (const [n, device] of devices.entries()) {
    await scene.runningJob({ shards: { count: n === 6 ? 64 : 1 }, trust: { quorum: 1 } }, { id: jobId(n) });
    const leases = await scene.claim([device]);
    // Job 4 is still running, and the old agent has failed job 5.
    if (n !== 4) await store.commit(leases.map((lease) => (n === 5 ? scene.end(lease, 'failed') : scene.vote(lease, 'accept'))));
    if (n !== 4) await scene.move(['running'], 'cancelled', jobId(n));
  }
  for (let n = 7; n <= 13; n++) await scene.queuedJob({}, { id: jobId(n) });
  const process = (n: number, state: string, fields: object) =>
    sql`update jobs set state = ${state}, spec = (spec::jsonb || ${JSON.stringify({ kind: 'process', ...fields })}::jsonb)::json where id = ${jobId(n)}`;
  const linked = { bundles: [{ object: object('b'), readOnly: true }] };
  await upgrade(
    sql`insert into devices (id, name, public_key, state, state_at, session_epoch, enrolled_at, enrolled_with, principal, trusted, capabilities, checks_files_since)
      select id, id, id, 'present', 0, 1, 0, id, id, false, capabilities::json, since from (values
        ('current', '{"level": 4}', null), ('old', '{}', null), ('updated-later', '{"level": 2}', 2001), ('updated-before', '{"level": 2}', 2000)
      ) v (id, capabilities, since)`,
    sql`update jobs set retry_of = ${jobId(1)} where id = ${jobId(7)}`,
    sql`update jobs set retry_of = ${jobId(7)} where id = ${jobId(8)}`,
    sql`insert into reused_shards (job_id, shard_index, votes, objects)
      values (${jobId(9)}, 0, '[{"device": "old", "at": 1}]', '[]'), (${jobId(10)}, 0, '[{"device": "current", "at": 1}]', '[]')`,
    process(11, 'running', linked),
    process(12, 'running', { ...linked, regularInputs: true }),
    process(13, 'queued', linked),
    sql`update jobs set spec = replace(spec::text, 'primes', ${String.raw`\u0000 \ud800 \\u0000`})::json`,
  );
  const jobs = await Promise.all(Array.from({ length: 14 }, (_, n) => store.findJob(jobId(n))));
  expect(jobs.flatMap((job, n) => (job?.isUnreliable ? n : []))).toEqual([1, 2, 4, 6, 7, 8, 9, 11]);
  expect(jobs.flatMap((job, n) => job?.warnings?.map(({ code }) => [n, code]) ?? [])).toEqual([[11, 'unreliable']]);
});

it('completes the owners, outlines and schedules of version 0.1.0', async () => {
  const { scene, store, db, upgrade } = await openScene();
  await scene.queuedJob();
  await store.grantObjects('acme', [object('a', 7)], 1);
  await upgrade(
    sql`update object_owners set size = null`,
    sql`update jobs set outline = '{"name": "stale"}'`,
    sql`insert into schedules select gen_random_uuid(), 'acme', name, 1, body::json, '[]'
      from (values ('new', '{"name": "new", "isDated": true}'), ('old', '{"name": "old"}')) v (name, body)`,
  );
  expect((await sql`select size from object_owners`.execute(db)).rows).toEqual([{ size: 7 }]);
  expect(await store.listJobs({ tenant: null, limit: 1 }, 0)).toMatchObject([{ outline: { name: 'primes', commandLine: '' } }]);
  expect(await store.listSchedules({})).toEqual([{ name: 'new' }, { name: 'old', isLiteral: true }]);
});
