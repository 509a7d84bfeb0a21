import { describe, expect, it } from 'vitest';

import { answersActor, type AnswersArgs } from '#actors/audit/answers.actor.ts';
import type { AnswersRef, FinishedAnswer } from '#actors/audit/answers.protocol.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { Services } from '#actors/services.ts';
import { GridError } from '#runtime/errors.ts';
import type { VirtualHost } from '#runtime/simulation/virtual-host.ts';
import type { AnswerRow, FindingRow } from '#store/answers.ts';
import { withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

import { DEVICE, generateKeyPair, REQUEST, seenAnswer, signedBy, TEXTS } from './signed-answers.ts';

const ASK = { timeoutMs: 1_000 };
const device = generateKeyPair();

function answer(n: number, changes: Parameters<typeof seenAnswer>[0] = {}): FinishedAnswer {
  // The device signed what it received, after the link had replaced the lone surrogate.
  const receipt = signedBy(device);
  const pool = { judged() {}, report: async () => ({ replicas: [] }) } as unknown as FinishedAnswer['pool'];
  return { id: `answer-${n}`, tenant: 't', modelName: 'm', pool, seen: seenAnswer(changes), receipt };
}

/** The completion that is considered for an audit. */
const AUDITED = 'answer-9';

/** The result of each auditor in turn. When none is left, no other device has the model. */
type Words = ('right' | 'wrong' | 'another prompt' | 'right, with the author as a stage')[];

/** Devices of Ann, who owns the serving device; of Bob; and two that enrolled with one token and have no known owner. */
const fleet = [
  { id: DEVICE, principal: 'owner:ann', trusted: false },
  { id: 'ann-2', principal: 'owner:ann', trusted: false },
  { id: 'ann-3', principal: 'owner:ann', trusted: true },
  { id: 'auditor-2', principal: 'owner:bob', trusted: false },
  { id: 'bob-2', principal: 'owner:bob', trusted: false },
  { id: 'x', principal: 'token:1', trusted: false },
  { id: 'y', principal: 'token:1', trusted: false },
];

/** The actor on a store whose database can be made unavailable, and the ids of the stored completions. */
async function scene(
  play: (
    answers: AnswersRef,
    database: { away: boolean; readonly kept: string[]; readonly findings: FindingRow[] },
    priorities: readonly number[],
    host: VirtualHost,
    excluded: readonly (readonly string[])[],
  ) => Promise<void>,
  words: Words = [],
): Promise<void> {
  await withSystem(async ({ system, host }) => {
    const database = { away: false, kept: [] as string[], findings: [] as FindingRow[] };
    const store = {
      clusterSecret: async () => 'secret',
      findDevice: async () => ({ publicKey: device.publicKey }),
      listDevices: async (ids?: string[]) => fleet.filter(({ id }) => ids?.includes(id) ?? true),
      recordFinding: async (row: FindingRow) => void database.findings.push(row),
      async recordAnswers(rows: readonly AnswerRow[]) {
        if (database.away) throw Object.assign(new Error('the database system is starting up'), { code: '57P03' });
        database.kept.push(...rows.map(({ id }) => id));
      },
    };
    const services = { store, log: logRecord(), retrying: async <T>(work: () => Promise<T>) => work() } as unknown as Services;
    const priorities: number[] = [];
    const excluded: (readonly string[])[] = [];
    const generate: AnswersArgs['generate'] = ({ sink, notOn = [], priority = 0 }) => {
      priorities.push(priority);
      excluded.push(notOn);
      const word = words.shift();
      const end = { finish: 'stop', promptTokens: 1, completionTokens: 0, cachedTokens: 0 } as const;
      if (word === undefined) sink.failed(new GridError('MODEL_FAILED', 'nobody has it'));
      else {
        const prompt = word === 'another prompt' ? 'dd'.repeat(32) : signedBy(device).statement.prompt;
        sink.values?.({ from: 0, gaps: [0, 0, 0, word === 'wrong' ? 9 : 0], prompt, texts: TEXTS });
        const stages = word.endsWith('as a stage') ? [{ device: DEVICE, from: 0, to: 1, engine: null }] : undefined;
        sink.ended({ ...end, device: `auditor-${notOn.length}`, ...(stages && { stages }) });
      }
      return null as unknown as ReturnType<AnswersArgs['generate']>;
    };
    const args = { services, auditShare: 0, coin: () => (id: string) => id === AUDITED, randomId: () => '0', generate };
    const answers = system.spawn({ id: 'answers', actor: answersActor, restart: 'permanent', args });
    await play(answers, database, priorities, host, excluded);
    await host.settle();
    expect(system.inspect().children).toMatchObject([{ path: '/answers', restarts: 0 }]);
  });
}

describe('signed completions', () => {
  it('are stored even after one whose request cannot be signed', async () => {
    await scene(async (answers, { kept }) => {
      answers.finished(answer(1, { request: { ...REQUEST, messages: [{ role: 'tool', content: 'x', toolCallId: '\ud800' }] } }));
      answers.finished(answer(2));
      await answers.flush(undefined, ASK);
      expect(kept).toEqual(['answer-2']);
    });
  });

  it('stay queued during a database outage, however often they are requested', async () => {
    await scene(async (answers, database) => {
      database.away = true;
      answers.finished(answer(1));
      for (let n = 0; n < 10; n++) await expect(answers.flush(undefined, ASK)).rejects.toMatchObject({ code: 'DATABASE' });
      database.away = false;
      await answers.flush(undefined, ASK);
      expect(database.kept).toEqual(['answer-1']);
    });
  });

  it('are audited when the model is idle, or at once if a client waits for the audit', async () => {
    await scene(async (answers, _database, priorities, host) => {
      answers.finished(answer(9));
      await answers.flush(undefined, ASK);
      expect(priorities).toEqual([-1]);
      const asker = { judged() {} } as unknown as GenerationRef;
      answers.finished({ ...answer(1), quorum: { devices: 2, apiKey: 'k', asker } });
      await answers.flush(undefined, ASK);
      await host.settle();
      expect(priorities).toEqual([-1, 0]);
    });
  });

  it('are not confirmed by a split replica that their author has joined', async () => {
    await scene(
      async (answers, { findings }, priorities, host) => {
        answers.finished(answer(9));
        await answers.flush(undefined, ASK);
        await host.advance(100);
        expect({ priorities, findings }).toEqual({ priorities: [-1], findings: [] });
      },
      ['right, with the author as a stage'],
    );
  });

  it('are audited later if the auditors died during the audit', async () => {
    const words: Words = [];
    await scene(async (answers, _database, priorities, host) => {
      answers.finished(answer(9));
      await answers.flush(undefined, ASK);
      await host.advance(1_000);
      expect(priorities).toEqual([-1]);
      words.push('right');
      await host.advance(100_000);
      expect(priorities).toEqual([-1, -1]);
    }, words);
  });

  it('are audited later when their pool did not answer', async () => {
    const pool = { judged() {}, report: async () => Promise.reject(new Error('the request failed')) };
    await scene(
      async (answers, _database, priorities, host) => {
        answers.finished({ ...answer(9), pool: pool as unknown as FinishedAnswer['pool'] });
        await answers.flush(undefined, ASK);
        await host.advance(1_000);
        expect(priorities).toEqual([]);
        pool.report = async () => ({ replicas: [] }) as never;
        await host.advance(10_000);
        expect(priorities).toEqual([-1]);
      },
      ['right'],
    );
  });

  it.each([
    ['today', 0, 1],
    ['yesterday', 86_400_000, 0],
  ])('that started %s are audited despite a different prompt, since chat templates may contain the date', async (_day, ago, findings) => {
    await scene(
      async (answers, database, _priorities, host) => {
        answers.finished(answer(9, { began: host.clock.wall() - ago }));
        await answers.flush(undefined, ASK);
        await host.settle();
        expect(database.findings).toHaveLength(findings);
      },
      ['another prompt', 'another prompt'],
    );
  });

  it('stay unaudited if no other device is available for a long time', async () => {
    await scene(async (answers, _database, priorities, host) => {
      answers.finished(answer(9));
      await answers.flush(undefined, ASK);
      await host.advance(1_000_000);
      expect(priorities).toHaveLength(4);
    });
  });

  it('that need a quorum are audited by devices of different owners', async () => {
    await scene(
      async (answers, _database, _priorities, host, excluded) => {
        const asker = { judged() {} } as unknown as GenerationRef;
        answers.finished({ ...answer(1), quorum: { devices: 3, apiKey: 'k', asker } });
        await answers.flush(undefined, ASK);
        await host.settle();
        expect(excluded).toEqual([
          [DEVICE, 'ann-2'],
          [DEVICE, 'auditor-2', 'ann-2', 'bob-2'],
        ]);
      },
      ['right', 'right'],
    );
  });

  it.each<[Words, quorum: number, agree: number]>([
    [['right'], 2, 2],
    [['right', 'right'], 3, 3],
    [['right', 'wrong', 'right'], 3, 3],
    [['right'], 3, 2],
    [['right', 'wrong', 'wrong'], 3, 1],
    [['right', 'wrong'], 3, 1],
    [['wrong', 'wrong'], 2, 1],
    [['wrong'], 2, 1],
    [[], 2, 1],
  ])('that need a quorum get as many audits as necessary: %j of %i', async (words, devices, agree) => {
    const received: number[] = [];
    const asker = { judged: (word: { agree: number }) => void received.push(word.agree) } as unknown as GenerationRef;
    await scene(
      async (answers) => {
        answers.finished({ ...answer(1), quorum: { devices, apiKey: 'k', asker } });
        await answers.flush(undefined, ASK);
      },
      [...words],
    );
    expect(received).toEqual([agree]);
  });
});
