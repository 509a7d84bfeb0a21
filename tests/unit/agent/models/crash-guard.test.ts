import { expect, it } from 'vitest';

import type { ServedError } from '#agent/inference/http-engine/http-client.ts';
import type { Completion, CompletionEnd } from '#agent/inference/http-engine/served-engine.ts';
import { CrashGuard, type CrashRecords } from '#agent/models/crash-guard.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';

/** A replica whose server never ends a reply. */
function replicaOf({ host }: Stage, records: CrashRecords) {
  const guard = new CrashGuard({ server: 's', host, ping: async () => {}, records, checkServer: async () => {} });
  const received = new Map<unknown, Completion>();
  const { complete } = guard.guard({
    compute: async () => 0,
    complete(completion) {
      received.set(completion.request.prompt, completion);
      return new Promise<CompletionEnd>(() => {});
    },
  });
  const ask = (prompt: string, onProgress = (): void => {}): Promise<unknown> =>
    complete({ request: { prompt }, signal: new AbortController().signal, take: async () => {}, onProgress } as Completion).catch(
      ({ code }: ServedError) => code,
    );
  return { guard, received, ask };
}

/** The next replica after one that crashed with the prompt `suspect`. */
async function afterCrash(stage: Stage): Promise<ReturnType<typeof replicaOf>> {
  const records: CrashRecords = new Map();
  const { guard, ask } = replicaOf(stage, records);
  const end = ask('suspect');
  await stage.host.advance(1);
  guard.serverFailed('it has crashed');
  expect(await end).toBe('HOST_LOST');
  return replicaOf(stage, records);
}

it('a suspect request holds up others only until its first output, and is not blamed for a later crash among them', () =>
  withSystem(async (stage) => {
    const { guard, received, ask } = await afterCrash(stage);
    const ends = [ask('suspect'), ask('other')];
    await stage.host.advance(1);
    expect([...received.keys()]).toEqual(['suspect']);
    await received.get('suspect')?.take();
    await stage.host.advance(1);
    expect([...received.keys()]).toEqual(['suspect', 'other']);
    guard.serverFailed('it has crashed');
    expect(await Promise.all(ends)).toEqual(['HOST_LOST', 'HOST_LOST']);
  }));

it('a request that waits behind a suspect keeps the watchdog from ending a healthy server', () =>
  withSystem(async (stage) => {
    const { guard, ask } = await afterCrash(stage);
    let signs = 0;
    const ends = [ask('suspect'), ask('other', () => void (signs += 1))];
    await stage.host.advance(400_000);
    const before = signs;
    await stage.host.advance(60_000);
    expect(signs).toBeGreaterThan(before);
    guard.serverFailed('it has crashed');
    expect(await Promise.all(ends)).toEqual(['PROMPT', 'NOT_READY']);
  }));

it('a request that stops the server in the middle of its reply runs alone at its third try, and is then refused', () =>
  withSystem(async (stage) => {
    const records: CrashRecords = new Map();
    const ends: unknown[] = [];
    for (const other of ['a', 'b', 'c']) {
      const { guard, received, ask } = replicaOf(stage, records);
      const asked = [ask('late'), ask(other)];
      await stage.host.advance(1);
      await received.get('late')?.take();
      await stage.host.advance(1);
      guard.serverFailed('it has crashed');
      ends.push(await Promise.all(asked));
    }
    expect(ends).toEqual([
      ['HOST_LOST', 'HOST_LOST'],
      ['HOST_LOST', 'HOST_LOST'],
      ['PROMPT', 'NOT_READY'],
    ]);
  }));
