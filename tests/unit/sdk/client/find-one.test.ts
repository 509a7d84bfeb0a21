import { describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { chooseJob, CHOOSER_BY_ACTION, findJob, findOne, newest, newestDone } from '#sdk/client/find-one.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { inventJob } from '#tests/support/invented-jobs.ts';

const jobs = [
  { id: '390b82fe-17e9-4fe9-ac0e-f2e2179a4378', name: 'word count' },
  { id: '390c0000-17e9-4fe9-ac0e-f2e2179a4378', name: 'word count' },
  { id: '2c04580f-dc9e-4361-ad2f-de6a1c3c42a9', name: '390b' },
  { id: '77d0c0a2-dc9e-4361-ad2f-de6a1c3c42a9', name: 'render' },
];
const whoami = async () => ({ name: 'ann', tenant: 'default' });
const find = (given: string): string => findOne(given, jobs, { what: 'job', list: 'corpgrid jobs' });

it('finds an item by an id prefix or a unique name', () => {
  expect(find('390c')).toBe(jobs[1]?.id);
  expect(find('render')).toBe(jobs[3]?.id);
});

it('does not guess: it lists the candidates, or names the command that lists them', () => {
  expect(() => find('390')).toThrow(expect.objectContaining({ code: 'BAD_REQUEST', message: '2 jobs match "390"' }));
  // A name that looks like the prefix of another item's id must not capture commands meant for that item.
  expect(() => find('390b')).toThrow(expect.objectContaining({ fix: `give the id of one: ${jobs[0]?.id}, ${jobs[2]?.id}` }));
  expect(() => find('word count')).toThrow(expect.objectContaining({ fix: `give the id of one: ${jobs[0]?.id}, ${jobs[1]?.id}` }));
  expect(() => find('nope')).toThrow(expect.objectContaining({ code: 'NOT_FOUND', fix: '`corpgrid jobs` lists them' }));
  expect(() => find('')).toThrow(expect.objectContaining({ code: 'NOT_FOUND' }));
});

it('finds a job by its short id when it is not among the recent ones', async () => {
  const old = { id: '77d0c0a2-dc9e-4361-ad2f-de6a1c3c42a9', name: 'render', submittedBy: 'ann' } as JobSummary;
  const list: GridClient['jobs'] = (_limit, _device, only) => Promise.resolve(only?.['prefix'] === '77d0c0a2' ? [old] : []);
  expect(await findJob({ whoami, jobs: list } as GridClient, shortId(old.id))).toBe(old.id);
});

describe('a name that several jobs share', () => {
  const { summary } = inventJob({ name: 'render', shards: 1, shardState: () => 'sealed', devices: [] });
  const run = (id: string, state: JobSummary['state'], tenant = 'default'): JobSummary => ({
    ...summary,
    id,
    state,
    tenant,
    submittedBy: 'ann',
    submittedAt: 60_000,
  });
  const runs = [run('e', 'running'), run('d', 'cancelled'), run('c', 'done'), run('b', 'paused'), run('a', 'done')];

  it('means the newest job for reads, and the only eligible one for cancel, pause and resume', () => {
    const choose = (meaning: Parameters<typeof chooseJob>[2], jobs = runs) => chooseJob('render', jobs, meaning);
    expect([choose(newest), choose(newestDone), choose(CHOOSER_BY_ACTION.pause), choose(CHOOSER_BY_ACTION.resume)]).toEqual([
      'e',
      'c',
      'e',
      'b',
    ]);
    expect(choose(CHOOSER_BY_ACTION.cancel), 'two are open').toBeNull();
    expect(choose(CHOOSER_BY_ACTION.cancel, runs.slice(1))).toBe('b');
    expect(choose(newest, [...runs, run('z', 'done', 'physics')]), 'of several tenants').toBeNull();
    expect(choose(newest, [...runs, { ...run('render-2', 'done'), name: 'other' }]), 'a name and the beginning of an id').toBeNull();
  });

  it.each([998, 999, 1_000])('means the caller’s ended job behind %i newer ones of a colleague', async (count) => {
    const own = { ...run('a', 'done'), submittedBy: 'ann (web UI)' };
    const newer = Array.from({ length: count }, (_, n) => ({ ...run(`b${n}`, n === 0 ? 'running' : 'done'), submittedBy: 'bob' }));
    const list: GridClient['jobs'] = async (limit, _device, only) => (only?.['mine'] ? [own] : [...newer, own].slice(0, limit));
    for (const meaning of [newest, CHOOSER_BY_ACTION.cancel, undefined])
      expect(await findJob({ whoami, jobs: list } as GridClient, 'render', meaning, expect.unreachable)).toBe('a');
  });

  it('means a job that an admin submitted for another tenant, unless they have one in their own', async () => {
    const all = [{ ...run('c', 'done'), submittedBy: 'bob' }, run('b', 'done', 'physics')];
    const client = { whoami, jobs: async () => all } as unknown as GridClient;
    expect(await findJob(client, 'render', newest)).toBe('b');
    all.push(run('a', 'done'));
    expect(await findJob(client, 'render', newest)).toBe('a');
  });

  it('never means an older job without saying so', async () => {
    const client = { whoami, jobs: async () => runs } as unknown as GridClient;
    const lines: string[] = [];
    for (const meaning of [newest, newestDone]) await findJob(client, 'render', meaning, (line) => lines.push(line));
    expect(lines).toEqual([expect.stringMatching(/older job c \(done.*newer job of that name is e \(running/)]);
  });

  it('is refused with the states of the candidates if it is ambiguous', async () => {
    const client = { whoami, jobs: async () => runs.slice(0, 2) } as unknown as GridClient;
    await expect(findJob(client, 'render')).rejects.toMatchObject({
      fix: 'give the id of one: e (running, of 1970-01-01T00:01Z, by ann), d (cancelled, of 1970-01-01T00:01Z, by ann)',
    });
  });
});
