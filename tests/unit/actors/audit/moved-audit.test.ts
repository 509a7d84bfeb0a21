import { expect, it } from 'vitest';

import { answersActor } from '#actors/audit/answers.actor.ts';
import type { Services } from '#actors/services.ts';
import type { FindingRow } from '#store/answers.ts';
import { withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

import { heldDevice, type Seen, setUp, uuid } from '../generation/scene.ts';
import { generateKeyPair, seenAnswer, signedBy, TEXTS } from './signed-answers.ts';

it('an audit that is preempted halfway yields the opinion of a single device', async () => {
  await withSystem(async (stage) => {
    const play = await setUp(stage, [heldDevice(stage, 'a'), heldDevice(stage, 'b')], 1);
    const author = generateKeyPair();
    const findings: FindingRow[] = [];
    const store = {
      clusterSecret: async () => 'secret',
      findDevice: async () => ({ publicKey: author.publicKey }),
      recordAnswers: async () => {},
      recordFinding: async (row: FindingRow) => void findings.push(row),
    };
    const services = { store, log: logRecord(), retrying: async <T>(work: () => Promise<T>) => work() } as unknown as Services; // all that it asks for
    const begin: string[] = [];
    let audit: Seen | undefined;
    const answers = stage.system.spawn({
      id: 'answers',
      actor: answersActor,
      restart: 'permanent',
      args: {
        services,
        coin: () => () => true,
        randomId: () => uuid(1),
        generate: ({ sink, ...args }) => {
          const started = (device: string): void => {
            begin.push(device);
            sink.started(device);
          };
          audit = play.ask(1, 'audits', {}, { ...args, sink: { ...sink, started } });
          return audit.ref;
        },
      },
    });
    const other = play.ask(2, 'one');
    await stage.host.settle();
    const receipt = signedBy(author);
    answers.finished({ id: 'answer', tenant: 't', modelName: 'm', pool: play.pool, seen: seenAnswer(), receipt });
    await stage.host.advance(200);
    const { prompt } = receipt.statement;
    audit?.ref.values({ generation: uuid(1), from: 0, gaps: [9, 9], prompt, texts: TEXTS });
    await stage.host.settle();
    play.ask(3, 'two');
    await stage.host.settle();
    expect(begin).toHaveLength(1);
    other.ref.cancel();
    await stage.host.settle();
    expect(new Set(begin).size).toBe(2);
    const second = uuid(1_001);
    audit?.ref.values({ generation: second, from: 0, gaps: [0, 0], prompt, texts: TEXTS });
    audit?.ref.values({ generation: second, from: 2, gaps: [0, 0], prompt, texts: TEXTS });
    audit?.ref.ended({ generation: second, outcome: 'stop', promptTokens: 4, completionTokens: 0, retryable: false });
    await stage.host.settle();
    expect(findings.map(({ finding }) => JSON.parse(finding ?? '') as unknown)).toMatchObject([{ verdict: 'right', auditors: [begin[1]] }]);
    // An audit uses tokens, but is nobody's request.
    await stage.host.advance(1_000);
    const sums = await play.store.usageSums({ tenant: 'grid', apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER });
    expect(sums).toMatchObject([{ requests: 0, promptTokens: 4 }]);
  });
});
