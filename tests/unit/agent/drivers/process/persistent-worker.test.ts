import { statSync } from 'node:fs';
import path from 'node:path';

import { afterEach, describe, expect, it } from 'vitest';

import { WorkerLease } from '#agent/attempt/worker-lease.ts';
import type { Layer, PreparedProcess, RunningProcess, WorkerSeat } from '#agent/drivers/driver.ts';
import { MAX_COPIED } from '#agent/drivers/process/working-directory.ts';
import { MAX_LEASE_BYTES } from '#contract/agent/lease-link.ts';
import { CLIENT_PATHS_VARIABLE } from '#contract/data/client-paths.ts';
import { headlineOf, quoteNote } from '#contract/jobs/failure-words.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { readKernelFile } from '#runtime/os/processes.ts';
import { anySandbox, commandDriver } from '#tests/support/command-driver.ts';
import { isCollected } from '#tests/support/is-collected.ts';
import { type Command, type Finished, writeLayer } from '#tests/support/run-command.ts';
import { scriptedWorker } from '#tests/support/scripted-worker.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

describe('a persistent worker', () => {
  const { folder, run, sandboxes } = commandDriver({ sandbox: anySandbox });
  const seat: WorkerSeat = { worker: null };
  afterEach(() => seat.worker?.close());

  function shard(input: string, more: Command & { startSeconds?: number } = {}): Promise<Finished> {
    const worker = { index: 7, values: { rate: '0.10' }, startSeconds: more.startSeconds ?? 50, seat };
    return run({ run: scriptedWorker(), input, ...more, process: { worker, ...more.process } });
  }
  const reasonOf = async (...args: Parameters<typeof shard>): Promise<string> => {
    const { result } = await shard(...args);
    if (result.ok) return expect.unreachable('the shard succeeded');
    expect(result.machineFailed ?? false, result.reason).toBe(false);
    return result.reason;
  };

  it('serves many shards in one process, and what it prints goes to the log of the current one', async () => {
    const started = { run: scriptedWorker('print "loading\\n"') };
    expect(await shard('print "one\\n"; $served', started)).toMatchObject({ output: '1', stdout: 'loading\none\n' });
    for (let n = 2; n < 100; n++) {
      const { output, stdout, stderr } = await shard('print $served; print STDERR "\\0" x 8; $served', started);
      expect([output, stdout, stderr]).toEqual([`${n}`, `${n}`, '\0'.repeat(8)]);
    }
    await seat.worker?.close();
    expect(sandboxes()).toEqual([]);
  });

  it('keeps nothing of the shards between its first and its last', async () => {
    async function served(): Promise<WeakRef<object>> {
      const { signal } = new AbortController();
      await shard('1', { signal });
      return new WeakRef(signal);
    }
    await shard('1');
    const held = await served();
    expect((await shard('$served')).output).toBe('3');
    expect(await isCollected(held)).toBe(true);
  });

  it('carries inputs and outputs that are larger than any buffer', async () => {
    const text = 'x'.repeat(3_000_000);
    expect((await shard(`'${text}'`, { limits: { outputMiB: 4 } })).output === text).toBe(true);
  });

  it.runIf(hasFullSandbox)('gives the local result or an error when it renames the input folder that it is in', async () => {
    const layer = writeLayer(folder, { 'in/a': 'sent' });
    const entries = layer.entries.map((entry) => (entry.type === 'file' ? { ...entry, size: MAX_COPIED.workerBytes + 1 } : entry));
    const script = 'chdir "in"; rename "../in", "../moved"; `cat a` . ""';
    const { output, result } = await shard(script, { process: { layers: [{ ...layer, entries }] } });
    expect(result.ok ? output : result.reason).toMatch(/^sent$|GRID_INPUTS=copies/);
  });

  it.runIf(hasFullSandbox).each([
    ['/home/ann/study', 0],
    ['/tmp/ann/study', 0],
    ['/work/ann/study', MAX_COPIED.workerBytes + 1],
  ])('sees a folder at %s, where its client has it, with inputs of %i bytes', async (target, size) => {
    const layer = writeLayer(folder, { 'files/study/a': 'sent' });
    const layers = [{ ...layer, entries: layer.entries.map((entry) => (entry.type === 'file' && size > 0 ? { ...entry, size } : entry)) }];
    const asked = [
      ['files/study/a', '/file'],
      ['files', '/usr/ann'],
      ['files/study', target],
      ['files/new/folder', '/other'],
    ];
    const env = { [CLIENT_PATHS_VARIABLE]: JSON.stringify(asked) };
    const line = `cd ${target} && cp a b && cp a /other && pwd -P && cd - >/dev/null && cat files/study/b files/new/folder/a; ls -d /file /usr/ann`;
    expect((await shard(`\`${line}\` . ''`, { process: { layers, env } })).output).toBe(`${target}\nsentsent`);
  });

  it.runIf(hasFullSandbox)('gets the files of a shard without a copy, and only while shards name them', async () => {
    const withHashes = (layer: Layer): Layer => ({
      ...layer,
      entries: layer.entries.map((entry) => ({ ...entry, sha256: sha256Hex(Buffer.from(entry.path)) })),
    });
    const own = withHashes(writeLayer(folder, { 'args/big': 'weights' }, { isOwn: true }));
    const shared = writeLayer(folder, { 'shared.txt': 'shared' });
    const process: Partial<PreparedProcess> = { layers: [shared, own] };
    const file = `/corpgrid/in/${sha256Hex(Buffer.from('args/big'))}`;
    const header = { type: 'shard', index: 7, files: { 'args/big': file }, values: { rate: '0.10' } };
    expect(JSON.parse((await shard('$header', { process })).output ?? '')).toEqual(header);
    const { output } = await shard(`join ' ', \`cat ${file} shared.txt\`, (stat '${file}')[1], open(F, '>', '${file}') + 0`, { process });
    expect(output).toBe(`weightsshared ${statSync(path.join(own.folder, 'args/big')).ino} 0`);
    expect((await shard(`"$served " . (-e '${file}' || 0)`, { process: { layers: [shared] } })).output).toBe('3 0');
  });

  it.each([
    ['mark(0); mark(3); print STDERR "boom"; exit 5', /^worker failed at item 3: the program ended with exit code 5; .*boom$/],
    ['kill SEGV, $$', /^worker failed: the program ended with SIGSEGV/],
    ['exit 0', /^worker failed: the program ended with exit code 0/],
    ['mark(1); $a = "x" x ($served * 200e6); sleep', /^worker failed at item 1: .*memory/],
    ['mark(2); "x" x 2e6', /^worker failed at item 2: .*output/],
    ['print $replies "not a message"; sleep', /^worker failed: it broke the worker protocol: it announced a header of/],
    ['mark(-1); sleep', /protocol: its header is not a valid ready, mark, result or error/],
    [`message('{"type":"ready"}', ''); sleep`, /protocol: it sent ready while it was busy/],
  ])('fails only the current shard at `%s`, and the next one gets a new process', async (input, reason) => {
    await shard('mark(9)');
    expect(await reasonOf(input)).toMatch(reason);
    expect((await shard('$served')).output).toBe('1');
  });

  it.each([
    [
      'mark(3); print STDERR "boom hunter22"; exit 5',
      { cause: 'exit', exitCode: 5, item: 3, quote: { stream: 'stderr', text: 'boom ***' } },
    ],
    ['kill KILL, $$', { cause: 'signal', signal: 'SIGKILL', message: 'the program ended with SIGKILL' }],
    ['mark(2); "x" x 2e6', { cause: 'limit', item: 2, limit: { name: 'outputMiB', value: 1 } }],
  ])('explains `%s` in fields, which say the same as its reason', async (input, fields) => {
    let facts: ShardFailure = { cause: 'other', message: '' };
    const reason = await reasonOf(input, { process: { secrets: ['hunter22'] }, explain: (given) => (facts = { ...facts, ...given }) });
    expect(facts).toMatchObject({ worker: 'shard', ...fields });
    expect(headlineOf(facts) + quoteNote(facts)).toBe(reason);
  });

  it('limits the time of each shard, without the start-up', async () => {
    const slow = { run: scriptedWorker('select undef, undef, undef, 1.2'), limits: { timeoutSeconds: 1 } };
    expect(await reasonOf('mark(4); sleep', slow)).toMatch(/^worker failed at item 4: .*time limit/);
  });

  it('goes on after it has reported an error, and masks secrets', async () => {
    const failing = `mark(1); print "hunter22"; message('{"type":"error","message":"bad hunter22"}', ''); next SHARD`;
    const process = { secrets: ['hunter22'] };
    expect(await shard(failing, { process })).toMatchObject({ result: { reason: 'worker failed at item 1: bad ***' }, stdout: '***' });
    expect((await shard('$served', { process })).output).toBe('2');
  });

  it.each([
    [{ run: scriptedWorker('die "no model"') }, /^worker failed to start: the program ended with exit code .*no model/],
    [{ run: scriptedWorker(`message('{"type":"error","message":"no GPU"}', ''); sleep`) }, /^worker failed to start: no GPU$/],
    [{ run: ['sleep', '100'], startSeconds: 1 }, /^worker failed to start: it was not ready within 1 s/],
    [{ run: ['missing'] }, /^worker failed to start: the command "missing" was not found/],
  ])('has a failure of its own for the start-up (%#)', async (command, reason) => {
    expect(await reasonOf('1', command)).toMatch(reason);
  });

  it('is replaced if it ends while idle, or if its variables change', async () => {
    await shard('`(sleep 0.05; kill $$) >/dev/null 2>&1 &`');
    await waitUntil('the worker has ended', () => sandboxes().length === 0);
    expect((await shard('$served')).output).toBe('1');
    expect((await shard('"$served $ENV{KEY}"', { process: { env: { KEY: 'new' } } })).output).toBe('1 new');
    expect(sandboxes()).toHaveLength(1);
  });

  /** Sends each call when the one before has its reply. The lease then ends, unless it `stays`. */
  async function leased(inputs: readonly string[], { stays = false, ...more }: Command & { stays?: boolean } = {}) {
    const replies: { text: string; seconds: number }[] = [];
    const { clock, scheduler } = realHost();
    const calls: WorkerLease = new WorkerLease({
      fence: { epoch: 1, seq: 1 },
      terms: { ms: 60_000, idleMs: 60_000 },
      now: () => clock.now(),
      after: (ms, then) => scheduler.after(ms, then),
      send(message) {
        if (message.type === 'reply') replies.push({ text: Buffer.from(message.output).toString(), seconds: message.seconds });
        const input = inputs[replies.length];
        if (input !== undefined) setImmediate(() => calls.call({ call: replies.length, input: Buffer.from(input) }));
        else if (!stays) calls.recall();
      },
    });
    const finished = await shard('die', { ...more, process: { worker: { index: 7, values: {}, startSeconds: 50, seat, calls } } });
    return { ...finished, replies, texts: replies.map(({ text }) => text) };
  }

  it('serves the calls of a lease, each with its own time limit, and stays for the next attempt', async () => {
    const slow = 'select undef, undef, undef, 0.4; print $served; $served';
    const { result, replies, ...rest } = await leased([slow, '""', slow, slow], { limits: { timeoutSeconds: 1 } });
    expect(rest).toMatchObject({ texts: ['1', '', '3', '4'], output: '', stdout: '134' });
    expect(result.seconds).toBeCloseTo(replies.reduce((sum, { seconds }) => sum + seconds, 0));
    expect((await shard('$served')).output).toBe('5');
  });

  it('ends its lease with a result that is too large for a reply', async () => {
    const { texts, output } = await leased([`"x" x ${MAX_LEASE_BYTES}`, `"y" x ${MAX_LEASE_BYTES + 1}`, '3']);
    expect([texts.map(({ length }) => length), output === 'y'.repeat(MAX_LEASE_BYTES + 1)]).toEqual([[MAX_LEASE_BYTES], true]);
  });

  it('ends its lease with a traced result only if that call has printed', async () => {
    const traced = (text: string): string => `message('{"type":"result","traced":true}', '${text}'); next SHARD`;
    const finished = await leased([traced('quiet'), `print "text"; ${traced('loud')}`, '3']);
    expect(finished).toMatchObject({ texts: ['quiet'], output: 'loud', stdout: 'text' });
  });

  it.each([
    ['exit 5', /^worker failed: the program ended with exit code 5/],
    ['mark(4); sleep', /^worker failed at item 4: .*time limit/],
    [`message('{"type":"error","message":"bad"}', ''); next SHARD`, /^worker failed: bad$/],
  ])('fails its lease at the call `%s`', async (input, reason) => {
    expect(await leased(['mark(9); 1', input, '3'], { limits: { timeoutSeconds: 1 } })).toMatchObject({
      texts: ['1'],
      result: { reason: expect.stringMatching(reason) as string },
    });
  });

  it('does not explain the failure of a call with what an earlier call has printed', async () => {
    const { result } = await leased(['print STDERR "x: not found"; select undef, undef, undef, 0.3; 1', 'exit 127']);
    expect(result).toMatchObject({ reason: 'worker failed: the program ended with exit code 127' });
  });

  it('fails no call if it ends between two, but fails a lease in which it has served none', async () => {
    const exit = '`(sleep 0.05; kill $$) >/dev/null 2>&1 &`';
    expect(await leased([exit], { stays: true })).toMatchObject({ texts: [''], result: { ok: true }, output: '' });
    expect(await leased([], { stays: true, run: scriptedWorker(exit) })).toMatchObject({ result: { ok: false } });
  });

  it('is suspended while it is idle, and serves the next shard', async () => {
    await shard('1');
    const isStopped = (pid: number): boolean => /^State:\s+T/m.test(readKernelFile(`/proc/${pid}/status`));
    const below = (pid: number): number[] =>
      (readKernelFile(`/proc/${pid}/task/${pid}/children`).match(/\d+/g) ?? []).flatMap((child) => [+child, ...below(+child)]);
    await waitUntil('the worker is stopped', () => below(process.pid).some(isStopped));
    expect((await shard('$served')).output).toBe('2');
  });

  it('is suspended with its attempt, and ends when that is stopped', async () => {
    await shard('1');
    const stop = new AbortController();
    let running: RunningProcess | undefined;
    const log = (): void => {
      running?.pause();
      stop.abort();
    };
    const { result } = await shard('print "working"; sleep', { signal: stop.signal, started: (handle) => (running = handle), log });
    expect([result, running === undefined, seat.worker?.isIdle]).toMatchObject([{ reason: 'stopped' }, false, false]);
  });
});
