import { describe, expect, it } from 'vitest';

import { createVoteSigner } from '#agent/attempt/vote-signer.ts';
import { signedBytes } from '#contract/receipts/vote-batch.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';

const key = generateKeyPair();
const vote = (n: number): Uint8Array => new TextEncoder().encode(`vote ${n}`);

/** A signer with a manual clock, and how often it signed. */
function signer(slots: number, hasQueue = () => false, attempts = Infinity) {
  const timers: (() => void)[] = [];
  const waits: number[] = [];
  const signed: Uint8Array[] = [];
  const made = createVoteSigner({
    key: {
      sign(bytes) {
        signed.push(bytes);
        return key.sign(bytes);
      },
    },
    slots,
    hasQueue,
    attemptsOf: () => attempts,
    after(ms, run) {
      waits.push(ms);
      timers.push(run);
      return { cancel: () => void timers.splice(timers.indexOf(run), 1) };
    },
  });
  return {
    sign: (n: number) => made.sign('job', vote(n)),
    made,
    waits,
    signed,
    timers,
    pass: () => timers.splice(0).forEach((run) => run()),
  };
}

async function expectGood(n: number, answer: ReturnType<ReturnType<typeof signer>['sign']>): Promise<void> {
  const { signature, batch } = await answer;
  const bytes = signedBytes(vote(n), batch, sha256);
  expect(bytes !== null && verify(signature, bytes, key.publicKey)).toBe(true);
}

describe('the signer of votes', () => {
  it('signs votes that finish together once, and each is proven', async () => {
    const { sign, signed, pass } = signer(8);
    const answers = [0, 1, 2].map(sign);
    expect(signed).toHaveLength(0);
    pass();
    expect(signed).toHaveLength(1);
    for (const [n, answer] of answers.entries()) await expectGood(n, answer);
    expect((await answers[0])?.batch).toMatchObject({ size: 3, index: 0 });
  });

  it('signs a single vote directly, and at once if no other attempt can finish', async () => {
    const alone = signer(1);
    expect(await alone.sign(7)).toEqual({ signature: Buffer.from(key.sign(vote(7))).toString('hex') });
    expect(alone.timers).toHaveLength(0);
    const retrying = signer(2);
    const answer = retrying.sign(7);
    retrying.pass();
    expect(await answer).toEqual({ signature: Buffer.from(key.sign(vote(7))).toString('hex') });
  });

  it('does not wait once every attempt of the job has voted', () => {
    const { sign, signed, timers } = signer(8, () => false, 2);
    void sign(0);
    expect([timers.length, signed.length]).toEqual([1, 0]);
    void sign(1);
    expect([timers.length, signed.length]).toEqual([0, 1]);
  });

  it('waits longer while attempts are queued, and no longer once the queue is empty', () => {
    let isQueued = true;
    const { sign, signed, waits, timers } = signer(2, () => isQueued);
    for (const n of [0, 1]) void sign(n);
    isQueued = false;
    void sign(2);
    expect([waits, timers.length, signed.length]).toEqual([[200, 5], 1, 0]);
  });

  it('signs the votes of each job apart, because a message names one job', () => {
    const { made, signed, pass } = signer(4);
    for (const job of ['a', 'b', 'a']) void made.sign(job, vote(1));
    pass();
    expect(signed).toHaveLength(2);
  });

  it('signs a full batch at once, and starts a new one', async () => {
    const { sign, signed, pass } = signer(1_000);
    const answers = Array.from({ length: 257 }, (_, n) => sign(n));
    expect(signed).toHaveLength(1);
    pass();
    expect(signed).toHaveLength(2);
    await expectGood(256, answers[256] ?? sign(0));
    await expectGood(255, answers[255] ?? sign(0));
  });
});
