import { mkdir, mkdtemp, readdir, readFile, rm, rmdir, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { pack } from 'msgpackr';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { MIN_PART_BYTES, openOutput, partPath } from '#agent/bundle/output-parts.ts';
import { AddressError } from '#agent/bundle/transfer.ts';
import { openEpochs } from '#agent/link/epochs.ts';
import { KEEP_MS, openJournal } from '#agent/link/journal.ts';
import { createOutbox } from '#agent/link/outbox.ts';
import { openStateFolder } from '#agent/state/state-folder.ts';
import { VoteLog } from '#agent/link/vote-log.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { GridError } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

let folder: string;
const warnings: string[] = [];
let now = 1_000_000;
const clock = { wall: (): number => now };
const log: Log = { debug: () => {}, info: () => {}, warn: (_fields, text) => void warnings.push(text), error: () => {}, child: () => log };

beforeEach(async () => {
  folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-agent-'));
  warnings.length = 0;
});
afterEach(() => rm(folder, { recursive: true }));

function vote(seq: number): VoteMessage {
  return {
    type: 'vote',
    fence: { epoch: 1, seq },
    job: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90',
    shard: 0,
    output: { sha256: 'a'.repeat(64), size: 3 },
    bytes: Uint8Array.from([1, 2, 3]),
    seconds: 0.5,
    signature: 'b'.repeat(128),
  };
}

const reopened = async () => (await openJournal(folder, log, { clock })).pending().map(({ fence }) => fence.seq);
const logged = async () => (await VoteLog.open(path.join(folder, 'votes.journal'), log)).found.map(({ vote }) => vote.fence.seq);

describe('the journal of votes', () => {
  it('returns unacknowledged votes after a restart, oldest lease first', async () => {
    const first = await openJournal(folder, log, { clock });
    for (const seq of [2, 1, 3]) await first.add(vote(seq));
    await first.settle({ epoch: 1, seq: 2 });
    const second = await openJournal(folder, log, { clock });
    // Read back as a Buffer, which is equal as bytes and not as an object.
    const pending = second.pending().map((v) => ({ ...v, bytes: Uint8Array.from(v.bytes ?? []) }));
    expect(pending).toEqual([vote(1), vote(3)]);
  });

  it('takes over the vote files of a released agent, except unfinished and damaged ones', async () => {
    const files = {
      'votes/1.1.vote': pack({ ...vote(1), at: now }),
      'votes/1.2.vote': pack(vote(2)),
      'votes/1.8.vote.new': 'half a vo',
      'votes/1.9.vote': 'half a vo',
      [`acknowledged/${now}-1.3`]: pack({ ...vote(3), at: now }),
    };
    for (const name of ['votes', 'acknowledged']) await mkdir(path.join(folder, name));
    for (const [name, content] of Object.entries(files)) await writeFile(path.join(folder, name), content);
    expect(await reopened()).toEqual([1, 2]);
    expect(warnings).toEqual(['unreadable vote dropped']);
    // The update may still be rolled back.
    expect(await readdir(path.join(folder, 'votes'))).toContain('1.1.vote');
    const journal = await openJournal(folder, log, { clock });
    await journal.recall({ epoch: 1, seq: 3 });
    await journal.acknowledge({ epoch: 1, seq: 1 });
    expect([(await readdir(folder)).sort(), await reopened()]).toEqual([
      ['outputs', 'votes.journal'],
      [2, 3],
    ]);
  });

  it('keeps votes for a day without the grid, also over a restart, and no longer', async () => {
    const first = await openJournal(folder, log, { clock });
    await first.add(vote(1));
    now += KEEP_MS / 2;
    await first.add(vote(2));
    now += KEEP_MS / 2;
    const second = await openJournal(folder, log, { clock });
    expect(second.pending().map((v) => v.fence.seq)).toEqual([1, 2]);
    now += 1;
    expect(second.pending().map((v) => v.fence.seq)).toEqual([2]);
    await second.add(vote(3));
    expect(warnings).toEqual(['dropped a vote that no coordinator acknowledged for a day']);
    expect(await logged()).toEqual([2, 3]);
    now += KEEP_MS;
    expect((await openJournal(folder, log, { clock })).pending().map((v) => v.fence.seq)).toEqual([3]);
  });

  it('is bounded: the oldest go when there are too many, or when they hold too much', async () => {
    const few = await openJournal(folder, log, { clock, maxVotes: 2 });
    for (const seq of [1, 2, 3]) await few.add(vote(seq));
    expect(few.pending().map((v) => v.fence.seq)).toEqual([2, 3]);
    const small = await openJournal(folder, log, { clock, maxBytes: 6 });
    expect(small.pending()).toHaveLength(2);
    await small.add(vote(3));
    await small.add(vote(4));
    expect(small.pending().map((v) => v.fence.seq)).toEqual([3, 4]);
    expect(await logged()).toEqual([3, 4]);
  });

  it('does not take an output that was removed before a restart for an uploaded one', async () => {
    const { bytes: _bytes, ...large } = vote(1);
    await (await openJournal(folder, log, { clock })).add(large);
    expect((await openJournal(folder, log, { clock })).filesOf(large.fence)[0]?.file).toBe(path.join(folder, 'outputs', '1.1'));
  });

  it('keeps large outputs beside their votes, also over a restart, and removes them with them', async () => {
    const { bytes: _bytes, ...large } = { ...vote(1), output: { sha256: 'a'.repeat(64), size: 6 } };
    const made = path.join(folder, 'made');
    await writeFile(made, 'output');
    await (await openJournal(folder, log, { clock })).add(large, made);
    await writeFile(path.join(folder, 'outputs', '1.9'), 'its vote never reached the disk');
    const journal = await openJournal(folder, log, { clock, maxBytes: 8 });
    expect(await readFile(journal.filesOf(large.fence)[0]?.file ?? '', 'utf8')).toBe('output');
    expect([await readdir(path.join(folder, 'outputs')), journal.pending()]).toEqual([['1.1'], [large]]);
    // They count for the quota.
    await journal.add(vote(2));
    expect([await readdir(path.join(folder, 'outputs')), journal.pending().length]).toEqual([[], 1]);
  });

  it('keeps the parts of an output over a restart, and none of an earlier or an unwritten vote', async () => {
    const { bytes: _bytes, ...large } = { ...vote(1), output: { sha256: 'a'.repeat(64), size: 2 * MIN_PART_BYTES } };
    const [made, outputs] = [path.join(folder, 'made'), path.join(folder, 'outputs')];
    const first = await openJournal(folder, log, { clock });
    for (const offsets of [[1], [2, 10]]) {
      await writeFile(made, '--------------');
      await truncate(made, large.output.size);
      for (const offset of offsets) await writeFile(partPath(made, offset), 'ab');
      await first.add(large, made);
    }
    await writeFile(path.join(outputs, '1.19+5'), 'its vote never reached the disk');
    const journal = await openJournal(folder, log, { clock });
    const content = await openOutput(journal.filesOf(large.fence)[0]?.file ?? '');
    expect([content.size, Buffer.concat(await Array.fromAsync(content.read(1, 13))).toString()]).toEqual([
      large.output.size,
      '-ab------ab-',
    ]);
    await journal.erase(new Set([large.job]));
    expect(await readdir(outputs)).toEqual([]);
  });

  it('keeps a result through a pause of days, and asks for a new URL as often as one expires', async () => {
    const { bytes: _bytes, ...large } = vote(1);
    await writeFile(path.join(folder, 'made'), 'out');
    const journal = await openJournal(folder, log, { clock });
    await journal.add(large, path.join(folder, 'made'));
    const [sent, refused]: [string[], unknown[]] = [[], []];
    let expire = (): void => undefined;
    const outbox = createOutbox({
      journal,
      log,
      now: () => now,
      after: () => ({ cancel() {} }),
      isConnected: () => true,
      upload: () => Promise.resolve(),
      pipe: (_work, then) => void (expire = () => then({ ok: false, error: new AddressError('expired') })),
      send: ({ type }) => sent.push(type) > 0,
      refused: (one) => refused.push(one),
    });
    for (const waitMs of [3 * KEEP_MS, KEEP_MS, 0]) {
      expect(refused).toEqual([]);
      outbox.send();
      outbox.upload(large.fence, [large.output.sha256], { method: 'PUT', url: '/put', headers: {} });
      now += waitMs;
      await journal.tidy(outbox.uploading());
      expect(await reopened()).toEqual([1]);
      expire();
    }
    expect([sent, refused]).toEqual([['offer', 'offer', 'offer'], [large]]);
  });

  it('frees an expired output without writing a vote', async () => {
    const { bytes: _bytes, ...large } = vote(1);
    await writeFile(path.join(folder, 'made'), 'out');
    const journal = await openJournal(folder, log, { clock });
    await journal.add(large, path.join(folder, 'made'));
    now += KEEP_MS + 1;
    await journal.tidy();
    expect(await readdir(path.join(folder, 'outputs'))).toEqual([]);
  });

  it('leaves no partial file of a vote that could not be written', async () => {
    const { bytes: _bytes, ...large } = { ...vote(1), output: { sha256: 'a'.repeat(64), size: 6 } };
    const made = path.join(folder, 'made');
    await writeFile(made, 'output');
    const journal = await openJournal(folder, log, { clock });
    await mkdir(path.join(folder, 'votes.journal'));
    await expect(journal.add(large, made)).rejects.toThrow();
    expect([await readdir(path.join(folder, 'outputs')), journal.pending()]).toEqual([[], []]);
  });

  it('ignores the acknowledgement of an unknown vote', async () => {
    const journal = await openJournal(folder, log, { clock });
    await expect(journal.settle({ epoch: 9, seq: 9 })).resolves.toBeUndefined();
  });
});

describe('the highest epochs seen', () => {
  it('are written by the next command after a failed write', async () => {
    const epochs = await openEpochs(folder);
    const blocked = path.join(folder, 'epochs.json.new');
    await mkdir(blocked);
    await expect(epochs.admit(3, 10)).rejects.toThrow();
    await expect(epochs.admit(3, 10)).rejects.toThrow();
    await rmdir(blocked);
    expect(await epochs.admit(3, 10)).toBe(true);
    expect((await openEpochs(folder)).all()).toEqual({ 3: 10 });
  });

  it('admits equal and higher ones, refuses lower ones, and remembers over a restart', async () => {
    const first = await openEpochs(folder);
    expect(await first.admit(3, 10)).toBe(true);
    expect(await first.admit(3, 10)).toBe(true);
    expect(await first.admit(3, 9)).toBe(false);
    expect(await first.admit(4, 1)).toBe(true);
    const second = await openEpochs(folder);
    expect(await second.admit(3, 9)).toBe(false);
    expect(second.all()).toEqual({ 3: 10, 4: 1 });
  });

  it('writes every partition when many rise at once', async () => {
    const first = await openEpochs(folder);
    await Promise.all(Array.from({ length: 20 }, (_, partition) => first.admit(partition, 5)));
    const second = await openEpochs(folder);
    expect(Object.keys(second.all())).toHaveLength(20);
  });
});

describe('the state folder', () => {
  it('belongs to one agent at a time', async () => {
    const held = await openStateFolder(folder);
    await expect(openStateFolder(folder)).rejects.toThrow(GridError);
    await held.release();
    const again = await openStateFolder(folder);
    await again.release();
  });

  it('takes the folder over from an agent that died', async () => {
    await writeFile(path.join(folder, 'agent.lock'), JSON.stringify({ pid: 999999999, startedAt: null }));
    const taken = await openStateFolder(folder);
    await taken.release();
    expect(await readdir(folder)).not.toContain('agent.lock');
  });

  it.runIf(process.platform === 'linux')('is free after a power cut, though another process has the pid of the last agent', async () => {
    await writeFile(path.join(folder, 'agent.lock'), JSON.stringify({ pid: process.ppid, startedAt: '1' }));
    await (await openStateFolder(folder)).release();
  });

  it('clears the work folders of attempts that died with their agent', async () => {
    const first = await openStateFolder(folder);
    await writeFile(path.join(first.work, 'leftover'), 'x');
    await first.release();
    const second = await openStateFolder(folder);
    expect(await readdir(second.work)).toEqual([]);
    await second.release();
  });
});
