import { readFile } from 'node:fs/promises';

import { expect, it } from 'vitest';

import { type Note, numbers, openPair } from '#tests/support/link-pair.ts';

/** Plays small and large messages in both lanes, silence, a disconnection, a resume and a close. Returns the frames in base64. */
async function converse(): Promise<{ frames: string[]; received: number[] }> {
  const lane = ({ n }: Note): 'control' | 'data' => (n % 2 === 0 ? 'control' : 'data');
  const pair = openPair({
    limits: { frameBytes: 1024, flightBytes: 2048 },
    client: { lane, hello: () => ({ who: 'agent' }) },
    server: { lane },
  });
  function say(n: number, bytes?: number): void {
    const note = bytes === undefined ? { n } : { n, bytes: new Uint8Array(bytes).fill(n) };
    pair.client.send(note);
    pair.session().session.send(note);
  }
  await pair.host.advance(20);
  for (const n of [1, 2, 3]) say(n);
  await pair.host.advance(20);
  say(4, 2_500);
  await pair.host.advance(2_500);
  pair.wire().cut();
  await pair.host.advance(5);
  say(5, 1_500);
  await pair.host.advance(2_000);
  await pair.close();
  const frames = pair.wires.flatMap(({ sent }) => sent.map(({ from, data }) => `${from} ${Buffer.from(data).toString('base64')}`));
  return { frames, received: numbers(pair.received) };
}

// The recording is the result of `converse` with the link of commit 89efb181. An agent of any release must connect to get its update.
it('both ends of a link send exactly the bytes that the first release sent', async () => {
  const recorded: unknown = JSON.parse(await readFile(new URL('first-release.json', import.meta.url), 'utf8'));
  expect(await converse()).toEqual(recorded);
});
