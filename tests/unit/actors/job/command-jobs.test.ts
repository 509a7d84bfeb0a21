import { expect, it, vi } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Fault } from '#contract/agent/attempt-report.ts';
import type { RetryChanges } from '#contract/api/retry.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { earlierRunIn } from '#contract/receipts/receipt.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { entriesOf, fileSetOf, uncheckedFileSet } from '#tests/support/file-sets.ts';
import type { Answer, SimulatedDevice } from '#tests/support/simulated-device.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const [JOB, RETRY, THIRD] = [1, 2, 3].map((n) => `6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e9${n}`) as [string, string, string];
const BY = { tenant: 'default', name: 'test', role: 'submitter' } as const;
const COMMANDS = { kinds: ['process' as const] };

const says = (text: string): ReturnType<Answer> => ({ output: Buffer.from(text) });

function fails({ fence, job, shard }: AttemptSpec, device: SimulatedDevice, fault: Fault = 'program'): null {
  device.send({ type: 'attemptFailed', fence, job, shard, reason: `${fault} fault`, fault, cause: { code: 'other' } });
  return null;
}

async function sceneOf(stage: Stage) {
  const grid = await simulatedGrid(stage);
  const { jobService } = grid;
  /** Advances virtual time for a request to an actor. */
  const asked = async <T>(question: Promise<T>): Promise<T> => (await Promise.all([question, stage.host.settle()]))[0];
  return {
    ...grid,
    asked,
    script: grid.objects.keep(Buffer.from('#!/bin/sh\n')),
    async run(fields: Record<string, unknown>, ms = 20_000) {
      const spec = JobSpec.parse({ version: 1, name: 'test', shards: { count: 1 }, limits: { memoryMiB: 1 }, ...fields });
      await jobService.submit({ id: JOB, spec }, BY);
      await stage.host.advance(ms);
      return asked(jobService.summary(JOB, null));
    },
    async receiptsOf(id: string) {
      const receipts = (await Array.fromAsync(await jobService.receipts(id, null, null))).flat();
      for (const receipt of receipts) expect(verifyReceipt(receipt, { sha256, verify }).checks.filter(({ ok }) => !ok)).toEqual([]);
      return receipts;
    },
  };
}

function inScene(play: (grid: Awaited<ReturnType<typeof sceneOf>>, stage: Stage) => Promise<void>) {
  return withSystem(async (stage) => {
    const grid = await sceneOf(stage);
    await play(grid, stage);
    await grid.close();
  });
}

function scenario(title: string, play: Parameters<typeof inScene>[0]): void {
  it(title, () => inScene(play));
}

scenario('a command continues past failed shards, and retries inherit results whose receipts verify', async (grid, stage) => {
  const broken = new Set(['11', '13']);
  const ran: string[] = [];
  await grid.addDevice(
    'only',
    (command, device) => {
      const index = command.process?.argv?.[1] ?? '';
      ran.push(index);
      return broken.has(index) ? fails(command, device) : says(`ok ${index}`);
    },
    COMMANDS,
  );
  const failed = await grid.run({ run: ['work', '{index}'], shards: { array: '10-15' } });
  expect(failed).toMatchObject({ state: 'failed', counts: { provisional: 4, failed: 2 } });
  expect(failed.reasons).toEqual([{ reason: '2 of 6 shards failed; shard 1: program fault (input: index=11)', shards: 2 }]);
  expect(ran.splice(0)).toHaveLength(6);
  expect((await grid.receiptsOf(JOB)).map(({ leaf }) => leaf.shard)).toEqual([0, 2, 4, 5]);

  for (const [from, to, repaired] of [
    [JOB, RETRY, '11'],
    [RETRY, THIRD, '13'],
  ] as const) {
    broken.delete(repaired);
    await grid.jobService.retry(from, to, BY, true);
    await stage.host.advance(10_000);
  }
  expect(ran.sort()).toEqual(['11', '13', '13']);
  expect(await grid.jobService.summary(THIRD, null)).toMatchObject({ state: 'done', inherited: { job: RETRY, shards: 5 } });
  const receipts = await grid.receiptsOf(THIRD);
  expect(receipts.map(({ leaf }) => leaf.inheritedFrom)).toEqual([JOB, RETRY, JOB, undefined, JOB, JOB]);
  const forged = { ...receipts[0], leaf: { ...receipts[0]?.leaf, inheritedFrom: RETRY } };
  expect(verifyReceipt(forged, { sha256, verify }).ok).toBe(false);
  const reports = await grid.jobService.shardReports(THIRD, { from: 0, to: 6 }, null);
  expect(reports.map(({ outputBase64 = '' }) => atob(outputBase64))).toEqual([10, 11, 12, 13, 14, 15].map((n) => `ok ${n}`));
  await expect(grid.jobService.remove(JOB, null)).rejects.toMatchObject({ code: 'CONFLICT', fix: `delete job ${RETRY} first` });
});

/** Runs three shards with old files, of which the second fails. `ran` has the shard and the files of each later attempt. */
async function failedWithOldFiles(grid: Awaited<ReturnType<typeof sceneOf>>, fields: Record<string, unknown> = {}) {
  const [old, fixed] = ['old', 'fixed'].map((text) => [{ object: grid.objects.keep(Buffer.from(text)) }]);
  const ran: string[] = [];
  await grid.addDevice(
    'only',
    (command, device) => {
      const files = command.process?.bundles[0]?.body.sha256 === old?.[0]?.object.sha256 ? 'old' : 'fixed';
      ran.push(`${command.shard} ${files}`);
      return command.shard === 1 && (files === 'old' || command.limits.memoryMiB < 2) ? fails(command, device) : says(files);
    },
    COMMANDS,
  );
  const job = { run: ['work', '{index}'], shards: { array: '0-2' }, ...fields };
  await grid.run({ ...job, bundles: old });
  ran.splice(0);
  return { job, fixed, ran };
}

it('a retry with other files or limits never seals inherited results as its own', () =>
  inScene(async (grid, stage) => {
    const { fixed, ran } = await failedWithOldFiles(grid);
    await grid.jobService.retry(JOB, RETRY, BY, true, { bundles: fixed });
    await stage.host.advance(10_000);
    await grid.jobService.retry(RETRY, THIRD, BY, true, { limits: { memoryMiB: 2 } });
    await stage.host.advance(10_000);
    expect(ran).toEqual(['1 fixed', '1 fixed']);
    const [first] = await grid.receiptsOf(JOB);
    const receipts = await grid.receiptsOf(THIRD);
    const earlier = { job: JOB, module: first?.manifest.module };
    expect(receipts.map(earlierRunIn)).toEqual([earlier, undefined, earlier]);
    const { earlierRuns: _earlierRuns, ...manifest } = receipts[0]?.manifest ?? expect.unreachable();
    expect(manifest.module).not.toBe(earlier.module);
    const { checks } = verifyReceipt({ ...receipts[0], manifest }, { sha256, verify });
    expect(checks).toContainEqual(expect.objectContaining({ name: 'vote-signatures', ok: false }));
  }));

scenario('a retry that changes nothing has a manifest in the released form', async (grid, stage) => {
  await failedWithOldFiles(grid);
  await grid.jobService.retry(JOB, RETRY, BY, true, { limits: { memoryMiB: 1 }, resources: { cores: 1 } });
  await stage.host.advance(10_000);
  const [[before], [after]] = [await grid.receiptsOf(JOB), await grid.receiptsOf(RETRY)];
  expect(Object.keys(after?.manifest ?? {})).toEqual(Object.keys(before?.manifest ?? { none: 0 }));
});

it('a job with cache takes no result that a retry inherited from other files', () =>
  inScene(async (grid, stage) => {
    const { job, fixed, ran } = await failedWithOldFiles(grid, { cache: true });
    await grid.jobService.retry(JOB, RETRY, BY, true, { bundles: fixed, limits: { memoryMiB: 2 } });
    await stage.host.advance(10_000);
    await grid.jobService.submit(
      { id: THIRD, spec: JobSpec.parse({ version: 1, name: 'again', ...job, bundles: fixed, limits: { memoryMiB: 2 } }) },
      BY,
    );
    await stage.host.advance(10_000);
    expect(ran.sort()).toEqual(['0 fixed', '1 fixed', '2 fixed']);
    expect((await grid.receiptsOf(THIRD)).map(({ leaf }) => leaf.reusedFrom?.job)).toEqual([undefined, RETRY, undefined]);
  }));

scenario('a retry refuses files that its tenant has not uploaded, and a table for a job without one', async (grid) => {
  await failedWithOldFiles(grid);
  const object = { sha256: 'ab'.repeat(32), size: 1 };
  const retry = (changes: RetryChanges) => grid.jobService.retry(JOB, RETRY, BY, true, changes);
  await expect(retry({ bundles: [{ object }] })).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
  await expect(retry({ table: { object, count: 3, columns: [], packs: [] } })).rejects.toMatchObject({ code: 'BAD_SPEC', path: 'table' });
});

scenario('a failed attempt may upload one object within the output limit', async (grid, stage) => {
  const recorded = vi.spyOn(grid.objects, 'presignPut');
  const offers = [2 ** 20 + 1, 5, 6].map((size, n) => ({ sha256: String(n).repeat(64), size }));
  await grid.addDevice(
    'only',
    ({ fence }, device) => {
      for (const files of offers) device.send({ type: 'offerFailedFiles', fence, files });
      return null;
    },
    COMMANDS,
  );
  await grid.run({ run: ['work'], outputs: ['*.log'], limits: { memoryMiB: 1, outputMiB: 1 } }, 1_000);
  await stage.host.settle();
  expect(recorded.mock.calls.map(([object]) => object)).toEqual([offers[1]]);
});

const LEFT_BYTES = Buffer.from('files');
const LEFT = { sha256: sha256Hex(LEFT_BYTES), size: 5 };
const TOO_LARGE = { ...LEFT, size: 2 ** 20 + 1 };

for (const [title, offer, failedFiles, kept] of [
  ['keeps the files of its permitted offer', LEFT, LEFT, LEFT],
  ['cannot name another hash than its offer', LEFT, { ...LEFT, sha256: 'b'.repeat(64) }, undefined],
  ['cannot name another size than its offer', LEFT, { ...LEFT, size: 6 }, undefined],
  ['cannot name files whose offer was refused', TOO_LARGE, TOO_LARGE, undefined],
  ['cannot name files without an offer', undefined, LEFT, undefined],
] as const) {
  scenario(`the report of a failed attempt ${title}`, async (grid, stage) => {
    const started: AttemptSpec[] = [];
    const answer: Answer = (command) => {
      started.push(command);
      return null;
    };
    const device = await grid.addDevice('only', answer, COMMANDS);
    await grid.run({ run: ['work'], outputs: ['*.log'], limits: { memoryMiB: 1, outputMiB: 1 } }, 1_000);
    for (const command of started.splice(0)) {
      const { fence } = command;
      if (offer !== undefined) device.send({ type: 'offerFailedFiles', fence, files: offer });
      await stage.host.advance(100);
      for (const { put } of device.permits) if (put !== undefined) grid.objects.upload(LEFT_BYTES, put);
      device.send({ type: 'attemptReport', fence, logs: [], usage: { exitCode: 1, seconds: 1, peakMemoryBytes: 1 }, failedFiles });
      fails(command, device);
    }
    await stage.host.advance(2_000);
    const reports = await grid.store.attemptReports(JOB, { from: 0, to: 1 });
    expect(reports.map((report) => report.failedFiles)).toEqual([kept]);
  });
}

scenario('a retry does not seal an inherited result whose device was revoked while it ran', async (grid, stage) => {
  const answer: Answer = (command, device) => (command.shard === 0 ? says('wrong') : command.job === JOB ? fails(command, device) : null);
  const bad = await grid.addDevice('bad', answer, COMMANDS);
  await grid.run({ run: 'work', shards: { count: 2 } });
  await grid.jobService.retry(JOB, RETRY, BY, true);
  await grid.store.setDeviceState(bad.id, null, 'revoked', stage.host.clock.wall());
  (await grid.asked(grid.refs.devices.find(bad.id, { timeoutMs: 1_000 })))?.revoke();
  await grid.addDevice('good', () => says('right'), COMMANDS);
  await stage.host.advance(20_000);
  const reason = expect.stringMatching(/^shard 0: .*revoked/) as string;
  expect(await grid.asked(grid.jobService.summary(RETRY, null))).toMatchObject({ state: 'failed', reasons: [{ reason }] });
  await grid.jobService.retry(RETRY, THIRD, BY, true);
  await stage.host.advance(20_000);
  expect((await grid.receiptsOf(THIRD)).map(({ leaf }) => leaf.inheritedFrom)).toEqual([undefined, RETRY]);
});

scenario('a module can opt in, and its merge shard runs once a retry has completed the others', async (grid, stage) => {
  let isBroken = true;
  const answer: Answer = (command, device) => (isBroken && command.shard === 1 ? fails(command, device) : says(`${command.input.length}`));
  for (const name of ['a', 'b']) await grid.addDevice(name, answer, COMMANDS);
  const { script: module } = grid;
  const failed = await grid.run({
    kind: 'process',
    module,
    merge: { module },
    shards: { count: 3 },
    onFailure: 'continue',
    maxFailures: 2,
  });
  expect(failed).toMatchObject({ state: 'failed', counts: { provisional: 2, failed: 1, blocked: 1 } });
  expect(await grid.receiptsOf(JOB)).toHaveLength(2);
  isBroken = false;
  await grid.jobService.retry(JOB, RETRY, BY, true);
  await stage.host.advance(10_000);
  expect(await grid.receiptsOf(RETRY)).toHaveLength(4);
  expect(Buffer.from((await grid.jobService.output(RETRY, 3, null)).bytes ?? []).toString()).toBe('3');
});

scenario('a job that stops at its first failure has no receipts, and its retry keeps the accepted shards', async (grid, stage) => {
  let isBroken = true;
  await grid.addDevice('only', (command, device) => (isBroken && command.shard === 2 ? fails(command, device) : says('ok')), COMMANDS);
  const failed = await grid.run({ run: 'work', shards: { count: 9 }, onFailure: 'stop', maxParallel: 1 });
  expect(failed).toMatchObject({ state: 'failed', counts: { provisional: 2, failed: 1 } });
  await expect(grid.receiptsOf(JOB)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  isBroken = false;
  expect(await grid.jobService.retry(JOB, RETRY, BY, true)).toMatchObject({ inherited: { shards: 2 } });
  await stage.host.advance(2_500);
  expect(await grid.receiptsOf(RETRY)).toHaveLength(9);
});

scenario('failing inputs do not pause the machine for the other shards', async (grid) => {
  await grid.addDevice('only', (command, device) => fails(command, device), COMMANDS);
  expect(await grid.run({ run: 'work', shards: { count: 40 } }, 6_000)).toMatchObject({ state: 'failed', counts: { failed: 40 } });
});

scenario('a job ends although the answer to the commit that failed a shard was lost', async (grid) => {
  const commit = grid.store.commit.bind(grid.store);
  vi.spyOn(grid.store, 'commit').mockImplementationOnce(async (changes) => {
    await commit(changes);
    throw Object.assign(new Error('connection reset'), { code: 'ECONNRESET' });
  });
  await grid.addDevice('only', (command, device) => fails(command, device), COMMANDS);
  expect(await grid.run({ run: 'work' })).toMatchObject({ state: 'failed', counts: { failed: 1 } });
});

scenario('a job whose filled-in command could exhaust the memory of the coordinator is refused', async (grid) => {
  const often = '{v}'.repeat(10_000);
  const object = grid.objects.keep(Buffer.from(`{"values":["x"]}\n{"values":["${'x'.repeat(100_000)}"]}\n`));
  const table = { table: { object, count: 2, columns: ['v'] } };
  const refused = (text: string) => ({ code: 'BAD_SPEC', message: expect.stringContaining(text) as string });
  await expect(grid.run({ run: ['echo', often], shards: table }, 0)).rejects.toMatchObject(refused('row 1: its values add 1000000000'));
  const values = { grid: { V: ['x', 'x'.repeat(4_000)] } };
  await expect(grid.run({ run: 'work', env: { A: often }, shards: values }, 0)).rejects.toMatchObject(refused('add 40000000'));
  // Shell text refers to a variable instead.
  expect(await grid.run({ run: often, shards: table }, 0)).toMatchObject({ state: 'running' });
});

scenario('a fault of the machine does not use up the only attempt', async (grid) => {
  let faults = 4;
  await grid.addDevice('only', (command, device) => (faults-- > 0 ? fails(command, device, 'machine') : says('ok')), COMMANDS);
  expect(await grid.run({ run: 'work' })).toMatchObject({ state: 'done' });
});

scenario('votes from different platforms do not count against each other', async (grid) => {
  await grid.addDevice('mac', () => says('sum=0'), { ...COMMANDS, os: 'darwin', owner: 'mac' });
  for (const name of ['a', 'b', 'c']) await grid.addDevice(name, () => says('sum=24'), { ...COMMANDS, owner: name, trusted: name === 'c' });
  const summary = await grid.run(
    { run: 'work', constraints: { os: ['linux', 'darwin'] }, shards: { count: 30 }, trust: { maxError: 0.01 } },
    60_000,
  );
  expect(summary).toMatchObject({ state: 'done' });
  expect(summary.warning).toBeUndefined();
  const [mac] = await grid.store.reputations({ device: 'dev-mac0000000' });
  expect(mac?.results).toBeGreaterThan(0);
  expect(mac).toMatchObject({ strikes: 0, quarantine: null });
});

for (const [quorum, exactCores] of [
  [1, undefined],
  [2, true],
] as const) {
  scenario(`a command with a quorum of ${quorum} has exact cores: ${exactCores === true}`, async (grid) => {
    const given = new Set<AttemptSpec['exactCores']>();
    for (const name of ['a', 'b']) await grid.addDevice(name, (command) => (given.add(command.exactCores), says('ok')), COMMANDS);
    await grid.run({ run: 'work', quorum });
    expect([...given]).toEqual([exactCores]);
  });
}

const NOT_DETERMINISTIC = expect.stringMatching(/differ between machines.*not deterministic.*quorum: 1/) as string;
const random: Answer = (_command, device) => says(device.id);

scenario('a command whose replicas disagree fails with the fix', async (grid) => {
  for (const name of ['a', 'b']) await grid.addDevice(name, random, COMMANDS);
  expect(await grid.run({ run: 'work', quorum: 2 })).toMatchObject({ state: 'failed', reasons: [{ reason: NOT_DETERMINISTIC }] });
});

scenario('a module whose replicas disagree waits with a warning', async (grid) => {
  for (const name of ['a', 'b']) await grid.addDevice(name, random, COMMANDS);
  expect(await grid.run({ kind: 'process', module: grid.script })).toMatchObject({ state: 'running', warning: NOT_DETERMINISTIC });
});

scenario('a quorum that a minority of different results makes unreachable waits with a warning', async (grid) => {
  for (const name of ['a', 'b', 'c']) await grid.addDevice(name, () => says(name === 'c' ? 'y' : 'x'), COMMANDS);
  expect(await grid.run({ kind: 'process', module: grid.script, quorum: 3 })).toMatchObject({
    state: 'running',
    warning: NOT_DETERMINISTIC,
  });
});

scenario('a trusted device does not settle a disagreement without a word', async (grid) => {
  for (const name of ['a', 'b']) await grid.addDevice(name, random, { ...COMMANDS, trusted: name === 'a' });
  expect(await grid.run({ run: 'work', quorum: 2 })).toMatchObject({ state: 'done', warning: NOT_DETERMINISTIC });
});

scenario('the coordinator refuses outputs with unsafe names', async (grid, stage) => {
  await grid.addDevice('bad', () => ({ output: uncheckedFileSet([{ ...entriesOf({ a: 'x' })[0], path: '../a' }], 'x') }), COMMANDS);
  expect(await grid.run({ run: 'work', outputs: ['*'] }, 3_000)).toMatchObject({ state: 'running' });
  expect(grid.devices[0]?.settled).toMatchObject([{ outcome: 'refused', reason: expect.stringContaining('contains ".."') }]);
  await grid.addDevice('good', () => ({ output: fileSetOf({ a: 'x' }) }), COMMANDS);
  await stage.host.advance(3_000);
  expect(await grid.jobService.summary(JOB, null)).toMatchObject({ state: 'done', hasOutputs: true });
});

scenario('logs and progress arrive while a shard runs, from its own device only, and after it was cancelled', async (grid, stage) => {
  const commands: AttemptSpec[] = [];
  const device = await grid.addDevice('only', (command) => (commands.push(command), null), COMMANDS);
  await grid.run({ run: 'work', shards: { count: 2 } }, 2_000);
  const outsider = await grid.addDevice('other', () => null, COMMANDS);
  await stage.host.advance(100);
  const [{ fence, shard }] = commands as [AttemptSpec];
  const log = (offset: number, text: string) => ({
    type: 'attemptReport' as const,
    fence,
    logs: [{ stream: 'stderr' as const, offset, bytes: Buffer.from(text) }],
  });
  const text = async () =>
    (await grid.jobService.logs(JOB, { index: shard, streams: ['stderr'], order: 'shard', after: '' }, null)).entries
      .map(({ base64 }) => atob(base64))
      .join('');
  device.send({ ...log(0, 'one\n'), progress: 0.5 });
  device.send(log(2, 'rewritten'));
  outsider.send(log(4, 'forged'));
  await stage.host.advance(200);
  expect(await text()).toBe('one\n');
  expect((await grid.asked(grid.jobService.summary(JOB, null))).progress).toEqual({ fraction: 0.25, secondsLeft: 7 });
  await grid.asked(grid.jobService.control(JOB, 'cancel', null));
  await stage.host.advance(200);
  device.send({ ...log(4, 'last\n'), usage: { exitCode: null, seconds: 10, peakMemoryBytes: 7 } });
  await stage.host.advance(200);
  expect(await text()).toBe('one\nlast\n');
  expect(await grid.jobService.shardReports(JOB, { from: shard, to: shard + 1 }, null)).toMatchObject([
    { deviceName: 'only', seconds: 10 },
  ]);
});

scenario('the fields of a failure come from its agent, and never from its reason', async (grid) => {
  const failure = { cause: 'signal', signal: 'SIGSEGV', message: 'it crashed', quote: { stream: 'stdout', text: 'a\0b' } } as const;
  const reason = 'the program exceeded its time limit of 5 s: raise it with --time or limits.timeoutSeconds';
  const answer: Answer = ({ fence, job, shard }, device) => {
    const told =
      shard === 0 ? { reason: 'other words', cause: { code: 'other' as const, failure } } : { reason, cause: { code: 'other' as const } };
    device.send({ type: 'attemptFailed', fence, job, shard, fault: 'program', ...told });
    return null;
  };
  await grid.addDevice('only', answer, COMMANDS);
  const job = await grid.run({ run: 'work', shards: { count: 2 } });
  expect(job.failure).toEqual({ shard: 0, message: '2 of 2 shards failed; shard 0: it crashed' });
  expect((await grid.jobService.shardReports(JOB, { from: 0, to: 2 }, null)).map((report) => report.failure)).toEqual([
    { ...failure, quote: { stream: 'stdout', text: 'a\uFFFDb' } },
    { cause: 'other', message: reason },
  ]);
});
