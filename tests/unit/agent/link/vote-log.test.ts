import { mkdirSync, readFileSync, renameSync, rmdirSync, statSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { VoteLog } from '#agent/link/vote-log.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { vote } from './scene.ts';

const log = logRecord();
const entry = (seq: number, bytes = 3) => ({ vote: { ...vote(seq), bytes: Buffer.alloc(bytes, seq) }, at: seq });

async function newLog() {
  const file = path.join(await temporaryFolder('votes'), 'votes.journal');
  return { file, votes: (await VoteLog.open(file, log)).votes };
}

/** The sequence numbers of its votes, negative if acknowledged. */
async function contentOf(file: string): Promise<number[]> {
  return (await VoteLog.open(file, log)).found.map(({ vote, isAcknowledged }) => (isAcknowledged ? -1 : 1) * vote.fence.seq);
}

describe('the file of votes', () => {
  it('opens with all its complete records when it is cut at any byte', async () => {
    const { file, votes } = await newLog();
    const steps: [() => Promise<void>, number[]][] = [
      [() => votes.add(entry(1)), [1]],
      [() => votes.add(entry(2)), [1, 2]],
      [() => votes.mark('1.1', 'acknowledged'), [-1, 2]],
      [() => votes.mark('1.2', 'removed'), [-1]],
      [() => votes.mark('1.1', 'pending'), [1]],
    ];
    const states = [{ size: 0, content: [] as number[] }];
    for (const [step, content] of steps) states.push(await step().then(() => ({ size: statSync(file).size, content })));
    const whole = readFileSync(file);
    for (let cut = 0; cut <= whole.length; cut++) {
      writeFileSync(file, whole.subarray(0, cut));
      expect(await contentOf(file), `${cut} bytes`).toEqual(states.findLast(({ size }) => size <= cut)?.content);
    }
  });

  it.each([
    ['half a record', (record: Buffer) => record.subarray(0, -1)],
    ['zeros', () => Buffer.alloc(4_096)],
  ])('continues after its last complete record when a crash has left %s', async (_, rest) => {
    const { file, votes } = await newLog();
    await votes.add(entry(1, 1_000));
    writeFileSync(file, rest(readFileSync(file)), { flag: 'a' });
    await (await VoteLog.open(file, log)).votes.add(entry(2));
    expect((await VoteLog.open(file, log)).found).toMatchObject([entry(1, 1_000), entry(2)]);
  });

  it('loses only the vote whose bytes are damaged', async () => {
    const { file, votes } = await newLog();
    await Promise.all([1, 2, 3].map((seq) => votes.add(entry(seq))));
    const bytes = readFileSync(file);
    bytes[bytes.length >> 1] ^= 1;
    writeFileSync(file, bytes);
    expect(await contentOf(file)).toEqual([1, 3]);
  });

  it('flushes once for the votes that arrive together, and not for marks', async () => {
    const { file, votes } = await newLog();
    await votes.add(entry(1));
    const handle = await open(file);
    const flush = vi.spyOn(Object.getPrototypeOf(handle), 'datasync');
    onTestFinished(() => flush.mockRestore());
    await handle.close();
    await Promise.all(Array.from({ length: 100 }, (_, index) => votes.add(entry(index + 2))));
    await votes.mark('1.1', 'acknowledged');
    expect(flush).toHaveBeenCalledTimes(1);
    expect(await contentOf(file)).toHaveLength(101);
  });

  it('stays small, and keeps its remaining votes readable and in their states', async () => {
    const { file, votes } = await newLog();
    await Promise.all([votes.add(entry(1)), votes.add(entry(2)), votes.mark('1.1', 'acknowledged')]);
    for (let round = 1; round <= 10; round++) {
      const seqs = Array.from({ length: 100 }, (_, index) => 100 * round + index);
      await Promise.all(seqs.map((seq) => votes.add(entry(seq, 4_000))));
      await Promise.all(seqs.filter((seq) => seq !== 555).map((seq) => votes.mark(`1.${seq}`, 'removed')));
      expect(statSync(file).size).toBeLessThan(1.1 * 1024 ** 2);
    }
    expect([await votes.read('1.555'), await votes.read('1.556')]).toEqual([entry(555, 4_000), null]);
    expect(await contentOf(file)).toEqual([-1, 2, 555]);
  });

  it('has no vote whose write failed, and takes the next one', async () => {
    const { file, votes } = await newLog();
    await votes.add(entry(1));
    const handle = await open(file);
    const flush = vi.spyOn(Object.getPrototypeOf(handle), 'datasync').mockRejectedValueOnce(new Error('no space left'));
    onTestFinished(() => flush.mockRestore());
    await handle.close();
    await expect(votes.add(entry(2))).rejects.toThrow('no space left');
    renameSync(file, `${file}.aside`);
    mkdirSync(file);
    await expect(votes.add(entry(2))).rejects.toThrow();
    await votes.mark('1.1', 'acknowledged');
    rmdirSync(file);
    renameSync(`${file}.aside`, file);
    await votes.add(entry(3));
    expect([await votes.read('1.2'), await contentOf(file)]).toEqual([null, [1, 3]]);
  });
});
