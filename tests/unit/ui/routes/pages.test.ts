import { describe, expect, it } from 'vitest';

import { loadShare } from '#contract/api/device-status.ts';
import { fileNameOf } from '#contract/jobs/results-layout.ts';
import { detailOf, inventDevice, inventJob } from '#tests/support/invented-jobs.ts';

import type { Proof } from '../../../../ui/src/live/shard-inspector.ts';
import { deviceOrder } from '../../../../ui/src/routes/devices/device-order.ts';
import { glyphOfShard, isByTrusted, verdictOf } from '../../../../ui/src/routes/job/vote-verdict.ts';
import { jobsIn, newestFirst } from '../../../../ui/src/routes/jobs/job-filter.ts';

const devices = [0, 1, 2, 3].map((n) => inventDevice(n));

describe('jobs', () => {
  const states = ['queued', 'running', 'paused', 'sealing', 'done', 'failed', 'cancelled'] as const;
  const jobs = states.map((state, n) => inventJob({ name: state, shards: 1, state, devices, submittedAt: n }).summary);
  it('are filtered by status', () => {
    const names = (filter: Parameters<typeof jobsIn>[0]) => jobsIn(filter, jobs).map((job) => job.name);
    expect(names('all')).toHaveLength(7);
    expect(names('open')).toEqual(['queued', 'running', 'paused', 'sealing']);
    expect(names('waiting')).toEqual(['queued', 'running']);
    expect(names('done')).toEqual(['done']);
    expect(names('failed')).toEqual(['failed', 'cancelled']);
  });
  it('are sorted newest first', () => {
    expect([...jobs].sort(newestFirst).map((job) => job.name)).toEqual([...states].reverse());
  });
});

describe('devices', () => {
  const make = (name: string, over: object) => ({ ...inventDevice(1).summary, id: `dev-${name.padEnd(10, '0')}`, name, ...over });
  const fleet = [
    make('node-10', { load: 8, cores: 16, memoryBytes: 2 }),
    make('node-9', { load: 12, cores: 16, memoryBytes: null, state: 'absent' }),
    make('node-2', { load: 4, cores: 4, memoryBytes: 1, state: 'draining' }),
    make('win', { load: 0, cores: 4, memoryBytes: 3, os: 'win32' }),
  ];
  const sorted = (...order: Parameters<typeof deviceOrder>) => [...fleet].sort(deviceOrder(...order)).map((device) => device.name);

  it('are sorted in natural order', () => {
    expect(sorted('name', false)).toEqual(['node-2', 'node-9', 'node-10', 'win']);
    expect(sorted('name', true)).toEqual(['win', 'node-10', 'node-9', 'node-2']);
    expect(sorted('state', false)).toEqual(['node-10', 'win', 'node-2', 'node-9']);
  });
  it('put unknown values last in both directions', () => {
    expect(sorted('load', true)).toEqual(['node-2', 'node-10', 'node-9', 'win']);
    expect(sorted('load', false)).toEqual(['node-10', 'node-2', 'node-9', 'win']);
    expect(sorted('memory', true)).toEqual(['win', 'node-10', 'node-2', 'node-9']);
  });
  it('that are connected come before the one that left last, however long they have been connected', () => {
    const seen = fleet.map((device, at) => ({ ...device, lastSeenAt: [2, 8, 1, null][at] ?? null }));
    const order = (descending: boolean) => seen.toSorted(deviceOrder('seen', descending)).map((device) => device.name);
    expect(order(true)).toEqual(['node-2', 'node-10', 'win', 'node-9']);
    expect(order(false)).toEqual(['node-9', 'node-2', 'node-10', 'win']);
  });
  it('have a load only when it is known', () => {
    expect(fleet.map(loadShare)).toEqual([0.5, null, 1, null]);
  });
});

describe('fileNameOf', () => {
  it.each([
    ['my job', 'my-job'],
    ['../../etc/passwd', 'etc-passwd'],
    ['$(rm -rf)', 'rm--rf-'],
    ['???', 'job'],
    ['Zürich.2', 'Zürich.2'],
  ])('makes a file name of %j that needs no quoting', (name, file) => {
    expect(fileNameOf(name)).toBe(file);
  });
});

it('a shard that fewer devices than its quorum voted on was decided by a trusted one', () => {
  const detail = detailOf(inventJob({ name: 'alone', shards: 1, devices, shardState: () => 'sealed' }), 0);
  expect(isByTrusted(detail)).toBe(false);
  const alone = { ...detail, votes: detail.votes.slice(0, 1) };
  expect(isByTrusted(alone)).toBe(true);
  expect(isByTrusted({ ...alone, output: null })).toBe(false);
  expect(isByTrusted({ ...alone, maxError: 0.001 })).toBe(false);
});

describe('verdicts', () => {
  const job = (state: 'sealed' | 'voting' | 'leased', quorum = 2, dissent: number[] = []) =>
    detailOf(inventJob({ name: 'v', shards: 1, devices, quorum, dissent, shardState: () => state }), 0);
  const recorded: Proof = { phase: 'recorded' };
  const verdicts = (detail: ReturnType<typeof job>, proof: Proof = recorded) => detail.votes.map((vote) => verdictOf(vote, detail, proof));

  it('call a vote agreed only when the shard is accepted', () => {
    expect(verdicts(job('sealed'))).toEqual([
      { glyph: 'agreed', status: 'agrees', signature: 'recorded' },
      { glyph: 'agreed', status: 'agrees', signature: 'recorded' },
    ]);
    expect(verdicts(job('voting'))).toEqual([{ glyph: 'voting', status: 'awaiting quorum', signature: 'recorded' }]);
  });
  it('name dissent, refusal and unverified results', () => {
    const split = job('sealed', 2, [0]);
    expect(verdicts(split)[2]).toMatchObject({ glyph: 'failed', status: 'hash disagrees' });
    expect(glyphOfShard(split, 'agreed')).toBe('dissent');
    expect(glyphOfShard(job('sealed'), 'agreed')).toBe('agreed');
    expect(verdicts(job('sealed', 1))[0]).toMatchObject({ glyph: 'agreed', status: 'only vote' });
    const [vote] = split.votes;
    if (!vote) throw new Error('no vote');
    expect(verdictOf({ ...vote, state: 'refused', reason: 'late' }, split, recorded)).toMatchObject({ glyph: 'failed', status: 'refused' });
  });
  it('call a shard retrying when an attempt was lost', () => {
    const detail = job('leased');
    const [attempt] = detail.attempts;
    if (!attempt) throw new Error('no attempt');
    expect(glyphOfShard(detail, 'running')).toBe('running');
    expect(glyphOfShard({ ...detail, attempts: [attempt, { ...attempt, state: 'expired' }] }, 'running')).toBe('retrying');
  });
  it('call a signature valid only when this browser checked that very vote', () => {
    const detail = job('sealed', 2, [0]);
    const [first, second] = detail.votes;
    if (!first || !second) throw new Error('no votes');
    const check = {
      valid: false,
      gridKey: '',
      reasons: [],
      votes: [
        { device: first.device, fence: first.fence, valid: true },
        { device: second.device, fence: { epoch: 9, seq: 9 }, valid: true },
      ],
    };
    expect(verdicts(detail, { phase: 'checked', check, receipt: {} }).map((verdict) => verdict.signature)).toEqual([
      'valid',
      'not in the receipt',
      'recorded',
    ]);
    expect(verdicts(detail, { phase: 'checking' })[0]?.signature).toBe('checking');
  });
});
