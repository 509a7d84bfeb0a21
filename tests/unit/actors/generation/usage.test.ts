import { appendFile, readdir } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { UsedByAnswer } from '#actors/generation/usage-entries.ts';
import { openUsageJournal, type UsageJournal } from '#actors/generation/usage-journal.ts';
import { usageActor } from '#actors/generation/usage.actor.ts';
import type { UsageRef } from '#actors/generation/usage.protocol.ts';
import type { Services } from '#actors/services.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { UsageRow } from '#store/usage.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const ALL = { tenant: null, apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER };
const ANSWER: Omit<UsedByAnswer, 'id'> = {
  tenant: 'physics', apiKey: 'ann', model: 'tiny', device: 'd', promptTokens: 5, completionTokens: 64, outcome: 'stop', at: 12_345, outlives: false,
}; // prettier-ignore

interface Scene {
  readonly usage: UsageRef;
  readonly store: ReturnType<typeof createMemoryStore>;
  /** What was written, statement by statement. */
  readonly written: (readonly UsageRow[])[];
  /** The next statements are carried out, and then their connection is lost. */
  readonly lose: (statements: number) => void;
}

function open({ system }: Stage): Scene {
  const store = createMemoryStore();
  const written: (readonly UsageRow[])[] = [];
  let lost = 0;
  const recordUsage = async (rows: readonly UsageRow[]): Promise<void> => {
    written.push(structuredClone(rows));
    await store.recordUsage(rows);
    if (lost-- > 0) throw new Error('the connection was lost');
  };
  const services = { store: { recordUsage }, log: logRecord() } as unknown as Services; // the actor asks for nothing else
  const usage = system.spawn({ id: 'usage', actor: usageActor, restart: 'permanent', args: { services } });
  return { usage, store, written, lose: (statements) => void (lost = statements) };
}

describe('usage', () => {
  it('merges similar short completions into one entry', () =>
    withSystem(async (stage) => {
      const { usage, store, written } = open(stage);
      for (let n = 0; n < 500; n++) usage.record({ ...ANSWER, id: `a${n}`, completionTokens: n });
      usage.record({ ...ANSWER, id: 'b', apiKey: 'bob' });
      usage.record({ ...ANSWER, id: 'c', at: 13_000 });
      await stage.host.advance(1_000);
      expect(written.flat().map(({ id, requests }) => [id, requests])).toEqual([['a0', 500], ['b', 1], ['c', 1]]); // prettier-ignore
      const ann = { tenant: 'physics', apiKey: 'ann', model: 'tiny', requests: 501, promptTokens: 501 * 5, completionTokens: 124_750 + 64 };
      const bob = { ...ann, apiKey: 'bob', requests: 1, promptTokens: 5, completionTokens: 64 };
      expect(await store.usageSums(ALL)).toEqual([ann, bob]);
      expect(await store.usageSums({ ...ALL, from: 13_000 })).toMatchObject([{ apiKey: 'ann', requests: 1 }]);
    }));

  it('counts a write once if its connection was lost after the commit, even if more usage arrived meanwhile', () =>
    withSystem(async (stage) => {
      const { usage, store, written, lose } = open(stage);
      lose(2);
      for (let n = 0; n < 10; n++) {
        usage.record({ ...ANSWER, id: `a${n}` });
        await stage.host.advance(50);
      }
      await stage.host.advance(1_000);
      expect(written.length).toBeGreaterThan(2);
      expect(await store.usageSums(ALL)).toMatchObject([{ requests: 10, completionTokens: 640 }]);
    }));

  it('counts a completion that two coordinators report once, with the higher count', () =>
    withSystem(async (stage) => {
      const { usage, store } = open(stage);
      for (const id of ['a', 'b', 'c']) usage.record({ ...ANSWER, id, outlives: id === 'b' });
      await stage.host.advance(1_000);
      usage.record({ ...ANSWER, id: 'b', outlives: true, completionTokens: 70 });
      await stage.host.advance(1_000);
      expect(await store.usageSums(ALL)).toMatchObject([{ requests: 3, completionTokens: 198 }]);
    }));

  it('never writes an entry with more tokens than the store can count', () =>
    withSystem(async (stage) => {
      const { usage, store, written } = open(stage);
      for (let n = 0; n < 9; n++) usage.record({ ...ANSWER, id: `a${n}`, completionTokens: 2 ** 29 });
      await stage.host.advance(1_000);
      for (const { completionTokens } of written.flat()) expect(completionTokens).toBeLessThan(2 ** 31);
      expect(await store.usageSums(ALL)).toMatchObject([{ requests: 9, completionTokens: 9 * 2 ** 29 }]);
    }));
});

describe('the usage journal', () => {
  function start({ system }: Stage, id: string, recordUsage: (rows: readonly UsageRow[]) => Promise<void>, kept: UsageRow[]): UsageRef {
    const journal: UsageJournal = {
      read: async () => [...kept],
      append: async (rows) => void kept.push(...rows),
      clear: async () => void kept.splice(0),
    };
    const services = { store: { recordUsage }, log: logRecord() } as unknown as Services; // the actor asks for nothing else
    return system.spawn({ id, actor: usageActor, restart: 'permanent', args: { services, journal } });
  }

  it.each(['refuses connections', 'hangs'])('has the next run count what a killed coordinator held while its database %s', (fault) =>
    withSystem(async (stage) => {
      const outage = Promise.withResolvers<void>();
      if (fault !== 'hangs') outage.reject(new Error('connection refused'));
      outage.promise.catch(() => {});
      const kept: UsageRow[] = [];
      const first = start(stage, 'first', () => outage.promise, kept);
      for (let n = 0; n < 5; n++) {
        first.record({ ...ANSWER, id: `a${n}` });
        await stage.host.advance(400);
      }
      const store = createMemoryStore();
      const onDisk = [...kept];
      start(stage, 'second', (rows) => store.recordUsage(rows), onDisk);
      await stage.host.advance(1_000);
      expect(await store.usageSums(ALL)).toMatchObject([{ requests: 5, completionTokens: 320 }]);
      expect(onDisk).toEqual([]);
      outage.resolve();
    }),
  );

  it('returns the entries of earlier runs, without a line that was cut off, until it is cleared', async () => {
    const folder = path.join(await temporaryFolder('usage'), 'usage');
    const { outlives: _outlives, ...answer } = ANSWER;
    const [a, b] = [{ ...answer, id: 'a', requests: 1 }, { ...answer, id: 'b', requests: 2 }]; // prettier-ignore
    const first = openUsageJournal(folder, 'first');
    expect(await first.read()).toEqual([]);
    await first.append([a]);
    await appendFile(path.join(folder, 'first.jsonl'), '\n[{"id":"cut');
    await first.append([b]);
    const second = openUsageJournal(folder, 'second');
    expect(await second.read()).toEqual([a, b]);
    await second.clear();
    expect(await readdir(folder)).toEqual([]);
  });
});
