import * as fc from 'fast-check';
import { afterEach, describe, expect, it } from 'vitest';

import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createCodec } from '#runtime/link/codec.ts';
import { HANDSHAKE, readRefused, verifyRefused, writeHandshake, writePayload } from '#runtime/link/handshake.ts';
import { readHello, type HelloFields } from '#runtime/link/hello.ts';
import { BEGINNING } from '#runtime/link/lane.ts';
import { DEFAULT_LIMITS } from '#runtime/link/limits.ts';
import { LinkViolation } from '#runtime/link/violation.ts';
import { type LinkPair, openPair as openPairUnchecked, type PairOptions, seededEntropy } from '#tests/support/link-pair.ts';
import { connectRawClient, withBodyOf } from '#tests/support/raw-link-client.ts';

const otherKey = generateKeyPair(seededEntropy(3));

let pairs: LinkPair[] = [];

async function openPair(options: PairOptions = {}): Promise<LinkPair> {
  const pair = openPairUnchecked(options);
  pairs.push(pair);
  await pair.host.advance(10);
  return pair;
}

/** A server for raw connections; its own client does not interfere. */
function openServer(options: PairOptions = {}): Promise<LinkPair> {
  return openPair({ ...options, connect: () => new Promise<never>(() => undefined) });
}

afterEach(async () => {
  for (const pair of pairs) await pair.close();
  pairs = [];
});

describe('the handshake of the server', () => {
  it('accepts a peer that proves the enrolled key, and proves its own', async () => {
    const pair = await openServer();
    const client = await connectRawClient(pair);
    await client.send(client.hello());
    expect(client.welcome()).toMatchObject({ generation: 1, position: BEGINNING, resumed: false });
    expect(pair.session().hellos).toEqual([{ who: 'stranger' }]);
  });

  it('gives the same refusal for an unknown peer, a wrong key and a changed hello', async () => {
    const pair = await openServer();
    const answers: unknown[] = [];
    const attempts: ((client: Awaited<ReturnType<typeof connectRawClient>>) => Uint8Array)[] = [
      (client) => client.hello({ peer: 'nobody' }),
      (client) => client.hello({}, otherKey),
      (client) => withBodyOf(client.hello({ bootId: 'changed' }), client.hello()),
    ];
    for (const attempt of attempts) {
      const client = await connectRawClient(pair);
      const frame = attempt(client);
      await client.send(frame);
      const refused = readRefused(client.heard[1] ?? new Uint8Array(0));
      expect(verifyRefused(refused, { challenge: client.challenge, helloFrame: frame }, pair.serverKey.publicKey)).toBe(true);
      answers.push([refused.reason, client.heard.length, client.heard[1]?.length, client.closed]);
    }
    expect(answers).toEqual([answers[0], answers[0], answers[0]]);
    expect(answers[0]).toEqual(['unauthenticated', 2, expect.any(Number), true]);
    expect(pair.refusals).toEqual([
      'nobody of that name',
      'the signature is not by the key of this peer',
      'the signature is not by the key of this peer',
    ]);
    expect(pair.sessions).toEqual([]);
  });

  it('rejects a replayed hello', async () => {
    const pair = await openServer();
    const first = await connectRawClient(pair);
    const recorded = first.hello();
    await first.send(recorded);
    expect(pair.sessions).toHaveLength(1);
    const second = await connectRawClient(pair);
    await second.send(recorded);
    expect(readRefused(second.heard[1] ?? new Uint8Array(0)).reason).toBe('unauthenticated');
    expect(pair.sessions[0]?.events).toEqual([]);
  });

  it('accepts keys as bytes, and refuses malformed ones', async () => {
    const enrolled = (await openServer()).clientKey.publicKey;
    for (const [publicKey, enters] of [
      [Buffer.from(enrolled, 'hex'), true],
      ['zz', false],
      [new Uint8Array(3), false],
    ] as const) {
      const pair = await openServer({ server: { authenticate: async () => ({ publicKey }) } });
      const client = await connectRawClient(pair);
      await client.send(client.hello());
      expect(pair.sessions.length === 1).toBe(enters);
    }
  });

  it('reports a failed lookup', async () => {
    const pair = await openServer({ server: { authenticate: () => Promise.reject(new Error('the database is offline')) } });
    const unlucky = await connectRawClient(pair);
    await unlucky.send(unlucky.hello());
    expect(readRefused(unlucky.heard[1] ?? new Uint8Array(0)).reason).toBe('unavailable');
    expect(pair.refusals[0]).toContain('the database is offline');
  });

  it('times out after 5 s', async () => {
    const pair = await openServer();
    const client = await connectRawClient(pair);
    await pair.host.advance(DEFAULT_LIMITS.handshakeMs - 10);
    expect(client.closed).toBe(false);
    await pair.host.advance(20);
    expect(client.closed).toBe(true);
    expect(pair.refusals).toEqual(['the handshake took too long']);
  });

  it('drops a client that sends anything else, without a reply', async () => {
    const pair = await openServer();
    const hellos = [
      new Uint8Array(0),
      Uint8Array.of(HANDSHAKE.hello),
      Uint8Array.of(1, 2, 3),
      Buffer.alloc(DEFAULT_LIMITS.helloBytes + 1, HANDSHAKE.hello),
      Buffer.concat([Uint8Array.of(HANDSHAKE.hello), createCodec().encode({ peer: 'agent' })]),
    ];
    for (const bytes of hellos) {
      const client = await connectRawClient(pair);
      await client.send(bytes);
      expect(client.heard).toHaveLength(1);
      expect(client.closed).toBe(true);
    }
  });

  it('does not read an oversized hello, even a valid one', async () => {
    const pair = await openServer({ limits: { helloBytes: 10_000 } });
    const client = await connectRawClient(pair);
    await client.send(client.hello({ payload: writePayload(new Uint8Array(10_000)) }));
    expect([pair.sessions.length, client.closed]).toEqual([0, true]);
    expect(pair.refusals[0]).toContain('over the limit of 10000');
  });

  it('decodes only a few fields from an unauthenticated client, and logs little of them', async () => {
    const pair = await openServer();
    const fields = Object.fromEntries(Array.from({ length: 50 }, (_, i) => [`${i}${'x'.repeat(1_000)}`, i]));
    const swollen = createCodec().encode(Array.from({ length: 100_000 }, () => ({})));
    for (const [bytes, why] of [
      [Buffer.concat([Uint8Array.of(HANDSHAKE.hello), swollen]), 'more than 64 values'],
      [writeHandshake(HANDSHAKE.hello, { body: swollen, signature: new Uint8Array(64) }), 'more than 64 values'],
      [writeHandshake(HANDSHAKE.hello, fields), 'is malformed'],
    ] as const) {
      const client = await connectRawClient(pair);
      await client.send(bytes);
      expect(pair.refusals.at(-1)).toContain(why);
      expect(pair.refusals.at(-1)?.length).toBeLessThan(300);
    }
  });

  it('decodes the payload of a hello only after its key is proved', async () => {
    const pair = await openServer();
    const payload = Uint8Array.of(0xc1);
    for (const key of [otherKey, pair.clientKey]) {
      const client = await connectRawClient(pair);
      await client.send(client.hello({ payload }, key));
      expect(client.closed).toBe(true);
    }
    expect(pair.refusals).toEqual(['the signature is not by the key of this peer', expect.stringContaining('the byte 0xc1')]);
    expect(pair.sessions).toEqual([]);
  });

  it('survives whatever bytes come first', async () => {
    const pair = await openServer();
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 400 }), async (noise) => {
        const client = await connectRawClient(pair);
        await client.send(noise);
        expect([pair.sessions.length, client.closed]).toEqual([0, true]);
      }),
      { seed: 5, numRuns: 300 },
    );
  });

  it('accepts nothing that differs by a single bit from what was signed', async () => {
    const pair = await openServer();
    const length = (await connectRawClient(pair)).hello().length;
    let entered = 0;
    for (let at = 0; at < length; at++) {
      const client = await connectRawClient(pair);
      const signed = client.hello();
      const bytes = Uint8Array.from(signed);
      bytes[at] = (bytes[at] ?? 0) ^ (1 << (at % 8));
      await client.send(bytes);
      if (pair.sessions.length === entered) continue;
      // Another encoding of the same fields. The reply covers the exact bytes, so the real client would refuse it.
      entered += 1;
      expect(readHello(Buffer.from(bytes)).hello).toEqual(readHello(signed).hello);
      expect(() => client.welcome(signed)).toThrow('not signed');
    }
    expect(length).toBeGreaterThan(200);
    expect(entered).toBeLessThan(10);
  });

  it('runs a bounded number of handshakes at once', async () => {
    const pair = await openServer({ limits: { handshakes: 2 } });
    await connectRawClient(pair);
    const second = await connectRawClient(pair);
    await expect(connectRawClient(pair)).rejects.toThrow(LinkViolation);
    await second.send(second.hello());
    await connectRawClient(pair);
    expect(pair.sessions).toHaveLength(1);
  });

  it('accepts a real peer although silent clients hold every handshake slot', async () => {
    const pair = await openServer({ limits: { handshakes: 2 } });
    const silent = [await connectRawClient(pair), await connectRawClient(pair)];
    await pair.host.advance(600);
    const honest = await connectRawClient(pair);
    await honest.send(honest.hello());
    expect(pair.sessions).toHaveLength(1);
    expect(silent.map(({ closed }) => closed)).toEqual([true, false]);
  });

  it('lets the later hello win, whichever look-up is quicker', async () => {
    const gates: (() => void)[] = [];
    const pair = await openServer({
      server: {
        authenticate: async () => {
          await new Promise<void>((resolve) => gates.push(resolve));
          return { publicKey: pair.clientKey.publicKey };
        },
      },
    });
    const slow = await connectRawClient(pair);
    await slow.send(slow.hello());
    const quick = await connectRawClient(pair);
    await quick.send(quick.hello());
    gates[1]?.();
    await pair.host.advance(5);
    expect(quick.welcome().generation).toBe(2);
    gates[0]?.();
    await pair.host.advance(5);
    expect(readRefused(slow.heard[1] ?? new Uint8Array(0)).reason).toBe('stale');
    expect(pair.sessions).toHaveLength(1);
    expect(pair.session().events).toEqual([]);
  });

  it('forgets a client that disconnected during its lookup', async () => {
    let open: (() => void) | undefined;
    const pair = await openServer({
      server: {
        authenticate: async () => {
          await new Promise<void>((resolve) => (open = resolve));
          return { publicKey: pair.clientKey.publicKey };
        },
      },
    });
    const client = await connectRawClient(pair);
    await client.send(client.hello());
    client.wire.cut();
    await pair.host.advance(5);
    open?.();
    await pair.host.advance(5);
    expect(pair.sessions).toEqual([]);
  });

  it('resumes only for the same process, and only at a valid position', async () => {
    const pair = await openServer();
    const first = await connectRawClient(pair);
    await first.send(first.hello());
    const { sessionId } = first.welcome();
    first.wire.cut();
    await pair.host.advance(10);
    const resume = async (changes: Partial<HelloFields>): Promise<boolean> => {
      const client = await connectRawClient(pair);
      await client.send(client.hello({ sessionId, ...changes }));
      const answer = client.welcome();
      client.wire.cut();
      await pair.host.advance(10);
      return answer.resumed;
    };
    expect(await resume({})).toBe(true);
    expect(await resume({})).toBe(true);
    expect(await resume({ position: { ...BEGINNING, data: { seen: 1, consumed: 1, partial: 0 } } })).toBe(false);
    expect(pair.sessions).toHaveLength(2);
    expect(await resume({})).toBe(false);
    const [, , third] = pair.sessions;
    expect(await resume({ sessionId: third?.session.id ?? '', bootId: 'another' })).toBe(false);
  });
});
