import { expect, it } from 'vitest';

import { answersActor } from '#actors/audit/answers.actor.ts';
import { OpenGenerations } from '#actors/device/models/open-generations.ts';
import { LIMITS } from '#actors/generation/generation-work.ts';
import type { Services } from '#actors/services.ts';
import type { AnswerRow, FindingRow } from '#store/answers.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

import { DEVICE, generateKeyPair, seenAnswer, signedBy } from '../audit/signed-answers.ts';
import { heldDevice, LOST, REQUEST, setUp, uuid, WHOLE } from './scene.ts';

const key = generateKeyPair();
const generation = uuid(1);
const ENDING = { generation, outcome: 'length', promptTokens: 3, completionTokens: 6, cachedTokens: 0 } as const;
const TOKENS = [100, 101, 102, 103, 104, 105];
const statementOf = (promptTokens: number) =>
  signedBy(key, seenAnswer({ attempt: generation, request: REQUEST, tokens: TOKENS, text: WHOLE, promptTokens }));

/** A completion on a device with one slot, which has sent all tokens. */
async function generated(stage: Stage, quorum = 1) {
  const stored: string[] = [];
  const findings: FindingRow[] = [];
  const store = {
    clusterSecret: async () => 'secret',
    findDevice: async () => ({ publicKey: key.publicKey }),
    recordAnswers: async (rows: readonly AnswerRow[]) => void stored.push(...rows.map(({ id }) => id)),
    recordFinding: async (row: FindingRow) => void findings.push(row),
  };
  const services = { store, log: logRecord(), retrying: (work: () => unknown) => work() } as unknown as Services;
  const args = { services, coin: () => () => false, randomId: () => '', generate: () => expect.unreachable('nothing is audited') };
  const answers = stage.system.spawn({ id: 'answers', actor: answersActor, restart: 'permanent', args });
  const device = heldDevice(stage, DEVICE);
  const play = await setUp(stage, [device], 1);
  const asked = play.ask(1, 'key', {}, { answers, quorum });
  await stage.host.settle();
  device.emit(6);
  /** The receipts that are stored when a request for this completion's is answered. */
  const lookUp = async (): Promise<string[]> => answers.flush(generation, { timeoutMs: 2 * LIMITS.silenceMs }).then(() => [...stored]);
  return { device, play, asked, findings, lookUp };
}

it('the client gets the end and the slot is free before the device has signed, and a request for the receipt waits for it', async () => {
  await withSystem(async (stage) => {
    const { device, play, asked, lookUp } = await generated(stage);
    play.ask(2);
    asked.ref.ending(ENDING);
    await stage.host.settle();
    expect(asked).toMatchObject({ text: WHOLE, result: { finish: 'length', promptTokens: 3, completionTokens: 6 } });
    expect(device.asked).toMatchObject([{ generation, announceEnd: true }, { generation: uuid(2) }]);

    const found = lookUp();
    // The client closes its connection.
    asked.ref.cancel();
    await stage.host.advance(1_000);
    asked.ref.ended({ ...ENDING, retryable: false, receipt: statementOf(3) });
    await stage.host.settle();
    expect(await found).toEqual([generation]);
    expect(device.cancelled).toEqual([]);
    expect(await play.usage()).toEqual({ requests: 1, completionTokens: 6 });
  });
});

it('a slow device that keeps reporting progress still gets its statement stored', async () => {
  await withSystem(async (stage) => {
    const { device, asked, lookUp } = await generated(stage);
    asked.ref.ending(ENDING);
    for (let beats = 0; beats < 4; beats++) {
      await stage.host.advance(LIMITS.silenceMs / 2);
      asked.ref.tokens({ generation, from: TOKENS.length, tokens: [], text: '' });
    }
    asked.ref.ended({ ...ENDING, retryable: false, receipt: statementOf(3) });
    await stage.host.settle();
    const found = lookUp();
    await stage.host.settle();
    expect([await found, device.cancelled]).toEqual([[generation], []]);
  });
});

it.each(['is lost', 'stays silent'])('a device that %s after the end leaves a whole completion without a receipt', async (what) => {
  await withSystem(async (stage) => {
    const { device, play, asked, lookUp } = await generated(stage);
    asked.ref.ending(ENDING);
    await stage.host.settle();
    const found = lookUp();
    if (what === 'is lost') device.end(LOST);
    await stage.host.advance(LIMITS.silenceMs);
    expect(await found).toEqual([]);
    expect(asked.result).toMatchObject({ finish: 'length' });
    expect([device.asked.length, device.cancelled]).toEqual([1, what === 'is lost' ? [] : [generation]]);
    expect(await play.usage()).toEqual({ requests: 1, completionTokens: 6 });
  });
});

it('a device that announces a longer prompt than it signs is quarantined', async () => {
  await withSystem(async (stage) => {
    const { asked, findings, lookUp } = await generated(stage);
    asked.ref.ending({ ...ENDING, promptTokens: 300 });
    asked.ref.ended({ ...ENDING, retryable: false, receipt: statementOf(3) });
    await stage.host.settle();
    const found = lookUp();
    await stage.host.settle();
    expect(await found).toEqual([]);
    expect(findings).toMatchObject([{ reputationUpdates: { updates: [{ device: DEVICE, kind: 'quarantine' }] } }]);
  });
});

it('an announced end does not bypass a quorum', async () => {
  await withSystem(async (stage) => {
    const { device, asked } = await generated(stage, 2);
    asked.ref.ending(ENDING);
    await stage.host.settle();
    expect(device.asked).toMatchObject([{ announceEnd: false }]);
    expect(asked.result).toBeNull();
  });
});

it('a coordinator that resumed the completion gets no announced end', async () => {
  await withSystem(async (stage) => {
    const { asked } = await generated(stage);
    const relay = new OpenGenerations({
      allows: () => true,
      onUse() {},
      routeOf: () => undefined,
      watch: () => () => {},
      after() {},
      now: () => 0,
    });
    relay.add(generation, { owner: asked.ref, scope: { tenant: 'acme' } }, 'm');
    relay.report({ type: 'generationEnding', ...ENDING });
    await stage.host.settle();
    expect(asked.result).toBeNull();
    relay.report({ type: 'generationEnded', ...ENDING, retryable: false });
    await stage.host.settle();
    expect(asked.result).toMatchObject({ finish: 'length' });
  });
});
